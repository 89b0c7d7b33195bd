//! The URL of a collector.

use crate::config::{Protocol, Signal};
use http::Uri;
use std::fmt;

/// A parsed collector URL. It is displayed without credentials, path and query, any of which may be secret.
#[derive(Clone)]
pub(crate) struct Endpoint {
    pub is_tls: bool,
    /// The host, and the port if the URL has one.
    pub authority: String,
    has_credentials: bool,
    /// `None` if it is empty or `/`.
    path: Option<String>,
    query: Option<String>,
}

impl Endpoint {
    pub fn parse(text: &str) -> Result<Self, String> {
        let invalid = |why: &str| {
            let shown = if text.contains(['@', '?']) { "the URL".to_owned() } else { format!("{text:?}") };
            format!("{shown} {why}, expected http://host:4317 or https://host:4317")
        };
        let uri: Uri = text.parse().map_err(|_| invalid("is malformed"))?;
        let is_tls = match uri.scheme_str() {
            Some("http") => false,
            Some("https") => true,
            Some(_) => return Err(invalid("has an unsupported scheme")),
            None => return Err(invalid("has no scheme")),
        };
        let authority = uri.authority().ok_or_else(|| invalid("has no host"))?.as_str();
        Ok(Self {
            is_tls,
            authority: authority.rsplit_once('@').map_or(authority, |(_, host)| host).to_owned(),
            has_credentials: authority.contains('@'),
            path: (!uri.path().trim_matches('/').is_empty()).then(|| uri.path().to_owned()),
            query: uri.query().map(str::to_owned),
        })
    }

    /// `host:port`, with the scheme's default port if the URL has none.
    pub fn address(&self) -> String {
        if self.authority.contains(':') && !self.authority.ends_with(']') {
            return self.authority.clone();
        }
        format!("{}:{}", self.authority, if self.is_tls { 443 } else { 80 })
    }

    /// The path and query of an OTLP/HTTP request.
    pub fn target(&self, signal: Signal) -> String {
        let path = self.path.clone().unwrap_or_else(|| format!("/v1/{}", signal.name()));
        self.query.as_ref().map_or(path.clone(), |query| format!("{path}?{query}"))
    }

    /// Likely mistakes. They are not errors, because existing configurations with such URLs must keep working.
    pub fn warnings(&self, protocol: Protocol) -> Vec<&'static str> {
        let (address, is_grpc) = (self.address(), protocol == Protocol::Grpc);
        [
            (flotilla_types::endpoint::check(&address).is_err(), "expected a host and a port from 1 to 65535"),
            (
                is_grpc && address.ends_with(":4318"),
                "4318 is the port for OTLP/HTTP; use the protocol http/protobuf, or the gRPC port, usually 4317",
            ),
            (
                !is_grpc && address.ends_with(":4317"),
                "4317 is the port for gRPC; use the protocol grpc, or the port for OTLP/HTTP, usually 4318",
            ),
            (
                is_grpc && (self.path.is_some() || self.query.is_some()),
                "the path of the URL is ignored; paths such as /v1/traces require the protocol http/protobuf",
            ),
            (self.has_credentials, "the credentials in the URL are ignored; set an authorization header"),
        ]
        .into_iter()
        .filter_map(|(applies, warning)| applies.then_some(warning))
        .collect()
    }
}

impl fmt::Debug for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}", if self.is_tls { "https" } else { "http" }, self.authority)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_gives_an_address_and_warnings() {
        for (url, address, warning) in [
            ("http://a:4317/", "a:4317", ""),
            ("https://a", "a:443", ""),
            ("http://[::1]", "[::1]:80", ""),
            ("HTTPS://[::1]:4317", "[::1]:4317", ""),
            ("http://a:4318", "a:4318", "port for OTLP/HTTP"),
            ("http://a:4317/v1/metrics", "a:4317", "path of the URL is ignored"),
            ("http://user:secret@a:4317", "a:4317", "credentials"),
            ("http://a:0", "a:0", "1 to 65535"),
        ] {
            let endpoint = Endpoint::parse(url).unwrap();
            let warnings = endpoint.warnings(Protocol::Grpc).concat();
            assert_eq!((endpoint.address().as_str(), warnings.is_empty()), (address, warning.is_empty()));
            assert!(warnings.contains(warning), "{url}: {warnings}");
        }
        for (url, target, warnings) in [
            ("http://a:4318", "/v1/traces", 0),
            ("http://a:4318/?key=1", "/v1/traces?key=1", 0),
            ("https://a/api/otlp/traces", "/api/otlp/traces", 0),
            ("http://a:4317", "/v1/traces", 1),
        ] {
            let endpoint = Endpoint::parse(url).unwrap();
            assert_eq!(endpoint.target(Signal::Traces), target);
            assert_eq!(endpoint.warnings(Protocol::HttpProtobuf).len(), warnings, "{url}");
        }
        for url in ["", "localhost:4317", "grpc://a:4317", "http://", "http://a b", "user:secret@a:4317"] {
            let message = Endpoint::parse(url).unwrap_err();
            assert!(message.contains("http://host:4317") && !message.contains("secret"), "{message}");
        }
    }
}
