//! Tests of operations in a simulated cluster of two nodes.

use std::time::Duration;

use super::*;
use crate::{Key, Token, Ttl, error::shortfall::Shortfall, proto::SlotRange};

fn node(port: u16) -> Address {
    Address::new("h", port)
}

/// Returns a slot map: slots below 8,000 on node 1, the others on node 2.
fn known() -> Topology {
    let mut topology = Topology::new(vec![node(1)]);
    let range = |first, last, port| SlotRange { first, last, nodes: vec![node(port)] };
    topology.update(&[range(0, 7_999, 1), range(8_000, 16_383, 2)]);
    topology
}

fn renewal(name: &str) -> Renewal {
    let (key, token) = (Key::new(name).unwrap(), Token::from_bytes("t"));
    Renewal { key, token, ttl: Ttl::DEFAULT, lease: None }
}

fn server_error(code: &str, detail: &str) -> BackendError {
    BackendError::from_server(code, detail)
}

fn owner(topology: &Topology, name: &str) -> Address {
    topology.primary(slot(name.as_bytes())).unwrap().clone()
}

#[test]
fn batch_is_split_by_node_and_keeps_order() {
    let mut topology = known();
    let names: Vec<String> = (0..20).map(|number| format!("k{number}")).collect();
    let batch = Op::RenewBatch(names.iter().map(|name| renewal(name)).collect());
    let mut cluster_request = ClusterRequest::new(batch);
    let node_requests = cluster_request.next_requests(&mut topology);
    assert_eq!(
        node_requests.iter().map(|node_request| node_request.to.port).collect::<Vec<_>>(),
        [1, 2]
    );
    for node_request in &node_requests {
        let Op::RenewBatch(some) = &node_request.op else { panic!("{:?}", node_request.op) };
        // On node 2, all keys are missing.
        let response =
            if node_request.to == node(1) { Response::Renewed } else { Response::KeyMissing };
        assert!(some.iter().all(|one| owner(&topology, &one.key.to_string()) == node_request.to));
        let many = Response::Batch(vec![Ok(response); some.len()]);
        cluster_request.on_reply(node_request, Ok(many), &mut topology);
    }
    assert!(cluster_request.next_requests(&mut topology).is_empty());
    let Ok(Response::Batch(answers)) = cluster_request.finish() else { panic!("not many") };
    for (name, answer) in names.iter().zip(answers) {
        let here = owner(&topology, name) == node(1);
        assert_eq!(
            answer,
            Ok(if here { Response::Renewed } else { Response::KeyMissing }),
            "{name}"
        );
    }
}

#[test]
fn follows_moved_and_ask() {
    let mut topology = known();
    let name = "a";
    let at = slot(name.as_bytes());
    let mut cluster_request = ClusterRequest::new(Op::Release {
        key: Key::new(name).unwrap(),
        token: Token::from_bytes("t"),
    });
    let first = cluster_request.next_requests(&mut topology).remove(0);
    cluster_request.on_reply(
        &first,
        Err(server_error("MOVED", &format!("{at} h:7"))),
        &mut topology,
    );
    assert!(topology.is_stale());
    let second = cluster_request.next_requests(&mut topology).remove(0);
    assert_eq!((second.to.port, second.ask), (7, false));
    cluster_request.on_reply(
        &second,
        Err(server_error("ASK", &format!("{at} h:8"))),
        &mut topology,
    );
    let third = cluster_request.next_requests(&mut topology).remove(0);
    assert_eq!((third.to.port, third.ask), (8, true));
    cluster_request.on_reply(&third, Ok(Response::Released), &mut topology);
    assert!(cluster_request.next_requests(&mut topology).is_empty());
    assert_eq!(cluster_request.finish(), Ok(Response::Released));
    // Only `MOVED` changes the slot map.
    assert_eq!(topology.primary(at), Some(&node(7)));
}

#[test]
fn moved_is_followed_despite_stale_slot_map() {
    let mut topology = known();
    let at = slot(b"a");
    let mut cluster_request = ClusterRequest::new(Op::Inspect(Key::new("a").unwrap()));
    let node_request = cluster_request.next_requests(&mut topology).remove(0);
    let moved = server_error("MOVED", &format!("{at} h:7"));
    cluster_request.on_reply(&node_request, Err(moved), &mut topology);
    topology.update(&[SlotRange { first: 0, last: 16_383, nodes: vec![node_request.to] }]);
    assert_eq!(cluster_request.next_requests(&mut topology).remove(0).to, node(7));
}

#[test]
fn redirect_loop_ends_at_max_redirects() {
    let mut topology = known();
    let at = slot(b"a");
    let mut cluster_request = ClusterRequest::new(Op::Inspect(Key::new("a").unwrap()));
    for hop in 0..=MAX_REDIRECTS {
        let node_request = cluster_request.next_requests(&mut topology).remove(0);
        let to = if node_request.to == node(1) { 2 } else { 1 };
        let moved = server_error("MOVED", &format!("{at} h:{to}"));
        cluster_request.on_reply(&node_request, Err(moved), &mut topology);
        assert_eq!(cluster_request.next_requests(&mut topology).is_empty(), hop == MAX_REDIRECTS);
    }
    assert_eq!(cluster_request.finish().unwrap_err().kind(), BackendErrorKind::Cluster);
}

