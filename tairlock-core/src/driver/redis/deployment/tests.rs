//! Tests of addresses of deployments, and of variables. They only parse; every password contains `s3c` or `retpw`.

use std::time::Duration;

use super::*;

/// Returns the servers as `user:password@host:port/database` with the warning, or else the error.
fn describe(open: impl FnOnce(&mut UrlOptions) -> Result<Deployment, ConfigError>) -> String {
    let checked = |shown: String| {
        assert!(!shown.contains("s3c") && !shown.contains("retpw"), "{shown}");
        shown
    };
    let one = |client: &Client| {
        let info = client.get_connection_info();
        let (login, address) = (info.redis_settings(), checked(info.addr().to_string()));
        let [user, password] = [login.username(), login.password()].map(Option::unwrap_or_default);
        let tls = match info.addr() {
            redis::ConnectionAddr::TcpTls { insecure: true, .. } => "+insecure",
            redis::ConnectionAddr::TcpTls { .. } => "+tls",
            _ => "",
        };
        format!(" {user}:{password}@{address}/{}{tls}", login.db()).replace(" :@", " ")
    };
    let all = |clients: &[Client]| clients.iter().map(one).collect::<String>();
    let mut options = UrlOptions::default();
    let servers = match open(&mut options) {
        Ok(Deployment::Server(server)) => format!("server{}", one(&server)),
        Ok(Deployment::Cluster(nodes)) => format!("cluster{}", all(&nodes)),
        Ok(Deployment::Quorum(members)) => format!("quorum{}", all(&members)),
        Ok(Deployment::Sentinel(primary, rest)) => {
            format!("primary{} of{}", one(&primary), all(&rest))
        }
        Err(error) => return checked(format!("error: {error}")),
    };
    let warning = options.check(b"").unwrap().map(|ignored| format!(", ignoring {ignored}"));
    servers + &checked(warning.unwrap_or_default())
}

fn address(url: &str) -> String {
    describe(|options| Deployment::open(url, options))
}

fn environment(variables: &[(&str, &str)]) -> Result<Environment, ConfigError> {
    Environment::read(|name| {
        let found = variables.iter().find(|(given, _)| name == format!("TAIRLOCK_{given}"));
        found.map(|(_, value)| value.into())
    })
}

fn target(variables: &[(&str, &str)]) -> String {
    describe(|options| environment(variables)?.target.open(options))
}

#[test]
fn address_names_a_whole_deployment() {
    for (url, servers) in [
        ("redis-cluster://a", "cluster a:6379/0"),
        ("\u{feff}\"Valkey-Cluster://a:1, b:2,/0\"\r\n", "cluster a:1/0 b:2/0"),
        ("redis-cluster://u:s3c,@x@a:1?node=b:2&node=a:1", "cluster u:s3c,@x@a:1/0 u:s3c,@x@b:2/0"),
        ("redis-cluster://a:1?timeout=5s", "cluster a:1/0, ignoring the option `timeout`"),
        ("redis-sentinel://a,b:2/3#Main_1", "primary Main_1:0/3 of a:26379/0 b:2/0"),
        ("redis-sentinel://s3c@a:6379?sentinelMasterId=m", "primary :s3c@m:0/0 of a:6379/0"),
        (
            "redis-sentinel://u:s3c@a/1?sentinelServiceName=m&node=b:2&sentinelUsername=v@w&sentinelPassword=retpw%26",
            "primary u:s3c@m:0/1 of v@w:retpw&@a:26379/0 v@w:retpw&@b:2/0",
        ),
        #[cfg(feature = "rustls")]
        ("rediss-cluster://a:1?node=b:2", "cluster a:1/0+tls b:2/0+tls"),
        #[cfg(feature = "rustls")]
        ("redis-sentinel://a:1?ssl=true#m", "primary m:0/0+tls of a:1/0+tls"),
        #[cfg(feature = "rustls")]
        (
            "rediss-sentinel://a:1?sentinelServiceName=m#insecure",
            "primary m:0/0+insecure of a:1/0+insecure",
        ),
        ("redis://a:1?node=b:2", "server a:1/0, ignoring the option `node`"),
    ] {
        assert_eq!(address(url), servers, "{url}");
        assert_eq!(target(&[("URL", url)]), servers, "{url}");
    }
    let ipv6 = address("redis-sentinel://[::1],[::2]:7#m").replace(['[', ']'], "");
    assert_eq!(ipv6, "primary m:0/0 of ::1:26379/0 ::2:7/0");
}

