//! A server that hides its replicas is no proxy, and gives no evidence that one is dead.

use std::{thread, time::Duration};

use tairlock::{Confirm, doctor::Severity};
use tairlock_tests::{
    Proxy,
    driver::{Driver, LockOptions},
    proxy::Profile,
    tair_instance::{Architecture, TairInstance},
};

use crate::{
    for_either_driver, push,
    tair_page::confirming,
    troubles::{Relayed, value},
};

for_either_driver!(
    update_outlasts_the_pause_of_a_hidden_replica,
    refusal_to_degrade_names_the_hidden_replicas,
    doctor_counts_hidden_replicas,
);

const ONE: Confirm = Confirm::replicas(1);

/// Behind a proxy, the write would get a single `WAIT`, and then end as `MaybeCommitted`.
fn update_outlasts_the_pause_of_a_hidden_replica(driver: &dyn Driver) {
    for profile in [Profile::TairStandard, Profile::Azure] {
        let it = Relayed::start();
        it.proxy.set_profile(profile).expect("a profile");
        let client = it.client(driver, ONE);
        it.servers.link(0).stall();
        thread::scope(|scope| {
            let update = scope.spawn(|| client.value(&value("v")).update(&mut push));
            it.await_more("WAIT 1 1000", 2);
            it.servers.link(0).mend();
            update.join().expect("a thread").expect("a confirmed update");
        });
    }
}

fn refusal_to_degrade_names_the_hidden_replicas(driver: &dyn Driver) {
    for architecture in [Architecture::Standard, Architecture::Direct] {
        let instance = TairInstance::start(architecture, 0);
        let confirm = Confirm::degrading_after(1, Duration::from_secs(1));
        let client = confirming(driver, instance.url(), confirm);
        let refusal = client.acquire(&LockOptions::new("k").wait(2_500)).map(drop).unwrap_err();
        let text = refusal.to_string();
        assert!(text.contains("hides its replicas") && text.contains("plain number"), "{text}");
    }
}

fn doctor_counts_hidden_replicas(driver: &dyn Driver) {
    let instance = TairInstance::start(Architecture::Standard, 2);
    let report = |confirm| confirming(driver, instance.url(), confirm).doctor().expect("a report");
    for profile in [Profile::TairStandard, Profile::Azure, Profile::AzureManaged] {
        instance.shards[0].endpoint.set_profile(profile).expect("a profile");
        let (low, right) = (report(ONE), report(Confirm::replicas(2)));
        assert_eq!(low.worst(), Some(Severity::Warning), "{low}");
        assert!(low.to_string().contains("TAIRLOCK_CONFIRM=2 "), "{low}");
        assert!(right.is_sound() && right.to_string().contains("provider's console"), "{right}");
    }
    // Without an answer to its `WAIT`, or a connection for it, the doctor advises no number.
    let endpoint = &instance.shards[0].endpoint;
    let faults: [fn(&Proxy); 2] = [|it| it.answer("WAIT", b"-ERR new\r\n"), |it| it.refuse(true)];
    for fault in faults {
        let client = confirming(driver, instance.url(), Confirm::none());
        fault(endpoint);
        let uncounted = client.doctor().expect("a report").to_string();
        assert!(!uncounted.contains("TAIRLOCK_CONFIRM=2 "), "{uncounted}");
        endpoint.heal();
    }
    assert!(report(Confirm::none()).to_string().contains("TAIRLOCK_CONFIRM=2 "));
    (0..2).for_each(|at| instance.shards[0].servers.link(at).cut());
    let (dead, unset) = (report(ONE), report(Confirm::none()).to_string());
    assert_eq!(dead.worst(), Some(Severity::Critical), "{dead}");
    assert!(unset.contains("provider's console") && !unset.contains("has no replica"), "{unset}");
}
