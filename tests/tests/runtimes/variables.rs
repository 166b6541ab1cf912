//! Variables of the environment, which a process cannot safely set for itself.

use crate::own_process::{assert_passes, case, start_with};

#[test]
fn invalid_variable_fails_the_build_of_both_clients() {
    if case().is_none() {
        return assert_passes(start_with("service", &[("TAIRLOCK_TTL", "soon")]));
    }
    let asynchronous = tairlock::Client::builder().env().build_lazy().map(drop);
    for built in [asynchronous, tairlock_sync::Client::from_env().map(drop)] {
        let error = built.expect_err("an invalid variable").to_string();
        assert!(error.ends_with("TAIRLOCK_TTL is not a time; write for example 130s"), "{error}");
    }
}
