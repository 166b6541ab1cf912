//! The response headers that are replayed by default.

use http::{HeaderMap, HeaderName, header::CONNECTION};

/// The headers that carry a login, or that describe one exchange and not its result.
const NOT_REPLAYED: [&str; 18] = [
    "authentication-info",
    "authorization",
    "connection",
    "content-length",
    "date",
    "keep-alive",
    "ratelimit",
    "request-id",
    "server-timing",
    "set-cookie",
    "set-cookie2",
    "traceparent",
    "traceresponse",
    "tracestate",
    "transfer-encoding",
    "upgrade",
    "x-correlation-id",
    "x-request-id",
];

/// The beginnings of the names of further such headers.
const FAMILIES: [&str; 4] = ["access-control-", "proxy-", "ratelimit-", "x-ratelimit-"];

/// Returns whether the header `name` of a response with `headers` is replayed by default.
pub(super) fn is_replayed(name: &HeaderName, headers: &HeaderMap) -> bool {
    let name = name.as_str();
    let lists = headers.get_all(CONNECTION).into_iter().filter_map(|list| list.to_str().ok());
    let mut of_connection = lists.flat_map(|list| list.split(','));
    !NOT_REPLAYED.contains(&name)
        && !FAMILIES.iter().any(|start| name.starts_with(start))
        && !of_connection.any(|listed| listed.trim().eq_ignore_ascii_case(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_headers_are_replayed_but_logins_and_those_of_one_exchange() {
        let headers = HeaderMap::from_iter([(CONNECTION, "close, X-Hop".parse().unwrap())]);
        let is_replayed = |name| is_replayed(&HeaderName::from_static(name), &headers);
        for name in ["x-message-id", "retry-after", "date-created", "connection-id", "trailer"] {
            assert!(is_replayed(name), "{name}");
        }
        for name in ["set-cookie", "date", "content-length", "x-ratelimit-remaining", "x-hop"] {
            assert!(!is_replayed(name), "{name}");
        }
    }
}
