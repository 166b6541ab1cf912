//! The scenarios whose calls arrive at random.

use std::time::Duration;

use super::plan::Traffic;
use crate::{
    servers::Kind,
    subjects::{Setting, Subject},
};

/// The traffic of a service, and the subjects that serve it.
pub(crate) struct Service {
    pub(crate) title: String,
    /// The heading of its panel in the chart, if it has one.
    pub(crate) panel: Option<&'static str>,
    pub(crate) subjects: Vec<Subject>,
    /// The calls a second of all instances together, in rising order.
    pub(crate) loads: &'static [u32],
    pub(super) server: Kind,
    pub(super) traffic: Traffic,
}

pub(crate) fn all() -> Vec<Service> {
    let one_value = Traffic { instances: 4, keys: 1, work: Duration::ZERO };
    let slow_body = Traffic { work: Duration::from_millis(2), ..one_value };
    let confirming = [Subject::Attribute, Subject::Unconfirmed];
    vec![
        Service {
            title: "Hosted: random arrivals, 4 instances lock 1,000 keys for 3 ms".into(),
            panel: None,
            subjects: [&confirming[..], &Subject::other_libraries(Setting::Tuned)].concat(),
            loads: &[500, 1_000],
            server: Kind::Hosted,
            ..locks()
        },
        Service {
            title: "Hosted: random arrivals, 4 instances update 1,000 values".into(),
            subjects: vec![Subject::UpdateAttribute, Subject::IncrWait],
            server: Kind::Hosted,
            ..updates("", Traffic { keys: 1_000, ..one_value }, &[1_000, 3_000])
        },
        Service {
            panel: Some("Updates of one value"),
            ..updates("one value", one_value, &[250, 500, 1_000, 2_000, 4_000])
        },
        locks(),
        updates("1,000 values", Traffic { keys: 1_000, ..one_value }, &[3_000]),
        updates("one value with a body of 2 ms", slow_body, &[150]),
        updates("one value", Traffic { instances: 32, ..one_value }, &[800]),
    ]
}

fn updates(values: &str, traffic: Traffic, loads: &'static [u32]) -> Service {
    Service {
        title: format!("Random arrivals: {} instances update {values}", traffic.instances),
        panel: None,
        subjects: vec![Subject::UpdateAttribute, Subject::Excas],
        loads,
        server: Kind::TairString,
        traffic,
    }
}

fn locks() -> Service {
    let mut subjects = vec![Subject::Attribute];
    subjects.extend(Subject::other_libraries(Setting::Tuned));
    subjects.extend(Subject::other_libraries(Setting::Defaults));
    Service {
        title: "Random arrivals: 4 instances lock 1,000 keys for 3 ms".into(),
        panel: Some("Locks on 1,000 keys (Zipf), held for 3 ms"),
        subjects,
        loads: &[500, 1_000, 1_700],
        server: Kind::Redis7,
        traffic: Traffic { instances: 4, keys: 1_000, work: Duration::from_millis(3) },
    }
}