#[test]
fn single_word_is_the_user_if_the_password_has_another_source() {
    let servers = describe(|options| {
        options.expect_password();
        Deployment::open("redis-cluster://billing@a:1", options)
    });
    assert_eq!(servers, "cluster billing:@a:1/0");
}

#[test]
fn invalid_deployment_names_its_cause() {
    for (url, cause) in [
        ("redis-cluster://", "a host or a port"),
        ("redis-cluster://a:1,b:x", "a host or a port"),
        ("redis-cluster://a?node=b/3", "a host or a port"),
        ("redis-cluster://a/3", "database 0"),
        ("redis-cluster://a,redis://:s3c@b", "write the scheme once"),
        ("redis-sentinel://a/m/0", "does not name the primary"),
        ("redis-sentinel://a?sentinelServiceName=m#n", "ambiguous"),
        ("redis-sentinel://a#m?sentinelPassword=s3c", "ambiguous"),
        ("redis-sentinel://a?database=3#m", "does not select the database"),
    ] {
        let text = address(url);
        assert!(text.starts_with("error: ") && text.contains(cause), "{url}: {text}");
    }
}

/// `describe` asserts that no error, warning, host or primary's name has a part of the password.
#[test]
fn raw_marks_in_a_password_reveal_none_of_it() {
    let marks = ["", "/", "?", "#", "&", "@", ",", ";", ":", "=", "%", " ", "[", "\n"];
    for (first, second) in marks.iter().flat_map(|first| marks.map(|second| (first, second))) {
        let password = format!("s3c{first}retpw{second}1");
        for url in [
            format!("redis://u:{password}@a"),
            format!("redis-cluster://{password}@a,b"),
            format!("redis-sentinel://u:{password}@a,b#m"),
            format!("redis-sentinel://a?sentinelPassword={password}#m"),
            format!("redis-sentinel://a?sentinelPassword={password}&sentinelServiceName=m"),
            format!("redis-sentinel://a?sentinelServiceName=m&sentinelPassword={password}"),
        ] {
            assert_eq!(address(&url), target(&[("URL", &url)]));
        }
    }
}

#[test]
fn request_for_tls_is_refused_without_it() {
    let is_refused = |url: String| {
        let error = Deployment::open(&url, &mut UrlOptions::default()).err();
        error.is_some_and(|it| it.to_string().contains("not be encrypted; begin it with `rediss`"))
    };
    assert!(!is_refused("unix:///redis.sock?sslmode=require".to_owned()));
    assert!(is_refused("redis-sentinel://:s3c@a?sslmode=require#main".to_owned()));
    for start in ["redis://:s3c@a", "redis-cluster://:s3c@a"] {
        for end in [
            "?sslmode=require",
            "?ssl",
            "?enableTLS=1",
            "?secure=true",
            "?scheme=tls",
            "?ssl_cert_reqs=none",
            "?verifyPeer=FULL",
            "#insecure",
        ] {
            assert!(is_refused(format!("{start}{end}")), "{start}{end}");
            assert!(
                !is_refused(format!("{start}{end}").replace("redis", "rediss")),
                "{start}{end}"
            );
        }
        for end in
            ["", "?sslmode=disable", "?sslmode=prefer", "?name=tls", "?ssl=false", "?timeout=5"]
        {
            assert!(!is_refused(format!("{start}{end}")), "{start}{end}");
        }
    }
}

