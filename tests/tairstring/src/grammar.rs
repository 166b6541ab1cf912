//! Parses the options that follow a command's fixed arguments; pure.

/// The effect of a write on the key's time to live.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Ttl {
    /// No option given: the key lives until deleted.
    #[default]
    Remove,
    Keep,
    /// Milliseconds from now.
    After(i64),
    /// Milliseconds since the epoch.
    At(i64),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Existence {
    MustNot,
    Must,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Version {
    /// `VER`: only if the current version is this one; 0 matches all.
    Expect(i64),
    /// `ABS`: becomes the version.
    Become(i64),
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Options {
    pub(crate) ttl: Ttl,
    pub(crate) existence: Option<Existence>,
    pub(crate) version: Option<Version>,
    pub(crate) flags: Option<u32>,
    pub(crate) with_version: bool,
}

/// The options that a command takes; `Write` takes those of `Expiry` too.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Takes {
    /// CAS, EXCAS.
    Expiry,
    /// EXSET.
    Write,
}

/// A syntax error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Invalid;

/// Parses `words`. `trusted` is set for a primary's stream and for an AOF being loaded: a version
/// that wrapped past `i64::MAX` can be propagated to replicas, though no client may name it.
pub(crate) fn parse<'a>(
    words: impl IntoIterator<Item = &'a [u8]>,
    takes: Takes,
    trusted: bool,
) -> Result<Options, Invalid> {
    let mut words = words.into_iter();
    let mut options = Options::default();
    while let Some(word) = words.next() {
        let mut number = || words.next().and_then(integer).ok_or(Invalid);
        match word.to_ascii_uppercase().as_slice() {
            b"KEEPTTL" => match options.ttl {
                Ttl::Remove | Ttl::Keep => options.ttl = Ttl::Keep,
                Ttl::After(_) | Ttl::At(_) => return Err(Invalid),
            },
            b"EX" => expire(&mut options.ttl, number()?, 1000, Ttl::After)?,
            b"PX" => expire(&mut options.ttl, number()?, 1, Ttl::After)?,
            b"EXAT" => expire(&mut options.ttl, number()?, 1000, Ttl::At)?,
            b"PXAT" => expire(&mut options.ttl, number()?, 1, Ttl::At)?,
            _ if takes == Takes::Expiry => return Err(Invalid),
            b"NX" => repeatable(&mut options.existence, Existence::MustNot)?,
            b"XX" => repeatable(&mut options.existence, Existence::Must)?,
            b"VER" => once(&mut options.version, Version::Expect(natural(number()?, trusted)?))?,
            b"ABS" => once(&mut options.version, Version::Become(natural(number()?, trusted)?))?,
            b"WITHVERSION" => options.with_version = true,
            b"FLAGS" => {
                let flags = u32::try_from(number()?).map_err(|_| Invalid)?;
                once(&mut options.flags, flags)?;
            }
            _ => return Err(Invalid),
        }
    }
    Ok(options)
}

/// Reads a decimal as the server does: no plus sign, no leading zero, no space.
pub(crate) fn integer(text: &[u8]) -> Option<i64> {
    let digits = text.strip_prefix(b"-").unwrap_or(text);
    let plain = match digits {
        [b'0'] => digits.len() == text.len(),
        [b'1'..=b'9', rest @ ..] => rest.iter().all(u8::is_ascii_digit),
        _ => false,
    };
    if !plain {
        return None;
    }
    std::str::from_utf8(text).ok()?.parse().ok()
}

fn expire(
    ttl: &mut Ttl,
    time: i64,
    unit: i64,
    make: impl FnOnce(i64) -> Ttl,
) -> Result<(), Invalid> {
    if *ttl != Ttl::Remove || time <= 0 {
        return Err(Invalid);
    }
    // TairString multiplies with wrap-around, and ignores what comes out negative: the reply is a
    // success and the old TTL stays.
    let millis = time.wrapping_mul(unit);
    *ttl = if millis < 0 { Ttl::Keep } else { make(millis) };
    Ok(())
}

fn natural(version: i64, trusted: bool) -> Result<i64, Invalid> {
    if version < 0 && !trusted {
        return Err(Invalid);
    }
    Ok(version)
}

