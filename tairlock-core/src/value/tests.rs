//! Tests of the options of a value, its codecs and its working copy.

use super::*;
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
fn working_copy_begins_with_the_default() {
    let request = ValueRequest { default: Some(bytes("3")), ..request() };
    let decode = |request, copy| WorkingCopy::new(request, Codec::INTEGER).decode(copy).unwrap();
    let (stored, plain) = (bytes("7"), request.clone().without_default());
    assert_eq!(decode(&request, Some(&stored)), Some(7));
    assert_eq!(decode(&request, None), Some(3));
    assert_eq!(decode(&plain, None), None);
}

#[test]
fn default_that_is_left_as_it_is_is_written() {
    let request = ValueRequest { default: Some(bytes("3")), ..request() };
    let mut copy = WorkingCopy::new(&request, Codec::INTEGER);
    copy.decode(None).unwrap();
    assert_eq!(copy.diff(Some(&3)).unwrap(), Change::Write(bytes("3")));
    assert_eq!(copy.diff(None).unwrap(), Change::Nothing);
}

#[test]
fn value_above_64_mib_is_read_but_not_written() {
    let (key, mut value) = (request().key, vec![0; 64 << 20]);
    assert!(Codec::BYTES.encode(&key, &value).is_ok());
    value.push(0);
    let error = Codec::BYTES.encode(&key, &value).map(drop).unwrap_err().to_string();
    assert!(error.contains("67108865 bytes, and the limit is 64 MiB; split it"), "{error}");

    let mut copy = WorkingCopy::new(&request(), Codec::BYTES);
    let mut stored = copy.decode(Some(&value.into())).unwrap().unwrap();
    assert_eq!(copy.diff(Some(&stored)).unwrap(), Change::Nothing);
    assert_eq!(copy.diff(None).unwrap(), Change::Remove);
    assert!(matches!(copy.diff(Some(&vec![1])), Ok(Change::Write(_))));
    stored[0] = 1;
    assert!(matches!(copy.diff(Some(&stored)), Err(Error::Encode { .. })));
}

#[test]
fn equal_value_in_other_bytes_is_no_change() {
    let mut copy = WorkingCopy::new(&request(), Codec::INTEGER);
    copy.decode(Some(&bytes("+07"))).unwrap();
    assert_eq!(copy.diff(Some(&7)).unwrap(), Change::Nothing);
    assert_eq!(copy.diff(Some(&8)).unwrap(), Change::Write(bytes("8")));
    assert_eq!(copy.diff(None).unwrap(), Change::Remove);
}

#[test]
fn decode_error_has_the_codec_and_128_bytes() {
    let echo = Codec::<()>::new("echo", |()| Ok(Vec::new()), |b| Err(str::from_utf8(b)?.into()));
    assert_eq!(echo.name(), "echo");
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
        format!("{:?}", StoredValue { value: value(), version: 1, write_id: None }),
        format!("{:?}", request().new_value(value(), WriteId(1))),
        format!("{:?}", FencedValue { value: value(), fence: 1 }),
        format!("{:?}", Change::Write(value())),
    ] {
        assert!(text.contains("2 bytes") && !text.contains("65") && !text.contains("AB"), "{text}");
    }
}