#[test]
fn variables_choose_the_deployment() {
    let (one, two) = (("URL", "redis://a:1"), ("URL", "redis://a:1 redis://b:2"));
    for (variables, expected) in [
        (&[one, ("CA", ""), ("QUORUM", "False\r")][..], "server a:1/0"),
        (&[two, ("QUORUM", "1"), ("CLUSTER", "0")], "quorum a:1/0 b:2/0"),
        (&[two, ("CLUSTER", "true")], "cluster a:1/0 b:2/0"),
        (&[("URL", "redis-cluster://a:1"), ("CLUSTER", "1")], "cluster a:1/0"),
        (&[two, ("SENTINEL", "m")], "primary m:0/0 of a:1/0 b:2/0"),
        (&[("URL", "")], "pass --keep-env to it, and elsewhere set TAIRLOCK_URL"),
        (&[two], "add TAIRLOCK_CLUSTER, TAIRLOCK_SENTINEL or TAIRLOCK_QUORUM"),
        (&[("URL", "redis://a redis-cluster://:s3c@b")], "several URLs"),
        (&[two, ("QUORUM", "1"), ("CLUSTER", "1")], "exclude each other"),
        (&[("URL", "redis-cluster://a"), ("QUORUM", "1")], "names a whole deployment"),
        (&[("URL", "redis-sentinel://a#m"), ("CLUSTER", "1")], "remove TAIRLOCK_CLUSTER"),
        #[cfg(feature = "rustls")]
        (&[one, ("CA", "Cargo.toml")], "TAIRLOCK_CA Cargo.toml is not PEM"),
        #[cfg(feature = "rustls")]
        (
            &[one, ("CERT", "Cargo.toml"), ("CERT_KEY", "src/lib.rs")],
            "TAIRLOCK_CERT Cargo.toml is not PEM",
        ),
        (&[one, ("CERT", "file")], "only one of TAIRLOCK_CERT and TAIRLOCK_CERT_KEY"),
        (&[one, ("TIMEOUT", "5 s3c")], "TAIRLOCK_TIMEOUT is not a time"),
        (&[one, ("TTL", "long")], "TAIRLOCK_TTL is not a time"),
        (&[one, ("TTL", "9s")], "TAIRLOCK_TTL is out of range; choose 10s to 1h"),
        (&[one, ("TTL", "130000")], "TAIRLOCK_TTL is out of range"),
        (
            &[one, ("PASSWORD_FILE", "s3c/retpw")],
            "the file of TAIRLOCK_PASSWORD_FILE cannot be read",
        ),
        (&[one, ("PASSWORD_FILE", "./missing")], "TAIRLOCK_PASSWORD_FILE ./missing cannot be read"),
    ] {
        let text = target(variables);
        assert!(text.contains(expected), "{variables:?}: {text}");
    }
    let flags = TargetSettings { naming: Naming::Flags, ..environment(&[]).unwrap().target };
    let text = describe(|options| flags.open(options));
    assert!(
        text.ends_with("--keep-env to it, and elsewhere pass --url, or set TAIRLOCK_URL"),
        "{text}"
    );
    for (typed, seconds) in
        [("130", Some(130)), ("\"130s\"\r", Some(130)), ("1h", Some(3_600)), ("''", None)]
    {
        assert_eq!(environment(&[("TTL", typed)]).unwrap().ttl, seconds.map(Duration::from_secs));
    }
    let read = environment(&[("TIMEOUT", "1.5"), ("PREFIX", "a:")]).unwrap();
    assert_eq!(
        (read.timeout, read.prefix.as_deref()),
        (Some(Duration::from_millis(1500)), Some("a:"))
    );
}

#[test]
fn variable_sets_either_form_of_confirmation() {
    use crate::Confirm;

    let confirm = |value| environment(&[("CONFIRM", value)]).map(|it| it.confirm);
    assert_eq!(confirm(""), Ok(None));
    assert_eq!(confirm("2"), Ok(Some(Confirm::replicas(2))));
    assert_eq!(confirm("\"connected-of:2\"\r"), Ok(Some(Confirm::connected_of(2))));
    assert_eq!(confirm("Connected_Of: 2"), Ok(Some(Confirm::connected_of(2))));
    assert_eq!(confirm("none"), Ok(Some(Confirm::none())));
    assert_eq!(confirm("degrading:1"), Ok(Some(Confirm::degrading(1))));
    let after_a_minute = Confirm::degrading_after(1, Duration::from_secs(60));
    for value in ["degrading:1:60s", "degrading:1:60", "Degrading_After: 1, 1min"] {
        assert_eq!(confirm(value), Ok(Some(after_a_minute)));
    }
    for value in ["degrading", "degrading:0", "degrading:60s", "degrading:1:0", "degrading:1:2h"] {
        assert!(format!("{:?}", confirm(value)).contains("grace period 1s to 1h"), "{value}");
    }
    for value in ["0", "-1", "true", "connected-of:0", "connected-of", " "] {
        let text = confirm(value).unwrap_err().to_string();
        assert!(text.contains("TAIRLOCK_CONFIRM is") && text.contains("`none`"), "{text}");
    }
}

