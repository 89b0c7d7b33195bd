//! One request and its response: routing, the checks that precede every handler, and the layout around its result.
//!
//! Browsers send a cookie to every port of a host, so the cookie has a random id and the token stays in the node's memory.
//! Each request validates the token again, so revocation and quotas need no code here, and sessions need no replication. The
//! cost is that a load balancer must keep a browser on one node. The cookie is `SameSite=Strict`, so a link from another site
//! gets a small page that navigates to the sign-in page, this time with the cookie.
//!
//! Forms have no CSRF token. A `POST` requires `Sec-Fetch-Site: same-origin`, or without that header an `Origin` that matches
//! `Host`, which also protects the sign-in form.

mod session;

use crate::action::{Notice, Submission};
use crate::cookies::Cookies;
use crate::error::Error;
use crate::params::Params;
use crate::request::Request;
use crate::response::Response;
use crate::route::Endpoint;
use crate::state::{Console, NOTICE_LIFETIME};
use crate::transport::Transport;
use crate::ui::{Frame, Page};
use crate::url::{HOME, SIGN_IN, Url};
use crate::wire::{self, HttpResponse};
use crate::{action, pages, sections};
use flotilla_broker::Context;
use flotilla_types::{Failure, Principal, Reason, duration};
use http::request::Parts;
use http::{Method, StatusCode, header};
use maud::Render as _;
use std::sync::Arc;

/// Fits a record of 1 MiB in which every byte takes six, as a line feed does (`%0D%0A`).
const FORM_MAX_BYTES: usize = 8 << 20;
/// The limit before authentication.
const PUBLIC_FORM_MAX_BYTES: usize = 64 << 10;
const FORM_TYPE: &str = "application/x-www-form-urlencoded";

impl Console {
    /// Serves a request. If it fails, the response has the [`Error`] as an extension.
    pub async fn respond(&self, head: &Parts, transport: impl Transport) -> HttpResponse {
        let cookies = Cookies::new(&head.headers, transport.is_tls());
        let mut exchange = Exchange {
            console: self,
            head,
            transport,
            cookies,
            url: Url::new(HOME),
            user: None,
            may_describe_cluster: false,
        };
        let mut response = exchange.dispatch().await.unwrap_or_else(|error| exchange.fail(error));
        exchange.cookies.write(response.headers_mut());
        response
    }
}

struct Exchange<'a, T> {
    console: &'a Console,
    head: &'a Parts,
    transport: T,
    cookies: Cookies<'a>,
    /// The requested URL, once it is parsed.
    url: Url,
    /// `None` until the request is authenticated.
    user: Option<Principal>,
    may_describe_cluster: bool,
}

