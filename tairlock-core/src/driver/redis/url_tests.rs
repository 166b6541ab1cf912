//! Tests of addresses as people write them. They only parse; every password contains `s3c` or `retpw`.

use super::*;
use crate::client::url_options::UrlOptions;

/// Returns all that a client with this prefix takes from `url`, and its warning; or else the error.
fn read_with(url: &str, prefix: &str) -> Result<(String, Option<String>), String> {
    let mut options = UrlOptions::default();
    let read = open(url, &mut options).and_then(|client| {
        let info = client.get_connection_info();
        let password = info.redis_settings().password();
        let place = format!("{:?} {:?} {password:?}", info.addr(), info.redis_settings());
        Ok((place, options.check(prefix.as_bytes())?))
    });
    let read = read.map_err(|error| error.to_string());
    let shown = read.clone().map_or_else(Some, |(_, warning)| warning).unwrap_or_default();
    assert!(!shown.contains("s3c") && !shown.contains("retpw"), "{url:?}: {shown}");
    read
}

fn read(url: &str) -> Result<(String, Option<String>), String> {
    read_with(url, "")
}

/// Returns what redis-rs itself takes from a clean URL.
fn place(clean: &str) -> String {
    let client = Client::open(clean).unwrap();
    let info = client.get_connection_info();
    format!("{:?} {:?} {:?}", info.addr(), info.redis_settings(), info.redis_settings().password())
}

#[test]
fn address_gives_the_result_of_its_clean_form() {
    for (url, clean) in [
        ("redis://h:1", "redis://h:1/0"),
        ("redis://h:1\n", "redis://h:1"),
        ("redis://h:1/3\r\n", "redis://h:1/3"),
        ("  redis://h:1/3  ", "redis://h:1/3"),
        ("redis://h:1/3 ", "redis://h:1/3"),
        ("\u{feff}redis://h:1/3", "redis://h:1/3"),
        ("\"redis://h:1/3\"", "redis://h:1/3"),
        ("'redis://h:1/3'", "redis://h:1/3"),
        ("\u{feff}\" redis://h:1/3\"\r\n", "redis://h:1/3"),
        ("REDIS://h:1/3", "redis://h:1/3"),
        ("Redis://h:1", "redis://h:1"),
        ("valkey://h:1/3", "redis://h:1/3"),
        ("redis://h:1/3/", "redis://h:1/3"),
        ("redis://h:1/99", "redis://h:1/99"),
        ("redis://h:1/3?db=3", "redis://h:1/3"),
        ("redis://h:1?database=0", "redis://h:1"),
        ("redis://h:1?ssl=False", "redis://h:1"),
        ("redis://h:1?protocol=3", "redis://h:1?protocol=resp3"),
        ("redis://h:1?protocol=resp3", "redis://h:1?protocol=resp3"),
        ("redis://:s3cretpw@h:1", "redis://:s3cretpw@h:1"),
        ("redis://default:s3cretpw@h:1/2", "redis://default:s3cretpw@h:1/2"),
        ("redis://:s3cretpw@h:1\n", "redis://:s3cretpw@h:1"),
        ("redis://:s3cretpw\n@h:1", "redis://:s3cretpw@h:1"),
        ("redis://:s3cretpw @h:1", "redis://:s3cretpw%20@h:1"),
        ("redis://u:s3c@retpw@h:1", "redis://u:s3c%40retpw@h:1"),
        ("redis://u:s3c%40retpw@h:1", "redis://u:s3c%40retpw@h:1"),
        ("redis://u:s3c%retpw@h:1", "redis://u:s3c%25retpw@h:1"),
        ("redis://u:s3c%41retpw@h:1", "redis://u:s3cAretpw@h:1"),
        ("redis://u:s3c retpw@h:1", "redis://u:s3c%20retpw@h:1"),
        ("redis://u:s3c,retpw@h:1", "redis://u:s3c%2Cretpw@h:1"),
        ("redis://u:s3c;'retpw\"@h:1", "redis://u:s3c%3B%27retpw%22@h:1"),
        ("redis://u:s3c+retpw=@h:1", "redis://u:s3c%2Bretpw%3D@h:1"),
        ("redis://u:s3c:retpw@h:1", "redis://u:s3c%3Aretpw@h:1"),
        // Tair takes an account and its password as one password.
        ("redis://:app:s3cretpw@h:1", "redis://:app%3As3cretpw@h:1"),
        ("redis://[::1]:1/3", "redis://[::1]:1/3"),
        #[cfg(unix)]
        ("unix:///d/s.sock\n", "unix:///d/s.sock"),
        #[cfg(unix)]
        ("unix:/d/s.sock", "unix:///d/s.sock"),
        #[cfg(unix)]
        ("unix:///d/s.sock/3", "unix:///d/s.sock/3"),
        #[cfg(unix)]
        ("redis+unix:///d/s.sock?db=3", "unix:///d/s.sock?db=3"),
        #[cfg(unix)]
        ("unix:///d@e,f/s?user=u&pass=s3c@retpw", "unix:///d@e,f/s?user=u&pass=s3c%40retpw"),
    ] {
        assert_eq!(read(url), Ok((place(clean), None)), "{url:?}");
        assert_eq!(split_urls(url).into_iter().map(read).collect::<Vec<_>>(), [read(url)]);
    }
}

