//! The cookies of a request, and the changes that its response makes to them.

use http::{HeaderMap, HeaderValue, header};
use std::time::Duration;

pub(crate) struct Cookies<'a> {
    request: &'a HeaderMap,
    is_secure: bool,
    changes: Vec<HeaderValue>,
}

impl<'a> Cookies<'a> {
    pub fn new(request: &'a HeaderMap, is_tls: bool) -> Self {
        // Only forms create cookies, and their origin reveals a proxy that terminates TLS.
        let is_https =
            request.get(header::ORIGIN).is_some_and(|origin| origin.as_bytes().starts_with(b"https:"));
        Self { request, is_secure: is_tls || is_https, changes: Vec::new() }
    }

    /// Other applications on the host add their cookies to the header, in any encoding.
    pub fn get(&self, name: &str) -> Option<&'a str> {
        let headers = self.request.get_all(header::COOKIE).into_iter();
        let mut pairs = headers.flat_map(|value| value.as_bytes().split(|byte| *byte == b';'));
        pairs.find_map(|pair| str::from_utf8(pair).ok()?.trim().strip_prefix(name)?.strip_prefix('='))
    }

    /// Sets a cookie that browsers omit when they follow a link from another site.
    pub fn set(&mut self, name: &str, value: &str, lifetime: Duration) {
        let (seconds, secure) = (lifetime.as_secs(), if self.is_secure { "; Secure" } else { "" });
        let cookie =
            format!("{name}={value}; Path=/console; Max-Age={seconds}; HttpOnly; SameSite=Strict{secure}");
        self.changes.push(cookie.try_into().expect("the console's cookies are ASCII"));
    }

    /// Deletes a cookie and returns its value.
    pub fn take(&mut self, name: &str) -> Option<&'a str> {
        let value = self.get(name)?;
        self.set(name, "", Duration::ZERO);
        Some(value)
    }

    pub fn write(self, response: &mut HeaderMap) {
        for cookie in self.changes {
            response.append(header::SET_COOKIE, cookie);
        }
    }
}
