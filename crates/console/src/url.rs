//! URLs within the console.
//!
//! Paths are constants, and names are query parameters. Browsers remove the path segments `.` and `..` even if they are
//! percent-encoded, and proxies decode slashes, so a path cannot contain every valid name.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use std::fmt::{self, Display};

/// The path of the first page, and the prefix of all other paths.
pub const HOME: &str = "/console/";
pub(crate) const SIGN_IN: &str = "/console/sign-in";
pub(crate) const SIGN_OUT: &str = "/console/sign-out";

const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');

/// A path of the console and a query. It cannot refer to another site.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Url {
    path: &'static str,
    query: Vec<(String, String)>,
}

impl Url {
    /// A URL without a query.
    pub const fn new(path: &'static str) -> Self {
        Self { path, query: Vec::new() }
    }

    /// Sets a parameter, replacing its previous value.
    pub fn with(self, name: &str, value: impl Display) -> Self {
        let mut url = self.without(name);
        url.query.push((name.to_owned(), value.to_string()));
        url
    }

    /// Removes a parameter.
    pub fn without(mut self, name: &str) -> Self {
        self.query.retain(|(other, _)| other != name);
        self
    }
}

impl Display for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.path)?;
        for (index, (name, value)) in self.query.iter().enumerate() {
            let separator = if index == 0 { '?' } else { '&' };
            write!(f, "{separator}{}={}", encode(name), encode(value))?;
        }
        Ok(())
    }
}

impl maud::Render for Url {
    fn render_to(&self, buffer: &mut String) {
        self.to_string().render_to(buffer);
    }
}

pub(crate) fn encode(text: &str) -> impl Display {
    utf8_percent_encode(text, RESERVED)
}
