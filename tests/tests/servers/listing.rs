//! Listings of unknown outcomes: their traffic, their rights, and the servers that they reach.

use redis::InfoDict;
use tairlock::Error;
use tairlock_tests::{
    Server,
    deployment::Cluster,
    driver::{Config, Driver, OnceOptions, TestClient},
    for_each_driver,
    proxy::{Profile, Proxy},
    targets::tair,
    test_server::{Protocol, TestServer},
};

use crate::patient_client_at;

for_each_driver!(
    finished_results_stay_on_the_server,
    one_script_reads_at_most_four_mebibytes,
    one_pipeline_reads_at_most_32_records,
    plain_url_of_a_node_lists_the_whole_cluster,
    missing_right_hides_no_record,
    connection_that_broke_while_idle_fails_no_listing,
    deployment_without_scan_is_explained,
);

fn interrupt(client: &dyn TestClient, count: usize) {
    for order in 0..count {
        let failed = client.once(&OnceOptions::new(format!("open:{order}")), &mut |attempt| {
            attempt.mark_unknown();
            Err(Error::NoDefaultClient)
        });
        assert!(matches!(failed, Err(Error::NoDefaultClient)), "{failed:?}");
    }
}

fn count(client: &dyn TestClient) -> usize {
    client.unknown_runs(b"*").expect("a listing").len()
}

fn finished_results_stay_on_the_server(driver: &dyn Driver) {
    const FINISHED: usize = 2_500;
    let record = format!("done 00000000000000ff name=pay\n{}", "x".repeat(1_000));
    for (server, command, fields) in [
        (Server::redis7(), "HSET", &["version", "1", "value"][..]),
        (tair(Server::redis7()), "EXSET", &[]),
    ] {
        let (server, mut fill) = (server.start().expect("a server"), redis::pipe());
        for order in 0..FINISHED {
            fill.cmd(command).arg(format!("{order}:tairlock:once")).arg(fields).arg(&record);
        }
        fill.exec(&mut server.cli()).expect("the records");
        // The proxy refuses a script on several keys.
        let proxy = Proxy::standing_in(server.addr(), Profile::Tair).expect("a proxy");
        let clients = [server.url(), proxy.url()].map(|url| patient_client_at(driver, url));
        interrupt(&*clients[0], 40);
        assert_eq!(clients.map(|client| count(&*client)), [40, 40]);
        let info: InfoDict = redis::cmd("INFO").query(&mut server.cli()).expect("INFO");
        let sent: usize = info.get("total_net_output_bytes").expect("a count");
        assert!(sent < FINISHED * record.len() / 4, "{command}: {sent} bytes");
    }
}

/// Stores `count` finished records of `size` bytes, by a `command` with these `fields`.
fn finish(server: &Server, (command, fields): (&str, &[&str]), count: usize, size: usize) {
    let mut record = b"done 00000000000000ff name=pay\n".to_vec();
    record.resize(size, b'x');
    let mut cli = server.cli();
    for order in 0..count {
        let key = format!("{order}:tairlock:once");
        redis::cmd(command).arg(key).arg(fields).arg(&record).exec(&mut cli).expect("a record");
    }
}

const AS_HASH: (&str, &[&str]) = ("HSET", &["version", "1", "value"]);

/// Returns the number of finished records that each script reads during `work`.
fn reads_of_each_script(server: &Server, work: impl FnOnce()) -> Vec<usize> {
    let mut monitor = server.cli();
    redis::cmd("MONITOR").exec(&mut monitor).expect("MONITOR");
    work();
    redis::cmd("ECHO").arg("the end").exec(&mut server.cli()).expect("ECHO");
    let mut reads = Vec::new();
    loop {
        let line = monitor.recv_response().expect("a line");
        let line: String = redis::from_redis_value(line).expect("text");
        if line.ends_with("\"the end\"") {
            return reads;
        } else if line.contains("] \"EVAL") {
            reads.push(0);
        } else if (line.contains("lua] \"HMGET") || line.contains("lua] \"EXGET"))
            && !line.contains("open:")
        {
            *reads.last_mut().expect("a script") += 1;
        }
    }
}