/// Without a feature for TLS, both forms give the error that names the features.
#[test]
fn option_for_tls_is_the_scheme_for_tls() {
    for url in [
        "redis://h:1?ssl=true",
        "redis://h:1?tls=true",
        "valkey://h:1/?TLS=1",
        "rediss://h:1?ssl=True",
        "valkeys://h:1",
    ] {
        assert_eq!(read(url), read("rediss://h:1"), "{url}");
        let shown = read(url).map_or_else(|error| error, |(place, _)| place);
        assert!(shown.starts_with("TcpTls") || shown.contains("feature `rustls`"), "{shown}");
    }
}

#[test]
fn part_without_an_effect_is_named_in_a_warning() {
    for (url, clean, warning) in [
        ("redis://h:1/3#x", "redis://h:1/3", "the text behind `#`"),
        ("redis://h:1/?sslmode=disable", "redis://h:1", "the option `sslmode`"),
        ("redis://h:1?timeout=5s&a=b", "redis://h:1", "the option `a`, the option `timeout`"),
        ("redis://h:1?sentinelMasterId=m", "redis://h:1", "`sentinelMasterId` (pass the name to"),
        ("redis://h:1?cluster=true", "redis://h:1", "`--cluster`"),
        ("redis://h:1?password=s3cretpw", "redis://h:1", "`password` (write `redis://[user]:pass"),
        ("redis://h:1?password=s3c&retpw=1", "redis://h:1", "an unknown option"),
        ("redis://h:1?s3cretpw", "redis://h:1", "an unknown option"),
        ("redis://h:1?%1b[2J=1", "redis://h:1", "an unknown option"),
        ("redis://h:1?client_name=app@web-1", "redis://h:1", "the option `client_name`"),
        ("redis://h:1?db=&user=", "redis://h:1", "`db` (it has no value), the option `user`"),
        ("redis://s3cretpw@h:1", "redis://s3cretpw@h:1", "a user name without a password"),
        #[cfg(unix)]
        ("unix:///s?password=s3cretpw", "unix:///s", "`password` (write `?user=…&pass=…`)"),
        #[cfg(unix)]
        ("unix://u:s3cretpw@localhost/s", "unix:///s", "the text before `@` (write `?user="),
    ] {
        let (read, shown) = read(url).unwrap();
        assert_eq!(read, place(clean), "{url}");
        assert!(shown.as_ref().is_some_and(|shown| shown.contains(warning)), "{url}: {shown:?}");
    }
}

