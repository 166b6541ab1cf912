//! Spans, events and labels match the documentation in both directions.

use tairlock_tests::{
    documented::{check_scrape, messages, metrics, spans},
    driver::{Driver, TokioDriver},
    test_server::TestServer,
};

use crate::{client, options, recorder, scrape, take};

#[test]
fn every_event_and_label_is_documented() {
    let driver: &dyn Driver = &TokioDriver::default();
    let client = client(driver, &TestServer::memory());
    _ = take(&*client, &options("documented").fenced()).release().expect("it is ours");
    let (store, documented) = (recorder::store(), spans());
    let mut seen = 0;
    for span in store.spans.iter().filter(|span| span.name.starts_with("tairlock.")) {
        let row = documented.iter().find(|row| row.name == span.name).expect(span.name);
        for field in span.fields.keys() {
            assert!(row.labels.iter().any(|known| known == field), "{}: {field}", span.name);
        }
        seen += 1;
    }
    assert!(seen >= 2);
    for recorded in store.events.iter().filter(|recorded| recorded.target == "tairlock") {
        let message = &recorded.fields["message"];
        assert!(messages().iter().any(|known| message.starts_with(known)), "{message}");
    }
    drop(store);
    check_scrape(&scrape::text());
}

#[test]
fn documented_tables_are_parsed() {
    assert_eq!((metrics().len(), spans().len(), messages().len()), (20, 2, 41));
    let held = metrics().into_iter().find(|row| row.name == "tairlock_held").expect("a row");
    assert_eq!((held.kind.as_str(), held.labels), ("gauge", vec!["name".to_owned()]));
    let caught = std::panic::catch_unwind(|| check_scrape("tairlock_secret_total{name=\"x\"} 1"));
    assert!(caught.is_err());
    let caught = std::panic::catch_unwind(|| check_scrape("tairlock_held{key=\"order:1\"} 1"));
    assert!(caught.is_err());
}