#[test]
fn empty_switch_is_no_choice() {
    let switch = |value| {
        let read = environment(&[("CONFIRM_WRITES", value), ("ACCEPT_EVICTION", value)]).unwrap();
        assert_eq!(read.accept_eviction, read.confirm_writes, "{value}");
        read.confirm_writes
    };
    assert_eq!(["", "''"].map(switch), [None; 2]);
    assert_eq!(["1", "True", "\"yes\"\r"].map(switch), [Some(true); 3]);
    assert_eq!(["0", "false", "'OFF'"].map(switch), [Some(false); 3]);
}

#[test]
fn switch_that_is_neither_on_nor_off_is_an_error() {
    for name in ["ACCEPT_EVICTION", "CONFIRM_WRITES", "CLUSTER", "QUORUM"] {
        for value in ["never", "flase", "2", "disabled"] {
            let text = environment(&[(name, value)]).unwrap_err().to_string();
            let expected = format!("TAIRLOCK_{name} is neither on nor off; write 1 or 0");
            assert!(text.contains(&expected), "{text}");
        }
    }
}

#[test]
fn variable_sets_each_command_set() {
    use crate::CommandSet::{Detect, Redis, Scripts, Tair, Valkey};

    let set = |value| environment(&[("COMMAND_SET", value)]).map(|it| it.command_set);
    assert_eq!(set(""), Ok(None));
    assert_eq!(
        ["detect", "Scripts", "\"redis\"\r", " valkey", "TAIR"].map(set),
        [Detect, Scripts, Redis, Valkey, Tair].map(|it| Ok(Some(it)))
    );
    let text = set("s3c").unwrap_err().to_string();
    assert!(text.contains("TAIRLOCK_COMMAND_SET is") && text.contains("`scripts`"), "{text}");
    assert!(!text.contains("s3c"), "{text}");
}

#[test]
fn quotes_are_ignored_around_a_time_and_named_around_a_path() {
    let read = environment(&[("TIMEOUT", "'2s'")]).unwrap();
    assert_eq!(read.timeout, Some(Duration::from_secs(2)));
    let text = target(&[("URL", "redis://a"), ("PASSWORD_FILE", "\"/run/s3c\"")]);
    assert!(text.ends_with("pass its path, without quotes around it"), "{text}");
}

#[test]
fn content_and_tilde_in_place_of_a_path_are_named() {
    for (value, remedy) in [
        ("-----BEGIN KEY-----\ns3c\n-----END KEY-----\n", "and not its content"),
        ("~/s3c", "only a shell expands `~`"),
    ] {
        let text = target(&[("URL", "redis://a"), ("PASSWORD_FILE", value)]);
        assert!(text.contains(remedy) && !text.contains("s3c"), "{text}");
    }
}

#[test]
fn padded_prefix_is_refused() {
    for value in ["shop#1:", "my shop:", "it's:"] {
        assert_eq!(environment(&[("PREFIX", value)]).unwrap().prefix.as_deref(), Some(value));
    }
    for (value, flaw) in [
        ("\"shop:\"", "quotes around"),
        ("''", "quotes around"),
        ("shop:\r", "a carriage return around"),
        ("shop: ", "white space around"),
        ("shop: # ours", "a comment behind"),
        ("shop:\t#ours", "a comment behind"),
    ] {
        let error = environment(&[("PREFIX", value)]).unwrap_err().to_string();
        assert!(error.contains(&format!("TAIRLOCK_PREFIX has {flaw} its value")), "{error}");
        assert!(error.ends_with("to `prefix` (`--prefix`)"), "{error}");
    }
}