#[test]
fn unusable_address_names_cause_and_remedy() {
    const FORM: &str = "write `redis://[user:password@]host[:port][/database]`";
    const RAW: [&str; 2] = ["an `@` behind a `/`, `?` or `#`", "percent-encode"];
    const SEVERAL: [&str; 2] = ["it names several servers", "`cluster`, `sentinel` or `quorum`"];
    const NO_SCHEME: [&str; 2] = ["it has no scheme", FORM];
    const EITHER_DATABASE: [&str; 2] =
        ["`redis://host/0` if programs", "`redis://host/3` if they obey"];
    for (url, [cause, remedy]) in [
        ("tair://h:1", ["the scheme `tair` is not supported", "redis, rediss"]),
        ("tcp://h:1", ["the scheme `tcp` is not supported", "redis, rediss"]),
        ("http://h:1", ["the scheme `http` is not supported", "redis, rediss"]),
        ("redis+tls://h:1", ["the scheme `redis+tls`", "write `rediss://`"]),
        ("redis+sentinel://h:1/mymaster/3", ["the scheme `redis+sentinel`", "`redis-sentinel://"]),
        ("redis-sentinel://h:1#mymaster", ["the scheme `redis-sentinel`", "alone to `url`"]),
        ("redis+cluster://h:1", ["the scheme `redis+cluster`", "`redis-cluster://"]),
        ("u:s3cretpw://h", ["its scheme is not supported", "redis, rediss"]),
        ("s3cret-of-more-than-16-letters://h", ["its scheme is not supported", "redis, rediss"]),
        ("127.0.0.1:1", ["it has no scheme", "write `redis://127.0.0.1:1`"]),
        ("localhost:1", ["it has no scheme", "write `redis://localhost:1`"]),
        ("redis:6379", ["it has no scheme", "write `redis://redis:6379`"]),
        ("redis.example", ["it has no scheme", "write `redis://redis.example`"]),
        ("/d/s.sock", ["it has no scheme", "write `unix:///path"]),
        ("", NO_SCHEME),
        (":6379", NO_SCHEME),
        ("[::1]:1", NO_SCHEME),
        ("redis:h:1", NO_SCHEME),
        ("s3cretpw", NO_SCHEME),
        ("u:s3cretpw", NO_SCHEME),
        (&"s3cret.".repeat(20), NO_SCHEME),
        ("s3cretpw@h:1", NO_SCHEME),
        ("default:s3cretpw@h:1", NO_SCHEME),
        ("h:1,password=s3cretpw,ssl=false", NO_SCHEME),
        ("redis://h:1,password=s3cretpw", ["it is not a valid URL", FORM]),
        ("redis-cli -u redis://:s3cretpw@h:1", ["other text before `redis://`", "the URL alone"]),
        ("REDIS_URL=redis://:s3cretpw@h:1", ["other text before `redis://`", "the URL alone"]),
        ("redis:/h:1", ["missing hostname", FORM]),
        ("redis://0.0.0.0/", ["cannot connect to a wildcard address", FORM]),
        ("redis://u:s3cretpw@h:port", ["its host or its port is not valid", FORM]),
        ("redis://::1:23001", ["IPv6 address needs brackets", "`redis://[::1]:6379`"]),
        ("redis://h:1/db3", ["invalid database number", FORM]),
        ("redis://h:1/s3cretpw", ["invalid database number", FORM]),
        ("redis://h:1/-1", ["invalid database number", FORM]),
        ("redis://h:1?db=3", EITHER_DATABASE),
        ("redis://h:1/?db=3", EITHER_DATABASE),
        ("redis://h:1/?database=3", EITHER_DATABASE),
        ("redis://h:1?dbindex=3", EITHER_DATABASE),
        ("redis://h:1?select=3", EITHER_DATABASE),
        ("redis://h:1/1?db=3", ["`redis://host/1` if programs", "`redis://host/3` if they obey"]),
        ("redis://h:1?DB=s3cretpw", ["the option `DB`", "`redis://host/N` if they obey"]),
        #[cfg(unix)]
        (
            "unix:///s?database=3",
            ["`unix:///path?db=0` if programs", "`unix:///path?db=3` if they obey"],
        ),
        ("redis://h:1?keyPrefix=app:", ["`keyPrefix` does not set", "remove it to keep the keys"]),
        ("redis://h:1?ssl=s3cretpw", ["`ssl` is neither true nor false", "`rediss://` for TLS"]),
        ("rediss://h:1?ssl=false", ["`ssl` contradicts", "`rediss://` for TLS"]),
        ("redis://h:1?ssl=false&tls=true", ["`tls` contradicts", "`rediss://` for TLS"]),
        ("unix:///s?tls=true", ["`tls` contradicts", "`rediss://` for TLS"]),
        ("redis://h:1?protocol=4", ["invalid protocol version", "?protocol=resp3"]),
        ("redis://h:1?protocol=s3cretpw", ["invalid protocol version", "?protocol=resp3"]),
        ("redis://u:s3c%ffretpw@h:1", ["password is not valid UTF-8", "`%25`"]),
        ("redis://u:s3c#retpw@h:1", RAW),
        ("redis://u:s3c/retpw@h:1", RAW),
        ("redis://u:s3c?retpw@h:1", RAW),
        ("redis://u:57#retpw@h:1", RAW),
        ("redis://u:57?retpw@h:1", RAW),
        ("redis://u:57?s3c=retpw@h:1", RAW),
        ("redis://u:57/retpw@h:1", RAW),
        ("redis://u:a@s3c#retpw@h:1", RAW),
        ("redis://h:1,h:2", SEVERAL),
        ("redis://h,i", SEVERAL),
        ("redis://h:1,redis://h:2", SEVERAL),
        ("redis://h:1/0,redis://h:2/0", SEVERAL),
        ("redis://h:1/,redis://h:2/", SEVERAL),
        ("redis://h:1?a=b,redis://h:2", SEVERAL),
        ("redis://h:1,redis://:s3cretpw@h:2", SEVERAL),
        ("redis://h:1;redis://h:2", SEVERAL),
        ("redis://h:1 redis://:s3cretpw@h:2", SEVERAL),
    ] {
        let text = read(url).expect_err(url);
        assert!(text.starts_with("cannot use the server's address: "), "{url}: {text}");
        assert!(text.contains(cause) && text.contains(remedy), "{url}: {text}");
    }
}

#[test]
fn prefix_in_a_url_must_be_that_of_the_client() {
    let url = "redis://h:1?keyPrefix=app:";
    assert_eq!(read_with(url, "app:"), Ok((place("redis://h:1"), None)));
    assert!(read_with(url, "other:").unwrap_err().contains("only `prefix` (`--prefix`) sets one"));
}

#[test]
fn list_is_split_only_before_a_url() {
    for (list, urls) in [
        (" \n", &[][..]),
        ("redis://a  REDIS://b\nunix:///c d\n", &["redis://a", "REDIS://b", "unix:///c d"]),
        ("\"redis://a redis://b\"", &["redis://a", "redis://b"]),
        ("'redis://a' 'redis://b'", &["'redis://a'", "'redis://b'"]),
        ("redis://:p w@a redis://b", &["redis://:p w@a", "redis://b"]),
        ("redis-cli -u redis://a", &["redis-cli -u redis://a"]),
    ] {
        assert_eq!(split_urls(list), urls, "{list:?}");
    }
}
