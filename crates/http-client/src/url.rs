//! The URLs that can be requested: HTTP or HTTPS, without credentials.

use std::cell::Cell;
use std::fmt;
use url::SyntaxViolation::{Backslash, C0SpaceIgnored, ExpectedDoubleSlash, TabOrNewlineIgnored};
use url::{ParseError, Position};

const WRONG_SCHEME: &str = "does not begin with http:// or https://";
const WRONG_PORT: &str = "has no valid port (1 to 65535)";

/// `http://host:port/path` or `https://host:port/path`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Url {
    url: url::Url,
    address: String,
}

impl Url {
    /// An error describes what is wrong with `text`, without repeating it.
    pub fn parse(text: &str) -> Result<Self, &'static str> {
        Self::resolve(None, text)
    }

    /// Resolves an absolute or relative reference against this URL.
    pub fn join(&self, reference: &str) -> Result<Self, &'static str> {
        Self::resolve(Some(&self.url), reference)
    }

    fn resolve(base: Option<&url::Url>, text: &str) -> Result<Self, &'static str> {
        // The parser corrects these mistakes, but settings are also used as they were written.
        let is_corrected = Cell::new(false);
        let on_violation = |violation| {
            if matches!(violation, Backslash | C0SpaceIgnored | ExpectedDoubleSlash | TabOrNewlineIgnored) {
                is_corrected.set(true);
            }
        };
        let options = url::Url::options().base_url(base).syntax_violation_callback(Some(&on_violation));
        let mut url = match options.parse(text) {
            Ok(url) if !is_corrected.get() => url,
            Err(ParseError::RelativeUrlWithoutBase) => return Err(WRONG_SCHEME),
            Err(ParseError::InvalidPort) => return Err(WRONG_PORT),
            _ => return Err("is not a valid URL"),
        };
        if !matches!(url.scheme(), "http" | "https") {
            return Err(WRONG_SCHEME);
        }
        if url.authority().contains('@') {
            return Err("contains a user name, which is not supported");
        }
        url.set_fragment(None);
        let port = url.port_or_known_default().filter(|port| *port > 0).ok_or(WRONG_PORT)?;
        Ok(Self { address: format!("{}:{port}", &url[Position::BeforeHost..Position::AfterHost]), url })
    }

    /// Whether both URLs have the same scheme, host and port.
    pub fn is_same_origin(&self, other: &Self) -> bool {
        self.url.origin() == other.url.origin()
    }

    /// Whether it begins with `https://`.
    pub fn is_tls(&self) -> bool {
        self.url.scheme() == "https"
    }

    /// `host:port`.
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Whether it has a query, so that no path can be appended.
    pub fn has_query(&self) -> bool {
        self.url.query().is_some()
    }

    /// The URL without a trailing slash, for appending paths.
    #[must_use]
    pub fn as_base(mut self) -> Self {
        let path = self.url.path().trim_end_matches('/').to_owned();
        self.url.set_path(&path);
        self
    }

    /// The value of the header `host`, which omits a default port.
    pub(crate) fn host(&self) -> &str {
        self.url.authority()
    }

    /// The path and query of a request for what is `below` the URL.
    pub(crate) fn target(&self, below: &str) -> String {
        match &self.url[Position::BeforePath..] {
            "/" if !below.is_empty() => below.to_owned(),
            target => format!("{target}{below}"),
        }
    }
}

impl fmt::Display for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let target = &self.url[Position::BeforePath..];
        write!(f, "{}://{}{}", self.url.scheme(), self.address, if target == "/" { "" } else { target })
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
            ("https://A:443/keys", "https://a:443/keys", true),
            ("//d/keys", "https://d:443/keys", false),
            ("https://a:8443", "https://a:8443", false),
            ("https://a.d/keys", "https://a.d:443/keys", false),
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
        let root = Url::parse("http://a:81").unwrap().as_base();
        assert_eq!((root.host(), &*root.target(""), &*root.target("/api")), ("a:81", "/", "/api"));
        for (text, why) in [
            ("login.example:443", WRONG_SCHEME),
            ("/keys", WRONG_SCHEME),
            ("file:///etc/keys", WRONG_SCHEME),
            ("ftp://login.example", WRONG_SCHEME),
            ("https://me:secret@login.example", "contains a user name, which is not supported"),
            ("https://login.example:0", WRONG_PORT),
            ("https://login.example:84430", WRONG_PORT),
            ("http://a b", "is not a valid URL"),
            ("http://a ", "is not a valid URL"),
            ("http:a", "is not a valid URL"),
            ("http:///keys", "is not a valid URL"),
            ("http://a\\@b", "is not a valid URL"),
        ] {
            assert_eq!(Url::parse(text), Err(why), "{text}");
        }
    }
}
