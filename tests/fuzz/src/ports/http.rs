//! The HTTP lines of a script. A request has the bootstrap token, a console session and a console form's headers, unless
//! it replaces them.
//!
//! | Line | Effect |
//! | --- | --- |
//! | `METHOD TARGET [BODY] [^ NAME: VALUE]...` | Sends a request to the web port, and confirms the console's dry run |
//! | `refused METHOD ...` | The same for a change that a single node refuses |
//! | `operations METHOD ...` | Sends a request to the operations port |
//! | `capture NAME TEXT` | Sets `$NAME` to the word after `TEXT` in the last response |

use super::socket;
use super::variables::Variables;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use std::io::{Read, Write};
use std::net::SocketAddr;
use std::sync::LazyLock;

/// The method and the path template of each route of both ports.
pub(super) static ROUTES: LazyLock<Vec<String>> = LazyLock::new(|| {
    let mut routes = flotilla_server::web_routes();
    routes.extend(["GET /healthz", "GET /readyz", "GET /metrics"].map(str::to_owned));
    routes
});

pub(super) struct Client {
    web: SocketAddr,
    operations: SocketAddr,
    /// The last one, with its head. Empty if the node closed the connection instead.
    response: String,
    has_session: bool,
}

impl Client {
    pub fn new(web: SocketAddr, operations: SocketAddr) -> Self {
        Self { web, operations, response: String::new(), has_session: false }
    }

    /// Returns the route of a request that had the expected status.
    pub fn run(&mut self, line: &str, variables: &mut Variables) -> Option<String> {
        let (address, line, expected) = match line.split_once(' ')? {
            ("capture", rest) => {
                let (name, text) =
                    rest.split_once(' ').filter(|(name, _)| !matches!(*name, "TOKEN" | "URL"))?;
                let after = self.response.split_once(text)?.1.trim_start();
                variables.set(name, after.split(['"', ';', '&', '<', ',', '}', ' ', '\r']).next()?);
                return None;
            }
            ("operations", rest) => (self.operations, rest, 200..400),
            ("refused", rest) => (self.web, rest, 200..500),
            _ => (self.web, line, 200..400),
        };
        let mut request = Request::parse(line)?;
        if request.target.starts_with("/console") && !std::mem::replace(&mut self.has_session, true) {
            self.run("POST /console/sign-in token=$TOKEN", variables).expect("the bootstrap token signs in");
            self.run("capture SESSION set-cookie:", variables);
        }
        self.response = request.send(address, variables);
        if request.is_form() && status(&self.response) == 200 {
            request.add_hidden_fields(&self.response);
            self.response = request.send(address, variables);
        }
        let route = ROUTES.iter().find(|route| request.matches(route))?;
        let needs_session =
            request.method == "GET" && self.response.contains("\r\nlocation: /console/sign-in");
        (expected.contains(&status(&self.response)) && !needs_session).then(|| route.clone())
    }

    pub fn assert_serves(&self, variables: &Variables) {
        get(self.web, "/config", variables);
    }

    pub fn metrics(&self, variables: &Variables) -> String {
        get(self.operations, "/metrics", variables)
    }
}

struct Request<'a> {
    method: &'a str,
    target: &'a str,
    body: String,
    /// A header with an empty value is omitted.
    headers: Vec<(&'a str, &'a str)>,
}

impl<'a> Request<'a> {
    fn parse(line: &'a str) -> Option<Self> {
        let mut parts = line.split(" ^ ");
        let (method, rest) = parts.next()?.split_once(' ')?;
        let (target, body) = rest.split_once(' ').unwrap_or((rest, ""));
        let headers = parts.filter_map(|header| header.split_once(':')).collect();
        let is_method = method.bytes().all(|byte| byte.is_ascii_uppercase());
        is_method.then(|| Self { method, target, body: body.to_owned(), headers })
    }

    fn is_form(&self) -> bool {
        self.method == "POST" && self.target.starts_with("/console")
    }

    fn matches(&self, route: &str) -> bool {
        let own = format!("{} {}", self.method, self.target.split('?').next().unwrap_or_default());
        own.split('/').count() == route.split('/').count()
            && own.split('/').zip(route.split('/')).all(|(own, other)| own == other || other.starts_with('{'))
    }

    fn add_hidden_fields(&mut self, page: &str) {
        for input in page.split("type=\"hidden\" name=\"").skip(1) {
            let mut quoted = input.split('"');
            let (Some(name), Some(value)) = (quoted.next(), quoted.nth(1)) else { continue };
            let mut given = self.target.split(['?', '&']).chain(self.body.split('&'));
            if !given.any(|pair| pair.split('=').next() == Some(name)) {
                self.body += &format!("&{name}={}", utf8_percent_encode(value, NON_ALPHANUMERIC));
            }
        }
    }

    fn send(&self, address: SocketAddr, variables: &Variables) -> String {
        let body = variables.expand(&self.body).replace("<CRLF>", "\r\n");
        let length = body.len().to_string();
        let mut headers = vec![
            ("host", "localhost"),
            ("authorization", "Bearer $TOKEN"),
            ("cookie", "$SESSION"),
            ("sec-fetch-site", "same-origin"),
            (
                "content-type",
                if self.is_form() { "application/x-www-form-urlencoded" } else { "application/json" },
            ),
            ("content-length", length.as_str()),
        ];
        headers.retain(|(name, _)| self.headers.iter().all(|(given, _)| given != name));
        let mut head = format!("{} {} HTTP/1.1\r\nconnection: close\r\n", self.method, self.target);
        for (name, value) in headers.iter().chain(&self.headers).filter(|(_, value)| !value.is_empty()) {
            head += &format!("{name}:{value}\r\n");
        }
        let (mut stream, mut response) = (socket::connect(address), Vec::new());
        // The node may respond and close the connection before it has read the whole request.
        stream.write_all(format!("{}\r\n{body}", variables.expand(&head)).as_bytes()).ok();
        let closed = stream.read_to_end(&mut response);
        assert!(!socket::is_timeout(&closed), "no response to {head}{}", self.body);
        let response = String::from_utf8_lossy(&response).into_owned();
        tracing::debug!(status = status(&response));
        tracing::trace!(?response);
        assert_ne!(status(&response), 500, "internal error for {head}{}\n{response}", self.body);
        let is_page = response.contains("\r\ncontent-type: text/html");
        assert!(
            !is_page || !response.contains("<injected>"),
            "unescaped text in the response to {head}{}",
            self.body
        );
        response
    }
}

fn get(address: SocketAddr, target: &str, variables: &Variables) -> String {
    let request = Request { method: "GET", target, body: String::new(), headers: Vec::new() };
    let response = request.send(address, variables);
    assert_eq!(status(&response), 200, "the node does not serve {target} any more: {response}");
    response
}

/// Zero without a response.
fn status(response: &str) -> u16 {
    let last = response.trim_start_matches("HTTP/1.1 100 Continue\r\n\r\n");
    last.split(' ').nth(1).and_then(|status| status.parse().ok()).unwrap_or(0)
}
