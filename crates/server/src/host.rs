//! Checks the `Host` header, so that a web site cannot reach a port through a browser by DNS rebinding.

use http::uri::Authority;
use http::{HeaderMap, header};
use std::net::IpAddr;

/// Requires an IP address or one of `hosts`. A request without the header is not from a browser.
pub(crate) fn check(headers: &HeaderMap, hosts: &[String]) -> Result<(), String> {
    match headers.get(header::HOST).map(|value| value.to_str().unwrap_or_default()) {
        Some(host) if !is_known(host, hosts) => Err(format!(
            "host {host:.260} is not a known name of this node; add the name to listen.web_hosts"
        )),
        _ => Ok(()),
    }
}

/// An IP address cannot be rebound, and the port may be mapped, so neither is compared.
fn is_known(authority: &str, hosts: &[String]) -> bool {
    let Ok(authority) = authority.parse::<Authority>() else { return false };
    let host = authority.host().trim_end_matches('.');
    host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
        || hosts.iter().any(|known| known == "*" || known.trim_end_matches('.').eq_ignore_ascii_case(host))
}
