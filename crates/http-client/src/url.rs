//! Where a document is.

use hyper::Uri;
use std::fmt;

const WRONG_PORT: &str = "has no valid port (1 to 65535)";

/// `http://host:port/path` or `https://host:port/path`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Url {
    is_tls: bool,
    address: String,
    /// Host and port as they were written, for the header `host`. A server of many hosts may know itself without a port.
    host: String,
    /// Path and query; empty for `/`.
    target: String,
}

impl Url {
    /// An error says what is wrong with `text`, which it does not repeat.
    pub fn parse(text: &str) -> Result<Self, &'static str> {
        let uri = text.parse::<Uri>().map_err(|_| "is not a valid URL")?;
        let is_tls = match uri.scheme_str() {
            Some("http") => false,
            Some("https") => true,
            _ => return Err("does not begin with http:// or https://"),
        };
        let authority =
            uri.authority().filter(|authority| !authority.host().is_empty()).ok_or("has no host")?;
        if authority.as_str().contains('@') {
            return Err("contains a user name, which is not supported");
        }
        let port = match &authority.as_str()[authority.host().len()..] {
            "" if is_tls => 443,
            "" => 80,
            port => {
                port.trim_start_matches(':').parse().ok().filter(|port: &u16| *port > 0).ok_or(WRONG_PORT)?
            }
        };
        let target = uri.path_and_query().map(ToString::to_string).unwrap_or_default();
        let target = if target == "/" { "" } else { &target };
        let (address, host) = (format!("{}:{port}", authority.host()), authority.to_string());
        Ok(Self { is_tls, address, host, target: target.to_owned() })
    }

    /// Resolves an absolute or relative reference against this URL, as in RFC 3986, section 5.2.
    pub fn join(&self, reference: &str) -> Result<Self, &'static str> {
        let scheme = if self.is_tls { "https" } else { "http" };
        let reference = reference.split('#').next().unwrap_or_default();
        let (path, query) = reference.split_at(reference.find('?').unwrap_or(reference.len()));
        if path.starts_with("//") {
            return Self::parse(&format!("{scheme}:{reference}"));
        }
        if path.split('/').next().is_some_and(|first| first.contains(':')) {
            return Self::parse(reference);
        }
        let base = self.target.split('?').next().unwrap_or_default();
        let merged = match path {
            "" if query.is_empty() => return Ok(self.clone()),
            "" => base.to_owned(),
            _ if path.starts_with('/') => path.to_owned(),
            _ => format!("{}/{path}", base.rsplit_once('/').map_or("", |(directory, _)| directory)),
        };
        let mut segments = Vec::new();
        for segment in merged.split('/').skip(1) {
            match segment {
                "." => {}
                ".." => _ = segments.pop(),
                _ => segments.push(segment),
            }
        }
        if matches!(merged.rsplit('/').next(), Some("." | "..")) {
            segments.push("");
        }
        Self::parse(&format!("{scheme}://{}/{}{query}", self.host, segments.join("/")))
    }

    /// Whether both URLs have the same scheme, host and port.
    pub fn is_same_origin(&self, other: &Self) -> bool {
        self.is_tls == other.is_tls && self.address.eq_ignore_ascii_case(&other.address)
    }

    /// Whether it begins with `https://`.
    pub fn is_tls(&self) -> bool {
        self.is_tls
    }

    /// `host:port`.
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Whether it has a query, so that nothing can be below it.
    pub fn has_query(&self) -> bool {
        self.target.contains('?')
    }

    /// The URL without a slash at its end, for paths below it.
    #[must_use]
    pub fn as_base(mut self) -> Self {
        self.target.truncate(self.target.trim_end_matches('/').len());
        self
    }

    pub(crate) fn host(&self) -> &str {
        &self.host
    }

    /// The path and query of a request for what is `below` the URL.
    pub(crate) fn target(&self, below: &str) -> String {
        let target = format!("{}{below}", self.target);
        if target.is_empty() { "/".to_owned() } else { target }
    }
}

impl fmt::Display for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = if self.is_tls { "https" } else { "http" };
        write!(f, "{scheme}://{}{}", self.address, self.target)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn references_are_resolved() {
        let base = Url::parse("https://a/b/c?q=/x").unwrap();
        for (reference, expected, is_same_origin) in [
            ("keys", "https://a:443/b/keys", true),
            ("../../keys/./1#top", "https://a:443/keys/1", true),
            (".", "https://a:443/b/", true),
            ("/keys?from=http://d", "https://a:443/keys?from=http://d", true),
            ("?p=1", "https://a:443/b/c?p=1", true),
            ("https://A:443/keys", "https://A:443/keys", true),
            ("//d/keys", "https://d:443/keys", false),
            ("https://a:8443", "https://a:8443", false),
            ("http://a:443", "http://a:443", false),
        ] {
            let url = base.join(reference).unwrap();
            assert_eq!((url.to_string().as_str(), url.is_same_origin(&base)), (expected, is_same_origin));
        }
    }

    #[test]
    fn urls_have_a_scheme_a_host_and_a_port() {
        for (text, shown) in [
            ("http://127.0.0.1:16686", "http://127.0.0.1:16686"),
            ("https://login.example/jwks?p=x", "https://login.example:443/jwks?p=x"),
            ("http://login.example/", "http://login.example:80"),
            ("http://login.example?p=x", "http://login.example:80/?p=x"),
            ("https://[::1]:8443/keys/", "https://[::1]:8443/keys/"),
        ] {
            assert_eq!(Url::parse(text).unwrap().to_string(), shown);
        }
        let base = Url::parse("http://a/base/").unwrap().as_base();
        assert_eq!((base.to_string().as_str(), base.host()), ("http://a:80/base", "a"));
        assert_eq!(base.target("/api?x=1"), "/base/api?x=1");
        assert_eq!(Url::parse("http://a").unwrap().target(""), "/");
        for (text, why) in [
            ("login.example:443", "does not begin with http:// or https://"),
            ("file:///etc/keys", "is not a valid URL"),
            ("ftp://login.example", "does not begin with http:// or https://"),
            ("https://me:secret@login.example", "contains a user name, which is not supported"),
            ("https://login.example:0", WRONG_PORT),
            ("https://login.example:84430", WRONG_PORT),
            ("http://a b", "is not a valid URL"),
        ] {
            assert_eq!(Url::parse(text), Err(why), "{text}");
        }
    }
}
