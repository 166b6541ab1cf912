//! A server that hides its replicas is no proxy, and gives no evidence that one is dead.

use std::thread;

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
        let client = confirming(driver, instance.url(), "degrading:1:1s");
        let refusal = client.acquire(&LockOptions::new("k").wait(2_500)).map(drop).unwrap_err();
        let text = refusal.to_string();
        assert!(
            text.contains("hides its replicas") && text.contains("leave `confirm` out"),
            "{text}"
        );
    }
}

fn doctor_counts_hidden_replicas(driver: &dyn Driver) {
    const COUNTED: &str = "of the primary's 2 replicas";
    let instance = TairInstance::start(Architecture::Standard, 2);
    let report = |confirm| confirming(driver, instance.url(), confirm).doctor().expect("a report");
    for profile in [Profile::TairStandard, Profile::Azure, Profile::AzureManaged] {
        instance.shards[0].endpoint.set_profile(profile).expect("a profile");
        let low = report("1");
        assert!(low.is_sound(), "{low}");
        assert!(low.to_string().contains("number of replicas is 2, and"), "{low}");
        let right = report("2");
        assert!(right.is_sound(), "{right}");
        let unset = report("unset");
        assert!(unset.is_sound(), "{unset}");
        assert!(unset.to_string().contains("number of replicas is 2, and"), "{unset}");
    }
    // Without an answer to its `WAIT`, or a connection for it, the doctor states no number.
    let endpoint = &instance.shards[0].endpoint;
    let faults: [fn(&Proxy); 2] = [|it| it.answer("WAIT", b"-ERR new\r\n"), |it| it.refuse(true)];
    for fault in faults {
        let client = confirming(driver, instance.url(), "none");
        fault(endpoint);
        let uncounted = client.doctor().expect("a report").to_string();
        assert!(!uncounted.contains(COUNTED), "{uncounted}");
        endpoint.heal();
    }
    assert!(report("none").to_string().contains(COUNTED));
    (0..2).for_each(|at| instance.shards[0].servers.link(at).cut());
    let dead = report("1");
    assert_eq!(dead.worst(), Some(Severity::Critical), "{dead}");
    let unset = report("unset").to_string();
    assert!(unset.contains("replicas is 2") && unset.contains("writes pause"), "{unset}");
    assert!(!unset.contains("has no replica"), "{unset}");
}