#[test]
fn moved_key_of_a_batch_is_resent_alone() {
    let mut topology = known();
    let mut cluster_request =
        ClusterRequest::new(Op::RenewBatch(vec![renewal("a"), renewal("{a}b")]));
    let at = slot(b"a");
    let node_request = cluster_request.next_requests(&mut topology).remove(0);
    let sent_on = Err(server_error("ASK", &format!("{at} h:9")));
    cluster_request.on_reply(
        &node_request,
        Ok(Response::Batch(vec![Ok(Response::Renewed), sent_on])),
        &mut topology,
    );
    let node_request = cluster_request.next_requests(&mut topology).remove(0);
    assert!(
        matches!(&node_request.op, Op::RenewBatch(one) if one.len() == 1 && one[0].key.to_string() == "{a}b")
    );
    cluster_request.on_reply(
        &node_request,
        Ok(Response::Batch(vec![Ok(Response::Renewed)])),
        &mut topology,
    );
    let all = Response::Batch(vec![Ok(Response::Renewed), Ok(Response::Renewed)]);
    assert_eq!(cluster_request.finish(), Ok(all));
}

#[test]
fn node_error_spares_other_nodes() {
    let mut topology = known();
    let batch = || Op::RenewBatch((0..20).map(|number| renewal(&format!("k{number}"))).collect());
    let mut cluster_request = ClusterRequest::new(batch());
    for node_request in cluster_request.next_requests(&mut topology) {
        let Op::RenewBatch(some) = &node_request.op else { panic!("{:?}", node_request.op) };
        let reply = if node_request.to == node(1) {
            Err(BackendError::ambiguous(BackendErrorKind::Timeout, "nothing"))
        } else {
            Ok(Response::Batch(vec![Ok(Response::Renewed); some.len()]))
        };
        cluster_request.on_reply(&node_request, reply, &mut topology);
    }
    let Ok(Response::Batch(answers)) = cluster_request.finish() else { panic!("not many") };
    let failed = answers.iter().filter(|answer| answer.is_err()).count();
    assert!(failed > 0 && failed < 20, "{failed}");
    assert!(topology.is_stale());
}

#[test]
fn unassigned_slot_is_a_transient_error() {
    let mut topology = Topology::new(vec![node(1)]);
    topology.update(&[]);
    let mut cluster_request = ClusterRequest::new(Op::Inspect(Key::new("a").unwrap()));
    assert!(cluster_request.next_requests(&mut topology).is_empty() && topology.is_stale());
    assert!(cluster_request.finish().unwrap_err().is_transient());
}

#[test]
fn renewals_are_confirmed_per_node() {
    let mut topology = known();
    let names: Vec<String> = (0..20).map(|number| format!("k{number}")).collect();
    let batch = Op::RenewBatch(names.iter().map(|name| renewal(name)).collect());
    let confirm = crate::Confirm::replicas(1).timeout(Duration::from_millis(7));
    let each = Duration::from_secs(1);
    let mut cluster_request = ClusterRequest::new(batch.confirmed(Some(confirm), each));
    let few = Response::NotReplicated {
        acked: 0,
        required: 1,
        may_remain: false,
        cause: Shortfall::Replicas,
    };
    let node_requests = cluster_request.next_requests(&mut topology);
    assert_eq!(
        node_requests.iter().map(|node_request| node_request.to.port).collect::<Vec<_>>(),
        [1, 2]
    );
    for node_request in &node_requests {
        let Op::Confirmed(confirmed) = &node_request.op else { panic!("{:?}", node_request.op) };
        assert_eq!((confirmed.confirm, confirmed.each), (confirm, each));
        let Op::RenewBatch(some) = &confirmed.op else { panic!("{confirmed:?}") };
        // Node 2 has lost its replica.
        let response = if node_request.to == node(1) { Response::Renewed } else { few.clone() };
        let many = Response::Batch(vec![Ok(response); some.len()]);
        cluster_request.on_reply(node_request, Ok(many), &mut topology);
    }
    let Ok(Response::Batch(answers)) = cluster_request.finish() else { panic!("not many") };
    for (name, answer) in names.iter().zip(answers) {
        let here = owner(&topology, name) == node(1);
        assert_eq!(answer, Ok(if here { Response::Renewed } else { few.clone() }), "{name}");
    }
}

#[test]
fn reply_that_does_not_fit_is_not_sent_again() {
    let elsewhere = |code| Err(server_error(code, &format!("{} h:7", slot(b"other"))));
    for reply in [elsewhere("MOVED"), elsewhere("ASK"), Ok(Response::Batch(Vec::new()))] {
        let mut topology = known();
        let mut cluster_request = ClusterRequest::new(Op::RenewBatch(vec![renewal("a")]));
        let request = cluster_request.next_requests(&mut topology).remove(0);
        assert_eq!(topology.primary_of(&Key::new("a").unwrap()), Some(&request.to));
        cluster_request.on_reply(&request, reply.clone(), &mut topology);
        assert!(cluster_request.next_requests(&mut topology).is_empty(), "{reply:?}");
    }
}