/// One script read 250 results, and the server answered nobody for half a second.
fn one_script_reads_at_most_four_mebibytes(driver: &dyn Driver) {
    const FINISHED: usize = 14;
    for (server, form) in [(Server::redis7(), AS_HASH), (tair(Server::redis7()), ("EXSET", &[]))] {
        let server = server.start().expect("a server");
        finish(&server, form, FINISHED, 1 << 20);
        let client = patient_client_at(driver, server.url());
        interrupt(&*client, 10);
        let reads = reads_of_each_script(&server, || assert_eq!(count(&*client), 10));
        assert_eq!(reads.iter().max(), Some(&4), "{form:?}: {reads:?}");
        assert_eq!(reads.iter().sum::<usize>(), FINISHED, "each record is read once");
    }
}

/// Where each key needs a script of its own, the server executes a pipeline of them without a break.
fn one_pipeline_reads_at_most_32_records(driver: &dyn Driver) {
    let server = Server::redis7().start().expect("a server");
    finish(&server, AS_HASH, 100, 100);
    let proxy = Proxy::standing_in(server.addr(), Profile::Tair).expect("a proxy");
    let client = patient_client_at(driver, proxy.url());
    proxy.clear();
    assert_eq!(count(&*client), 0);
    let mut glances = proxy.commands();
    glances.retain(|it| it.is("EVALSHA"));
    assert_eq!(glances.len(), 100);
    let pipelines = glances.chunk_by(|one, next| one.round_trip == next.round_trip);
    let longest = pipelines.map(<[_]>::len).max();
    assert!(longest <= Some(32), "{longest:?}");
}

fn plain_url_of_a_node_lists_the_whole_cluster(driver: &dyn Driver) {
    let cluster = Cluster::start(Server::redis7).expect("a cluster");
    let (service, sweeper) = [(); 2].map(|()| patient_client_at(driver, &cluster.urls()[0])).into();
    interrupt(&*service, 20);
    // Only the service has been redirected before.
    assert_eq!([count(&*sweeper), count(&*service)], [20, 20]);
}

fn missing_right_hides_no_record(driver: &dyn Driver) {
    let server = Server::redis7().user("blind on >secret ~* &* +@all -scan");
    let server = server.user("untyped on >secret ~* &* +@all -type");
    let server = server.user("plain on >secret ~* &* +@all -@scripting").start().expect("a server");
    interrupt(&*patient_client_at(driver, server.url()), 2);
    let of = |user| patient_client_at(driver, format!("redis://{user}:secret@{}/", server.addr()));
    // The script that rules out finished records fails for this user.
    assert_eq!(count(&*of("untyped")), 2);
    for (user, right) in [("blind", "`+scan`"), ("plain", "EVALSHA")] {
        let refused = of(user).unknown_runs(b"*").expect_err("no right");
        assert!(refused.to_string().contains(right), "{refused}");
    }
}

fn connection_that_broke_while_idle_fails_no_listing(driver: &dyn Driver) {
    let server = Server::redis7().start().expect("a server");
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    let client = patient_client_at(driver, proxy.url());
    interrupt(&*client, 1);
    proxy.cut();
    assert_eq!(count(&*client), 1);
}

fn deployment_without_scan_is_explained(driver: &dyn Driver) {
    let limit = Some(crate::LONG_TIMEOUT);
    let config = Config { connect: limit, response: limit, ..Config::default() };
    for (server, reason) in [
        (TestServer::quorum(Server::redis7, Protocol::Resp2), "a quorum stores no records"),
        (TestServer::twemproxy(Server::redis7), "a proxy lacks SCAN"),
    ] {
        let client = driver.client(&server, &config).expect("a client");
        let refused = client.unknown_runs(b"*").expect_err(reason);
        assert!(refused.to_string().contains(reason), "{refused}");
    }
}
