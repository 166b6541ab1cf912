//! Tests of the warnings at the start: about an address, and about a server that can evict.

use tairlock_tests::{Server, driver::Driver, for_each_driver};
use tracing::Level;

use crate::{client_at, name, options, recorder, server, take};

for_each_driver!(
    ignored_option_is_named_once_without_its_value,
    server_that_can_evict_is_announced_once
);

fn ignored_option_is_named_once_without_its_value(driver: &dyn Driver) {
    let (server, option) = (server(), name(driver, "option"));
    drop(client_at(driver, format!("{}?{option}=s3cret", server.url())));
    let ignored = format!("the option `{option}`");
    let store = recorder::store();
    let named = store.events.iter().filter(|event| event.fields.get("ignored") == Some(&ignored));
    assert_eq!(named.map(|event| event.level).collect::<Vec<_>>(), [Level::WARN]);
}

fn server_that_can_evict_is_announced_once(driver: &dyn Driver) {
    let settings = [("1gb", "volatile-lru", 1), ("0", "allkeys-lru", 0), ("1gb", "noeviction", 0)];
    let servers = settings.map(|(limit, policy, count)| {
        (Server::redis7().maxmemory(limit).config(["maxmemory-policy", policy]), count)
    });
    let without_info = (Server::redis7().user("default on nopass ~* &* +@all -info"), 1);
    let servers = servers
        .into_iter()
        .chain([without_info])
        .map(|(server, count)| (server.start().expect("a server"), count));
    for (server, count) in &servers.collect::<Vec<_>>() {
        let warnings = || {
            let store = recorder::store();
            let events = store.events.iter().filter(|it| it.fields.contains_key("evicts"));
            let events = events.filter(|it| it.fields["server"] == server.addr().to_string());
            events.filter(|it| it.level == Level::WARN).count()
        };
        let client = client_at(driver, server.url());
        assert_eq!(warnings(), *count);
        take(&*client, &options(name(driver, "evicts")));
        assert_eq!(warnings(), *count);
    }
}
