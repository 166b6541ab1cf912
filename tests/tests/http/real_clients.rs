//! Two instances of a payment API behind nginx, under curl, urllib3 and the Stripe SDK.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    net::TcpStream,
    path::PathBuf,
    process::Command,
};

use serde_json::Value;
use tairlock_tests::{
    Server,
    binaries::{Binary, skip_if_allowed},
    program::Program,
    real_time::wait_until,
    server::free_port,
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
            "user root; daemon off; master_process off; error_log stderr crit; pid {at}/pid; events {{}}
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

    /// Runs the command line, which must succeed, and returns its JSON.
    fn tairlock(&self, arguments: &[&str]) -> Vec<Value> {
        let built = PathBuf::from(env!("CARGO_BIN_EXE_payments")).with_file_name("tairlock");
        let program = std::env::var_os("TAIRLOCK_CLI").map_or(built, PathBuf::from);
        if !program.is_file() {
            skip_if_allowed("the command line");
            panic!(
                "{program:?} is missing: run `cargo build -p tairlock-cli`, or set TAIRLOCK_CLI"
            );
        }
        let mut command = Command::new(program);
        command.env_clear().env("TAIRLOCK_URL", self.server.url()).env("TAIRLOCK_TIMEOUT", "30s");
        let output = command.arg("--json").args(arguments).output().expect("the command line");
        assert!(output.status.success(), "{arguments:?}: {output:?}");
        serde_json::Deserializer::from_slice(&output.stdout)
            .into_iter()
            .map(Result::unwrap)
            .collect()
    }

    /// Waits until each client has paid one more order of the load.
    fn wait_for_load(&self) {
        let charges =
            |client| self.lines("charges").iter().filter(|it| it.starts_with(client)).count();
        for (client, before) in CLIENTS.map(|client| (client, charges(client))) {
            wait_until(client, || charges(client) > before);
        }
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

fn check_rolling_restart(framework: Framework) {
    let mut site = Site::start(framework);
    site.set("load", true);
    site.set("stop", true);
    let stopped = ["early1", "early2", "late1", "late2"];
    let clients = site.pay(&[&[site.file("load").to_str().expect("text")], &stopped[..]].concat());
    site.wait_until_stopped(&stopped);
    for nth in 0..2 {
        site.wait_for_load();
        site.instances[nth].terminate();
        assert_eq!(site.instances[nth].line(), "stopping");
        if nth == 0 {
            site.wait_for_load();
            site.set("stop", false);
        }
        assert_eq!(site.instances[nth].line(), "everything is released");
        assert!(site.instances[nth].exited_successfully());
        site.instances[nth] = site.start_instance(nth);
    }
    site.wait_for_load();
    site.set("load", false);
    let ends = ends(clients);
    for (order, end) in &ends {
        assert_eq!(*end, (201, order.clone()));
    }
    site.assert_charged_once(&ends);
    assert_eq!(site.tairlock(&["ls", "--unknown"]), [] as [Value; 0]);
}

#[test]
fn rolling_restart_on_axum_ends_in_receipts() {
    check_rolling_restart(Framework::Axum);
}

#[test]
fn rolling_restart_on_actix_ends_in_receipts() {
    check_rolling_restart(Framework::Actix);
}

fn check_kill(framework: Framework) {
    let mut site = Site::start(framework);
    site.set("load", true);
    site.set("stop", true);
    let stopped = ["early", "late"];
    let clients = site.pay(&[&[site.file("load").to_str().expect("text")], &stopped[..]].concat());
    site.wait_until_stopped(&stopped);
    for nth in 0..2 {
        site.wait_for_load();
        site.instances[nth].kill();
        site.instances[nth] = site.start_instance(nth);
    }
    site.set("load", false);
    let mut all = ends(clients);
    site.set("stop", false);

    let unfinished = (422, "unfinished".to_owned());
    let refused: Vec<_> = all.keys().filter(|order| all[*order] == unfinished).cloned().collect();
    assert!(orders(&stopped).iter().all(|order| refused.contains(order)), "{all:?}");
    let listed = site.tairlock(&["ls", "--unknown"]);
    assert_eq!(listed.len(), refused.len(), "{listed:?}");
    for (order, record) in refused.iter().zip(&listed) {
        let statuses = site.attempts(order);
        assert_eq!(
            statuses.iter().filter(|&&status| status == 422).count(),
            1,
            "{order} was retried"
        );
        assert_eq!(record["key"], format!("idempotency:shop%3A1:{order}"));
        let request =
            ["--scope", "shop:1", order, "--run", record["once"]["run"].as_str().expect("an id")];
        let receipt = format!(r#"{{"object":"charge","id":"{order}"}}"#);
        match site.lines("charges").contains(order) {
            true => site
                .tairlock(&[&["resolve"], &request[..], &["--status", "201", &receipt]].concat()),
            false => site.tairlock(&[&["forget", "--unknown"], &request[..]].concat()),
        };
    }
    assert_eq!(site.tairlock(&["ls", "--unknown"]), [] as [Value; 0]);

    let names = refused.iter().filter_map(|order| Some(order.split_once('-')?.1));
    all.extend(ends(site.pay(&Vec::from_iter(names.collect::<BTreeSet<_>>()))));
    for (order, end) in &all {
        assert_eq!(*end, (201, order.clone()));
    }
    site.assert_charged_once(&all);
}

#[test]
fn requests_of_killed_instances_on_axum_are_settled() {
    check_kill(Framework::Axum);
}

#[test]
fn requests_of_killed_instances_on_actix_are_settled() {
    check_kill(Framework::Actix);
}

#[test]
fn settings_are_those_of_the_guide() {
    let page = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/guide/idempotency.md");
    let page = fs::read_to_string(page).expect("the page");
    let (_, table) = page.split_once("\n| Client |").expect("the table");
    let rows: Vec<_> = table.lines().skip(2).take_while(|line| line.starts_with('|')).collect();
    assert_eq!(rows.len(), CLIENTS.len() + 1);
    for row in rows {
        let setting = row.split('`').nth(1).expect("a setting");
        assert!(setting == PROXY || include_str!("real_clients.py").contains(setting), "{setting}");
    }
}
