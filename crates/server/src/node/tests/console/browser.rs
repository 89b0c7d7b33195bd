//! A minimal browser: cookies, redirects, links and forms, without scripts.

use super::log;
use crate::node::tests::web::exchange;
use flotilla_broker::monitor::MAX_AGE;
use flotilla_tls::ClientTls;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::net::TcpStream;

const REDIRECTS_MAX: usize = 4;

#[derive(Clone)]
pub(super) struct Browser {
    pub address: String,
    pub cookies: BTreeMap<String, String>,
    pub tls: Option<Arc<ClientTls>>,
    headers: BTreeMap<&'static str, String>,
}

impl Browser {
    pub fn new(port: u16) -> Self {
        let address = format!("127.0.0.1:{port}");
        let headers = [
            ("Host", address.as_str()),
            ("Sec-Fetch-Site", "same-origin"),
            ("Content-Type", "application/x-www-form-urlencoded"),
            ("Connection", "close"),
        ];
        let headers = headers.map(|(name, value)| (name, value.to_owned())).into();
        Self { address, cookies: BTreeMap::new(), tls: None, headers }
    }

    /// A copy that sends this header, or omits it if `value` is empty.
    pub fn with(&self, name: &'static str, value: &str) -> Self {
        let mut copy = self.clone();
        copy.headers.insert(name, value.to_owned());
        copy
    }

    /// Follows redirects, and reloads after a timeout.
    pub async fn get(&mut self, url: &str) -> Page {
        let page = self.load(url).await;
        self.follow(page).await
    }

    /// Reloads after a timeout. An action's outcome is displayed only once, so it is appended to the reloaded page.
    async fn load(&mut self, url: &str) -> Page {
        let mut page = self.send("GET", url, &[]).await;
        let outcome = page.outcome();
        while page.has_timed_out() {
            pause_after(&page).await;
            page = self.send("GET", url, &[]).await;
            page.body.push_str(&outcome);
        }
        page
    }

    /// Follows redirects. Submits again after a timeout if the audit log shows that the action has not run.
    async fn post_form(&mut self, url: &str, fields: &[(&str, &str)]) -> Page {
        let mut page = self.post(url, fields).await;
        while page.has_timed_out() && self.tls.is_none() && !page.audit.contains("console action") {
            pause_after(&page).await;
            page = self.post(url, fields).await;
        }
        self.follow(page).await
    }

    /// See [`reload_until`].
    pub async fn until(&mut self, url: &str, condition: impl Fn(&Page) -> bool) -> Page {
        reload_until(async || self.get(url).await, condition).await
    }

    /// Reloads until the page has all parts.
    pub async fn until_shown(&mut self, url: &str, parts: &[&str]) -> Page {
        println!("waiting for {parts:?} in {url}");
        self.until(url, |page| parts.iter().all(|part| page.shows(part))).await
    }

    pub async fn post(&mut self, url: &str, fields: &[(&str, &str)]) -> Page {
        self.send("POST", url, fields).await
    }

    /// Submits the form in the page's main content with its hidden fields and `fields`, and follows redirects.
    pub async fn submit(&mut self, page: &Page, fields: &[(&str, &str)]) -> Page {
        let (action, hidden) = page.form();
        let hidden = hidden.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        let fields: Vec<_> = hidden.chain(fields.iter().copied()).collect();
        self.post_form(&action, &fields).await
    }

    /// Like [`Browser::submit`], but also submits the visible fields, with line breaks as CRLF like a real browser.
    pub async fn edit(&mut self, page: &Page, changes: &[(&str, &str)]) -> Page {
        let mut values = page.fields();
        for (name, value) in changes {
            assert!(
                values.insert((*name).to_owned(), (*value).to_owned()).is_some(),
                "no field {name}: {}",
                page.text()
            );
        }
        for value in values.values_mut() {
            *value = value.replace("\r\n", "\n").replace(['\r', '\n'], "\r\n");
        }
        let fields: Vec<_> = values.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
        self.post_form(&page.form().0, &fields).await
    }

    pub async fn follow(&mut self, mut page: Page) -> Page {
        for _ in 0..REDIRECTS_MAX {
            let Some(location) = page.header("location").map(str::to_owned) else { return page };
            page = self.load(&location).await;
        }
        panic!("too many redirects at {}", page.url);
    }

    pub async fn send(&mut self, method: &str, url: &str, fields: &[(&str, &str)]) -> Page {
        let (request, position) = (self.request(method, url, &encode(fields)), log::position());
        let (response, client) = match &self.tls {
            Some(tls) => {
                (exchange(tls.web_connector(&self.address).connect().await.unwrap(), &request).await, None)
            }
            None => {
                let stream = TcpStream::connect(&self.address).await.unwrap();
                let client = format!("client={}", stream.local_addr().unwrap());
                (exchange(stream, &request).await, Some(client))
            }
        };
        let (head, body) = response.split_once("\r\n\r\n").unwrap();
        for cookie in head.lines().filter_map(|line| line.strip_prefix("set-cookie: ")) {
            let (name, value) = cookie.split(';').next().unwrap().split_once('=').unwrap();
            self.cookies.insert(name.to_owned(), value.to_owned());
        }
        self.cookies.retain(|_, value| !value.is_empty());
        let is_own =
            |line: &&str| line.contains("::audit") && client.as_ref().is_some_and(|own| line.ends_with(own));
        let audit = log::since(position).lines().filter(is_own).collect();
        let status = head[9..12].parse().unwrap();
        Page { url: url.to_owned(), status, head: head.to_owned(), body: body.to_owned(), audit }
    }

