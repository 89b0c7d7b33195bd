//! `host:port`: the address at which a client reaches a node.

use std::net::{IpAddr, Ipv6Addr};

/// The default endpoint of a node.
pub const DEFAULT: &str = "127.0.0.1:7401";
/// The port of [`DEFAULT`].
const DEFAULT_PORT: u16 = 7401;
/// The response header with which a node reports its id, so that a client can detect a misdirected address.
pub const NODE_HEADER: &str = "flotilla-node-id";

/// What is typed before an address that is to be reached with TLS.
const TLS: &str = "https://";

/// Returns the `host:port` in `text`, and whether an `https://` prefix requests TLS.
pub fn parse(text: &str) -> Result<(&str, bool), String> {
    let (address, tls) = match text.strip_prefix(TLS) {
        Some(address) => (address.strip_suffix('/').unwrap_or(address), true),
        None => (text, false),
    };
    check(address).map(|()| (address, tls))
}

/// Whether `host:port` is a loopback address.
pub fn is_loopback(address: &str) -> bool {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    let host = host.trim_start_matches('[').trim_end_matches(']');
    host.eq_ignore_ascii_case("localhost")
        || host.parse::<IpAddr>().is_ok_and(|ip| ip.to_canonical().is_loopback())
}

/// Checks that `text` is `host:port`. The error suggests a correction.
pub fn check(text: &str) -> Result<(), String> {
    let expected = |meant: &str| Err(format!("endpoint {text:?} is not host:port, expected {meant}"));
    if let Some((_, rest)) = text.split_once("://") {
        let meant = rest.split('/').next().unwrap_or_default();
        return expected(if check(meant).is_ok() { meant } else { DEFAULT });
    }
    if text.parse::<Ipv6Addr>().is_ok() && !text.starts_with('[') {
        // The last group may be meant as the port.
        let (host, port) = text.rsplit_once(':').unwrap_or((text, ""));
        return match port.parse::<u16>() {
            Ok(port) if port > 999 && host.parse::<Ipv6Addr>().is_ok() => {
                expected(&format!("[{host}]:{port}"))
            }
            _ => expected(&format!("[{text}]:{DEFAULT_PORT}")),
        };
    }
    let unusual = |c: char| c.is_whitespace() || c.is_control() || "/\\,;'\"@?#".contains(c);
    if text.is_empty() || text.contains(unusual) {
        return expected(DEFAULT);
    }
    let (host, port) = match text.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
        Some((host, "")) => (host, None),
        Some((host, rest)) => (host, rest.strip_prefix(':')),
        None => text.split_once(':').map_or((text, None), |(host, port)| (host, Some(port))),
    };
    let shown = if text.starts_with('[') { format!("[{host}]") } else { host.to_owned() };
    match port.map(str::parse::<u16>) {
        Some(Ok(1..)) if !host.is_empty() => Ok(()),
        _ if host.is_empty() => expected(DEFAULT),
        None => expected(&format!("{shown}:{DEFAULT_PORT}")),
        Some(_) => expected(&format!("{shown} with a port from 1 to 65535")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn https_asks_for_tls() {
        assert_eq!(parse("node-1:7401"), Ok(("node-1:7401", false)));
        assert_eq!(parse("https://node-1:7401/"), Ok(("node-1:7401", true)));
        assert!(parse("https://node-1").unwrap_err().ends_with("expected node-1:7401"));
        assert!(parse("http://node-1:7401").unwrap_err().ends_with("expected node-1:7401"));
    }

    #[test]
    fn addresses_of_this_machine_are_known() {
        for near in ["127.0.0.1:7401", "127.1.2.3:1", "localhost:7401", "[::1]:7401", "[::ffff:127.0.0.1]:1"]
        {
            assert!(is_loopback(near), "{near}");
        }
        for far in ["10.0.0.1:7401", "node-1:7401", "[fe80::1]:7401", "0.0.0.0:7401"] {
            assert!(!is_loopback(far), "{far}");
        }
    }

    #[test]
    fn what_is_meant_is_said() {
        for fine in ["127.0.0.1:7401", "localhost:1", "node-1.example:65535", "[::1]:7401", "node_1:7401"] {
            assert_eq!(check(fine), Ok(()), "{fine}");
        }
        for (text, meant) in [
            ("::1:7401", "[::1]:7401"),
            ("::1", "[::1]:7401"),
            ("fe80::1:2", "[fe80::1:2]:7401"),
            ("[::1]", "[::1]:7401"),
            ("http://127.0.0.1:7401", "127.0.0.1:7401"),
            ("grpc://node-1:7401/", "node-1:7401"),
            ("http://", "127.0.0.1:7401"),
            ("localhost", "localhost:7401"),
            ("localhost:", "localhost with a port from 1 to 65535"),
            ("localhost:74010", "localhost with a port from 1 to 65535"),
            ("localhost:0", "localhost with a port from 1 to 65535"),
            (":7401", "127.0.0.1:7401"),
            ("", "127.0.0.1:7401"),
            ("a:1 b:2", "127.0.0.1:7401"),
            ("a:1;b:2", "127.0.0.1:7401"),
        ] {
            let why = check(text).unwrap_err();
            assert!(why.ends_with(&format!("expected {meant}")), "{text}: {why}");
        }
    }
}
