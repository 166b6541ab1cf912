//! The count of votes, for any size of a quorum and any state of its servers.

use proptest::{collection::vec, prelude::*, sample::Index};

use super::*;

fn link() -> impl Strategy<Value = Link> {
    prop_oneof![6 => Just(Link::Up), 1 => Just(Link::Down), 1 => Just(Link::Mute), 1 => Just(Link::Deaf)]
}

proptest! {
    #[test]
    fn lock_is_granted_by_enough_votes_only(
        members in vec((link(), prop::bool::weighted(0.25)), 1..10),
        beyond_majority: Index,
    ) {
        let nodes = members.len();
        let needed = nodes / 2 + 1 + beyond_majority.index(nodes.div_ceil(2));
        let mut servers = Servers::new(nodes);
        servers.quorum = Quorum::new(nodes, Some(needed)).unwrap();
        for (node, &(link, is_held)) in members.iter().enumerate() {
            servers.links[node] = link;
            if is_held {
                servers.stores[node].apply(&acquire("other"), servers.now).unwrap();
            }
        }
        let others = servers.holders("other");
        let votes = members.iter().filter(|&&member| member == (Link::Up, false)).count();

        let (response, _) = Response::split(servers.request(&acquire("own")));
        prop_assert_eq!(response == Ok(Response::Granted), votes >= needed);
        prop_assert!(votes >= needed || servers.holders("own") == 0, "a key was left");
        prop_assert_eq!(servers.holders("other"), others);
        let working = servers.links.iter().filter(|&&link| link == Link::Up).count();
        let is_busy = response.is_ok() && votes < needed;
        prop_assert!(!is_busy || (others > 0 && working >= needed), "a fault is reported as busy");
        prop_assert!(response.is_ok() || servers.links.iter().any(|&link| link != Link::Up));
    }
}