fn once<T>(slot: &mut Option<T>, value: T) -> Result<(), Invalid> {
    match slot.replace(value) {
        None => Ok(()),
        Some(_) => Err(Invalid),
    }
}

fn repeatable<T: PartialEq>(slot: &mut Option<T>, value: T) -> Result<(), Invalid> {
    if slot.as_ref().is_some_and(|earlier| *earlier != value) {
        return Err(Invalid);
    }
    *slot = Some(value);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(line: &str, takes: Takes) -> Result<Options, Invalid> {
        parse(line.split_whitespace().map(str::as_bytes), takes, false)
    }

    fn ttl(line: &str) -> Result<Ttl, Invalid> {
        parsed(line, Takes::Expiry).map(|options| options.ttl)
    }

    #[test]
    fn ttl_options_are_parsed() {
        assert_eq!(ttl(""), Ok(Ttl::Remove));
        assert_eq!(ttl("EX 2"), Ok(Ttl::After(2000)));
        assert_eq!(ttl("px 2"), Ok(Ttl::After(2)));
        assert_eq!(ttl("ExAt 2"), Ok(Ttl::At(2000)));
        assert_eq!(ttl("PXAT 2"), Ok(Ttl::At(2)));
        assert_eq!(ttl("KEEPTTL keepttl"), Ok(Ttl::Keep));
    }

    #[test]
    fn ttl_that_wraps_negative_is_ignored() {
        assert_eq!(ttl("EX 9223372036854775807"), Ok(Ttl::Keep));
        assert_eq!(ttl("PX 9223372036854775807"), Ok(Ttl::After(i64::MAX)));
    }

    #[test]
    fn invalid_ttl_is_a_syntax_error() {
        for line in [
            "EX",
            "EX 0",
            "PX -1",
            "PX 1.5",
            "PX +1",
            "PX 01",
            "PX x",
            "EX 1 PX 1",
            "EX 1 EX 1",
            "EX 1 KEEPTTL",
            "KEEPTTL EX 1",
            "NX",
            "VER 1",
            "FLAGS 1",
            "GET",
        ] {
            assert_eq!(ttl(line), Err(Invalid), "{line}");
        }
    }

    #[test]
    fn write_options_parse_in_any_order() {
        let expected = Options {
            ttl: Ttl::After(5),
            existence: Some(Existence::Must),
            version: Some(Version::Expect(7)),
            flags: Some(u32::MAX),
            with_version: true,
        };
        for line in [
            "PX 5 XX VER 7 FLAGS 4294967295 WITHVERSION",
            "withversion flags 4294967295 ver 7 xx px 5",
        ] {
            assert_eq!(parsed(line, Takes::Write).as_ref(), Ok(&expected), "{line}");
        }
    }

    #[test]
    fn repeated_option_group_is_refused() {
        for line in ["NX XX", "VER 1 VER 1", "VER 1 ABS 1", "ABS 1 ABS 1", "FLAGS 1 FLAGS 1"] {
            assert_eq!(parsed(line, Takes::Write), Err(Invalid), "{line}");
        }
        assert!(parsed("NX NX WITHVERSION WITHVERSION", Takes::Write).is_ok());
    }

    #[test]
    fn version_is_a_non_negative_integer() {
        for line in ["VER -1", "ABS -1", "ABS 9223372036854775808", "ABS x"] {
            assert_eq!(parsed(line, Takes::Write), Err(Invalid), "{line}");
        }
        let wrapped = parse([&b"ABS"[..], b"-9223372036854775808"], Takes::Write, true);
        assert_eq!(wrapped.map(|options| options.version), Ok(Some(Version::Become(i64::MIN))));
    }

    #[test]
    fn loosely_written_integers_are_refused() {
        assert_eq!(integer(b"0"), Some(0));
        assert_eq!(integer(b"-9223372036854775808"), Some(i64::MIN));
        for text in ["", "-", "-0", "00", "+1", " 1", "1 ", "1e3"] {
            assert_eq!(integer(text.as_bytes()), None, "{text:?}");
        }
    }
}
