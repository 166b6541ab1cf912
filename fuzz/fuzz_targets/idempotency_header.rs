//! No `Idempotency-Key` leads to the record of another account.
#![no_main]

use std::sync::LazyLock;

use tairlock_tower::{
    __private::KeyScope,
    idempotency::{HEADER, Idempotency},
};

static IDEMPOTENCY: LazyLock<Idempotency> =
    LazyLock::new(|| Idempotency::new(tairlock::Client::in_memory()));

libfuzzer_sys::fuzz_target!(|input: (Option<String>, &[u8])| {
    let (account, header) = input;
    let Ok(request) = http::Request::post("/").header(HEADER, header).body(()) else { return };
    let separators = 1 + usize::from(account.is_some());
    let scope = || account.map_or(KeyScope::Global, KeyScope::Account);
    if let Ok(key) = IDEMPOTENCY.record_key(&request.into_parts().0, scope) {
        let key = key.expect("a request with the header has a record");
        assert_eq!(key.matches(':').count(), separators, "{key}");
        assert!(!key.contains(['{', '}']), "{key} chooses its slot");
    }
});
