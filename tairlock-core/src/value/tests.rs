//! Tests of the options of a value, and of its codecs.

use super::*;
use crate::ConfigError;
use crate::Error;

fn request() -> ValueRequest {
    ValueRequest::new(Key::new("k").unwrap())
}

fn bytes(text: &str) -> Arc<[u8]> {
    text.as_bytes().into()
}

#[test]
fn expiry_ranges_from_1_ms_to_100_years() {
    let (ms, century) = (Duration::from_millis(1), Duration::from_secs(3_155_760_000));
    for (given, whole) in [(ms, ms), (ms * 3 / 2, ms), (century, century)] {
        assert_eq!(Expiry::from(given).checked(), Ok(Expiry::After(whole)));
    }
    let given = century + ms;
    assert_eq!(Expiry::from(given).checked(), Err(ConfigError::ExpiryOutOfRange { given }));
}

#[test]
fn update_may_have_one_attempt_and_one_millisecond() {
    let timeout = Duration::from_millis(1);
    let least = request().max_attempts(1).unwrap().timeout(timeout).unwrap();
    assert_eq!((least.attempts, least.timeout), (1, timeout));
    assert_eq!(request().max_attempts(0).unwrap_err(), ConfigError::ZeroAttempts);
}

#[test]
fn initial_version_must_allow_a_change() {
    for version in [1, MAX_VERSION - 1] {
        let first = request().initial_version(version).unwrap().first_version();
        assert_eq!(first, InitialVersion::Fixed(version));
    }
    for given in [0, MAX_VERSION] {
        let error = request().initial_version(given).unwrap_err();
        assert_eq!(error, ConfigError::VersionOutOfRange { given });
    }
}

#[test]
fn decode_error_has_the_codec_and_128_bytes() {
    let echo = Codec::<()>::new("echo", |()| Ok(Vec::new()), |b| Err(str::from_utf8(b)?.into()));
    assert_eq!(Clone::clone(&echo).name(), "echo");
    let x = |count| "x".repeat(count);
    for (full, shown) in [(x(128), x(128)), (x(129), x(128) + "…"), (x(127) + "é", x(127) + "…")]
    {
        let error = echo.decode(&request().key, full.as_bytes()).unwrap_err();
        assert!(
            matches!(&error, Error::Decode { codec: "echo", reason, .. } if *reason == shown),
            "{error}"
        );
    }
}

#[test]
fn debug_of_a_value_shows_only_its_length() {
    let value = || bytes("AB");
    for text in [
        format!("{:?}", StoredValue::new(value(), 1, None)),
        format!("{:?}", request().new_value(value(), WriteId(1))),
        format!("{:?}", FencedValue { value: value(), fence: 1 }),
        format!("{:?}", Change::Write(value())),
    ] {
        assert!(text.contains("2 bytes") && !text.contains("65") && !text.contains("AB"), "{text}");
    }
}