    fn request(&self, method: &str, url: &str, body: &str) -> String {
        let mut head = format!("{method} {url} HTTP/1.1\r\nContent-Length: {}\r\n", body.len());
        for (name, value) in self.headers.iter().filter(|(_, value)| !value.is_empty()) {
            head += &format!("{name}: {value}\r\n");
        }
        let cookies: Vec<_> = self.cookies.iter().map(|(name, value)| format!("{name}={value}")).collect();
        format!("{head}Cookie: {}\r\n\r\n{body}", cookies.join("; "))
    }
}

/// Loads a page until it meets the condition, for example until cached data has expired.
pub(super) async fn reload_until(
    mut load: impl AsyncFnMut() -> Page,
    condition: impl Fn(&Page) -> bool,
) -> Page {
    loop {
        let page = load().await;
        if condition(&page) {
            return page;
        }
        pause_after(&page).await;
    }
}

/// Prints the page, which explains the failure if the test runner ends a test that never stops waiting.
async fn pause_after(page: &Page) {
    println!("reloading {} after status {}: {}", page.url, page.status, page.text());
    tokio::time::sleep(MAX_AGE).await;
}

pub(super) struct Page {
    pub url: String,
    pub status: u16,
    pub head: String,
    pub body: String,
    /// What the request added to the audit log. Empty with TLS.
    pub audit: String,
}

impl Page {
    /// Asserts the status and a part of the text.
    #[track_caller]
    pub fn expect(&self, status: u16, part: &str) {
        let text = self.text();
        assert_eq!(self.status, status, "{}: {text}", self.url);
        assert!(text.contains(part), "{} lacks {part:?}: {text}", self.url);
    }

    pub fn shows(&self, part: &str) -> bool {
        self.status == 200 && self.text().contains(part)
    }

    /// Node 1 serves the console, so no test stops it.
    fn has_timed_out(&self) -> bool {
        self.attributes("data-timeout").iter().any(|source| source == "request" || source == "node-1")
    }

    /// The element with the outcome of an action, or an empty string.
    fn outcome(&self) -> String {
        let start = self.body.find("<div data-outcome").unwrap_or(self.body.len());
        let mut element = String::new();
        for part in self.body[start..].split_inclusive("</div>") {
            element.push_str(part);
            if element.matches("<div").count() == element.matches("</div>").count() {
                break;
            }
        }
        element
    }

    pub fn header(&self, name: &str) -> Option<&str> {
        self.head.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
    }

    /// The text, with one space in place of tags and whitespace.
    pub fn text(&self) -> String {
        text(&self.body)
    }

    pub fn links(&self) -> Vec<String> {
        [self.attributes("href"), self.attributes("src")].concat()
    }

    /// The effects that a dry run lists.
    pub fn effects(&self) -> Vec<String> {
        let items = self.body.split("<li data-effect").skip(1);
        items.map(|item| text(item.split_once("</li>").unwrap().0)).collect()
    }

    /// The values of all attributes with this name.
    pub fn attributes(&self, name: &str) -> Vec<String> {
        self.body.split('<').filter_map(|tag| attribute(tag, name)).collect()
    }

    /// The values of all named inputs, text areas and selections.
    pub fn fields(&self) -> BTreeMap<String, String> {
        let (mut fields, mut select) = (BTreeMap::new(), None);
        for (tag, text) in self.body.split('<').filter_map(|part| part.split_once('>')) {
            let (name, value) = (attribute(tag, "name"), attribute(tag, "value"));
            match tag.split(' ').next() {
                Some("input") => fields.extend(name.zip(value)),
                Some("textarea") => fields.extend(name.zip(text.strip_prefix('\n').map(unescape))),
                Some("select") => select = name,
                Some("option") if tag.ends_with(" selected") => fields.extend(select.clone().zip(value)),
                _ => {}
            }
        }
        fields
    }

    /// The target and the hidden fields of the first `POST` form in the main content.
    pub fn form(&self) -> (String, Vec<(String, String)>) {
        let tags = self.body.split('<').skip_while(|tag| !tag.starts_with("main"));
        let mut tags = tags.skip_while(|tag| !tag.contains("method=\"post\""));
        let form = tags.next().unwrap_or_else(|| panic!("{} has no form: {}", self.url, self.text()));
        let hidden =
            tags.take_while(|tag| !tag.starts_with("/form")).filter(|tag| tag.contains("type=\"hidden\""));
        let fields = hidden.filter_map(|tag| attribute(tag, "name").zip(attribute(tag, "value")));
        (attribute(form, "action").unwrap(), fields.collect())
    }
}

/// Encodes a query or a form.
pub(super) fn encode(fields: &[(&str, &str)]) -> String {
    let pairs =
        fields.iter().map(|(name, value)| format!("{name}={}", utf8_percent_encode(value, NON_ALPHANUMERIC)));
    pairs.collect::<Vec<_>>().join("&")
}

fn text(html: &str) -> String {
    let runs = html.split('<').map(|part| part.split_once('>').map_or(part, |(_, text)| text));
    unescape(&runs.flat_map(str::split_whitespace).collect::<Vec<_>>().join(" "))
}

fn attribute(tag: &str, name: &str) -> Option<String> {
    Some(unescape(tag.split_once(&format!(" {name}=\""))?.1.split_once('"')?.0))
}

fn unescape(html: &str) -> String {
    html.replace("&lt;", "<").replace("&gt;", ">").replace("&quot;", "\"").replace("&amp;", "&")
}
