//! Two instances of a payment API behind nginx, under curl, urllib3 and the Stripe SDK.

use std::{collections::BTreeMap, fs, net::TcpStream, path::PathBuf};

use serde_json::Value;
use tairlock_tests::{
    Server, binaries::Binary, program::Program, real_time::wait_until, server::free_port,
};
use tempfile::TempDir;

use crate::{services::Framework, start_server};

const CLIENTS: [&str; 3] = ["curl", "stripe", "urllib3"];

/// The settings of the guide's table.
const PROXY: &str = "proxy_next_upstream error timeout non_idempotent;";

/// The last response to each order: its status, and the receipt or the kind of the problem.
type Ends = BTreeMap<String, (u16, String)>;

struct Site {
    instances: Vec<Program>,
    _nginx: Program,
    framework: Framework,
    server: Server,
    folder: TempDir,
    port: u16,
    upstreams: [u16; 2],
}

impl Site {
    fn start(framework: Framework) -> Self {
        let nginx = Binary::Nginx.find().unwrap_or_else(|missing| panic!("{missing}"));
        let folder = TempDir::new().expect("a folder");
        let (port, upstreams) = (free_port(), [free_port(), free_port()]);
        let ([first, second], at) = (upstreams, folder.path().to_str().expect("text"));
        let temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"];
        let temporary = temporary.map(|name| format!("{name}_temp_path {at}/{name};")).concat();
        // Under root, nginx needs a user that exists. Under anyone else, it ignores that line.
        let configuration = format!(
            "user root; daemon off; master_process off; pid {at}/pid; events {{}}
            http {{
                {temporary}
                log_format attempts '$http_idempotency_key $status';
                access_log {at}/attempts attempts;
                upstream api {{ server 127.0.0.1:{first} max_fails=0; server 127.0.0.1:{second} max_fails=0; }}
                server {{ listen 127.0.0.1:{port}; location / {{ proxy_pass http://api; {PROXY} }} }}
            }}"
        );
        let file = format!("{at}/nginx.conf");
        fs::write(&file, configuration).expect("a file");
        let arguments = ["-p", at, "-c", &file, "-e", "stderr"];
        let nginx = Program::start(nginx.to_str().expect("text"), &arguments).expect("nginx");
        wait_until("nginx listens", || TcpStream::connect(("127.0.0.1", port)).is_ok());
        let (server, instances) = (start_server(), Vec::new());
        let mut site =
            Self { instances, _nginx: nginx, framework, server, folder, port, upstreams };
        site.instances = vec![site.start_instance(0), site.start_instance(1)];
        site
    }

    fn start_instance(&self, nth: usize) -> Program {
        let (framework, port) =
            (format!("{:?}", self.framework).to_lowercase(), self.upstreams[nth].to_string());
        let arguments =
            [&framework, &port, &self.server.url(), self.folder.path().to_str().expect("text")];
        let instance =
            Program::start(env!("CARGO_BIN_EXE_payments"), &arguments).expect("an instance");
        assert_eq!(instance.line(), "listening");
        instance
    }

    fn file(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// Creates or removes a file that the instances or the clients look for.
    fn set(&self, name: &str, exists: bool) {
        let file = self.file(name);
        if exists { fs::write(file, "") } else { fs::remove_file(file) }.expect("a file");
    }

    fn lines(&self, name: &str) -> Vec<String> {
        let text = fs::read_to_string(self.file(name)).unwrap_or_default();
        text.lines().map(str::to_owned).collect()
    }

    /// Lets each client pay an order for each of `names`.
    fn pay(&self, names: &[&str]) -> Program {
        let python = Binary::Python.find().unwrap_or_else(|missing| panic!("{missing}"));
        let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/http/real_clients.py");
        // The environment is emptied, because a proxy that it names would get the requests.
        let path = format!("PATH={}", std::env::var("PATH").expect("a PATH"));
        let command = ["-i", &path, python.to_str().expect("text"), script, &self.port.to_string()];
        Program::start("env", &[&command, names].concat()).expect("the clients")
    }

    /// Returns the status of each attempt to pay `order`.
    fn attempts(&self, order: &str) -> Vec<u16> {
        let lines = self.lines("attempts");
        let statuses = lines.iter().filter_map(|line| line.strip_prefix(order)?.strip_prefix(' '));
        statuses.map(|status| status.parse().expect("a status")).collect()
    }

    fn wait_until_stopped(&self, names: &[&str]) {
        for order in orders(names) {
            wait_until(&order, || self.file(&format!("stopped-{order}")).exists());
        }
    }

    /// Asserts that each of these orders, and no other, is charged once.
    fn assert_charged_once(&self, ends: &Ends) {
        let mut charges = self.lines("charges");
        charges.sort();
        assert_eq!(charges, ends.keys().cloned().collect::<Vec<_>>());
    }
}

fn orders(names: &[&str]) -> Vec<String> {
    names.iter().flat_map(|name| CLIENTS.map(|client| format!("{client}-{name}"))).collect()
}

fn ends(mut clients: Program) -> Ends {
    let end = |line: String| {
        let [order, status, body] = line.splitn(3, ' ').collect::<Vec<_>>()[..] else {
            panic!("{line}")
        };
        let body: Value = serde_json::from_str(body).expect("JSON");
        let text = body["id"].as_str().or_else(|| body["type"].as_str()?.rsplit('#').next());
        (order.to_owned(), (status.parse().expect(&line), text.expect(&line).to_owned()))
    };
    let ends = std::iter::from_fn(|| clients.next_line()).map(end).collect();
    assert!(clients.exited_successfully());
    ends
}

fn check_retries(framework: Framework) {
    let site = Site::start(framework);
    let locks = tairlock_sync::Client::connect(site.server.url()).expect("a client");
    let busy = orders(&["busy"]);
    let guards = locks.lock_all(busy.iter().map(|order| format!("order:{order}"))).acquire();
    let guards = guards.expect("they are free");
    site.set("stop", true);
    let first = site.pay(&["busy", "late", "fails"]);
    site.wait_until_stopped(&["late"]);
    let duplicates = site.pay(&["late"]);
    for order in orders(&["busy", "late"]) {
        wait_until(&order, || site.attempts(&order).contains(&503));
    }
    drop(guards);
    site.set("stop", false);

    let (first, duplicates) = (ends(first), ends(duplicates));
    assert_eq!((first.len(), duplicates.len()), (9, 3));
    for (order, end) in first.iter().chain(&duplicates) {
        assert_eq!(*end, (if order.contains("fails") { 500 } else { 201 }, order.clone()));
    }
    site.assert_charged_once(&first);
}

#[test]
fn clients_retry_a_busy_lock_and_a_request_in_flight_on_axum() {
    check_retries(Framework::Axum);
}

#[test]
fn clients_retry_a_busy_lock_and_a_request_in_flight_on_actix() {
    check_retries(Framework::Actix);
}

#[test]
fn settings_are_those_of_the_guide() {
    let page = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/guide/handlers.md");
    let page = fs::read_to_string(page).expect("the page");
    let (_, table) = page.split_once("\n| Client |").expect("the table");
    let rows: Vec<_> = table.lines().skip(2).take_while(|line| line.starts_with('|')).collect();
    assert_eq!(rows.len(), CLIENTS.len() + 1);
    for row in rows {
        let setting = row.split('`').nth(1).expect("a setting");
        assert!(setting == PROXY || include_str!("real_clients.py").contains(setting), "{setting}");
    }
}