impl<T: Transport> Exchange<'_, T> {
    async fn dispatch(&mut self) -> Result<HttpResponse, Error> {
        let (endpoint, query) = match self.route() {
            Ok(found) => found,
            Err(error) => {
                // For the navigation on the error page.
                self.authenticate().await.ok();
                return Err(error);
            }
        };
        if self.head.method == Method::POST && !self.transport.is_same_origin() {
            return Err(Error::new(Reason::PermissionDenied, "the form was not submitted from this console")
                .with_remedy(
                    "Submit it from the console's own page. A proxy must preserve the Host header.",
                ));
        }
        match endpoint {
            Endpoint::View(handler) => {
                let request = self.admit(query).await?;
                if self.head.uri.path() == crate::records::export::PATH {
                    self.transport.reserve(crate::records::export::FILE_MAX_BYTES)?;
                }
                let response = within_deadline(self.console, self.head, handler(&request))
                    .await
                    .map_err(Error::for_read)?;
                Ok(self.encode(response))
            }
            Endpoint::Action(handler) => {
                let mut request = self.admit(query).await?;
                action::require_writable(&request)?;
                request.params = self.read_form(request.params, FORM_MAX_BYTES).await?;
                let submission = within_deadline(self.console, self.head, handler(&request)).await?;
                Ok(self.conclude(submission, request.context))
            }
            Endpoint::Asset(asset) => Ok(wire::asset(asset, &self.url)),
            Endpoint::SignInForm => self.show_sign_in(return_url(&query)).await,
            Endpoint::SignIn => {
                let form = self.read_form(Params::default(), PUBLIC_FORM_MAX_BYTES).await?;
                Ok(self.sign_in(form.text("token").unwrap_or_default(), return_url(&form)).await)
            }
            Endpoint::SignOut => Ok(self.sign_out()),
        }
    }

    fn route(&mut self) -> Result<(Endpoint, Params), Error> {
        let route = sections::find(&self.head.method, self.head.uri.path())?;
        let query = Params::default().decode(self.head.uri.query().unwrap_or_default().as_bytes())?;
        self.url = query.to_url(route.path);
        Ok((route.endpoint, query))
    }

    async fn admit(&mut self, params: Params) -> Result<Request, Error> {
        let context = self.authenticate().await?;
        Ok(Request {
            broker: Arc::clone(&self.console.broker),
            context,
            clock: Arc::clone(&self.console.clock),
            accepts_tokens: self.console.settings.accepts_tokens,
            hash_token: self.console.settings.hash_token,
            params,
            url: self.url.clone(),
            is_read_only: self.is_read_only(),
            jaeger_url: self.console.settings.jaeger_url.clone(),
        })
    }

    async fn read_form(&mut self, query: Params, max_bytes: usize) -> Result<Params, Error> {
        let media_type =
            self.header("content-type").and_then(|value| value.split(';').next()).unwrap_or_default();
        if !media_type.trim().eq_ignore_ascii_case(FORM_TYPE) {
            return Err(Error::invalid(format!("the content type is {media_type:?}, expected {FORM_TYPE}"))
                .with_status(StatusCode::UNSUPPORTED_MEDIA_TYPE));
        }
        query.decode(&self.transport.read_body(max_bytes).await?)
    }

    fn encode(&mut self, response: Response) -> HttpResponse {
        match response {
            Response::Page(page) => self.document(StatusCode::OK, *page),
            Response::Redirect(url) => wire::redirect(&url),
            Response::Download { name, bytes } => wire::download(&name, bytes),
        }
    }

    fn conclude(&mut self, submission: Submission, context: Context) -> HttpResponse {
        match submission {
            Submission::Completed(notice) => {
                if let Some(issued) = &notice.issued {
                    self.follow_rotation(&context, issued);
                }
                let next = notice.outcome.next.clone();
                let id =
                    self.console.notices.insert(context.principal, notice, self.console.clock.monotonic());
                self.cookies.set(&self.console.notice_cookie, &id, NOTICE_LIFETIME);
                self.encode(Response::Redirect(next))
            }
            Submission::NeedsReview(page) => self.encode(page.into()),
            Submission::Failed(page, error) => with_error(self.document(error.status, page), error),
        }
    }

    fn fail(&mut self, error: Error) -> HttpResponse {
        let response = match error.status {
            status if self.is_refresh() => wire::html(status, error.render()),
            StatusCode::UNAUTHORIZED => self.require_sign_in(&error),
            StatusCode::METHOD_NOT_ALLOWED => {
                let allowed = sections::methods(self.head.uri.path()).join(", ");
                wire::with(self.document(error.status, pages::error(&error)), header::ALLOW, &allowed)
            }
            _ => self.document(error.status, pages::error(&error)),
        };
        with_error(response, error)
    }

    fn document(&mut self, status: StatusCode, page: Page) -> HttpResponse {
        let Some(user) = self.user.clone() else { return wire::html(status, page.standalone()) };
        let Console { broker, settings, .. } = self.console;
        let name = (user != Principal::Anonymous).then(|| user.to_string());
        let has_session = self.session_id().is_some();
        let frame = Frame {
            cluster: &broker.cluster().to_string(),
            node: &format!("node {}", broker.node()),
            version: env!("CARGO_PKG_VERSION"),
            user: name.as_deref(),
            sign_in: (settings.accepts_tokens && !has_session)
                .then(|| Url::new(SIGN_IN).with("next", &self.url)),
            can_sign_out: has_session,
            is_read_only: self.is_read_only(),
            navigation: &sections::navigation(self.may_describe_cluster),
            notice: self.take_notice().map(|notice| notice.render()).unwrap_or_default(),
        };
        let section = sections::entry_of(self.head.uri.path()).unwrap_or_default();
        wire::html(status, page.section(section).framed(&frame))
    }

    fn take_notice(&mut self) -> Option<Notice> {
        let user = self.user.as_ref().filter(|_| !self.is_refresh())?;
        let id = self.cookies.take(&self.console.notice_cookie)?;
        let entry = self.console.notices.remove(id, self.console.clock.monotonic())?;
        (entry.owner == *user).then_some(entry.value)
    }

    fn is_read_only(&self) -> bool {
        self.user == Some(Principal::Anonymous) && !self.console.settings.allows_anonymous_actions
    }

    /// Whether the script made the request.
    fn is_refresh(&self) -> bool {
        self.header("flotilla-refresh").is_some()
    }

    fn header(&self, name: &str) -> Option<&str> {
        self.head.headers.get(name)?.to_str().ok()
    }
}

async fn within_deadline<T>(
    console: &Console,
    head: &Parts,
    work: impl Future<Output = Result<T, Error>>,
) -> Result<T, Error> {
    let limit = console.settings.deadline;
    tokio::time::timeout(limit, work).await.unwrap_or_else(|_| {
        let message =
            format!("the request did not complete within {} (limits.deadline)", duration::format(limit));
        let mut failure = Failure::new(Reason::RequestTimedOut, message);
        failure.outcome_unknown = !head.method.is_safe();
        Err(Error::of(failure))
    })
}

fn with_error(mut response: HttpResponse, error: Error) -> HttpResponse {
    response.extensions_mut().insert(error);
    response
}

/// The page in the parameter `next`. The URL is rebuilt from the route table, so it cannot lead to another site.
fn return_url(params: &Params) -> Url {
    let next = params.text("next").unwrap_or_default();
    let (path, query) = next.split_once('?').unwrap_or((next, ""));
    match (sections::find(&Method::GET, path), Params::default().decode(query.as_bytes())) {
        (Ok(route), Ok(query)) => query.to_url(route.path),
        _ => Url::new(HOME),
    }
}
