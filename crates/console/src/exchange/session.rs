//! Signing in and out. A session only stores the token, which is validated again for each request.

use super::Exchange;
use crate::action::IssuedToken;
use crate::error::Error;
use crate::state::SESSION_LIFETIME;
use crate::transport::Transport;
use crate::url::{SIGN_IN, Url};
use crate::wire::{self, HttpResponse};
use crate::{audit, pages};
use flotilla_broker::{Context, ShownToken};
use flotilla_types::{Permission, Reason, Resource};
use http::{Method, StatusCode};

impl<'a, T: Transport> Exchange<'a, T> {
    pub(super) fn session_id(&self) -> Option<&'a str> {
        self.cookies.get(&self.console.session_cookie).filter(|_| self.console.settings.accepts_tokens)
    }

    /// A session that has ended is an error even if the request is allowed without one, so that the user does not continue
    /// as another principal without noticing.
    pub(super) async fn authenticate(&mut self) -> Result<Context, Error> {
        let ended =
            || Error::new(Reason::Unauthenticated, "the session has expired, or the node has restarted");
        let now = self.console.clock.monotonic();
        let session = self.session_id().map(|id| self.console.sessions.get(id, now).ok_or_else(ended));
        let token = session.transpose()?.map(|session| session.value);
        let context = self.transport.authenticate(token.as_deref()).await?;
        self.user = Some(context.principal.clone());
        self.may_describe_cluster =
            self.console.broker.may(&context, Permission::Describe, &Resource::CLUSTER);
        Ok(context)
    }

    pub(super) fn require_sign_in(&self, error: &Error) -> HttpResponse {
        if self.head.method == Method::POST {
            let error = error.clone().with_remedy("Nothing was changed. Sign in and submit the form again.");
            return self.sign_in_form(&self.url, Some(&error));
        }
        let sign_in = Url::new(SIGN_IN).with("next", &self.url);
        if matches!(self.header("sec-fetch-site"), Some("same-origin" | "none")) {
            return wire::redirect(&sign_in);
        }
        // After a link from another site, browsers omit the cookie even across redirects. They include it in a navigation
        // that a page of this origin starts.
        wire::html(StatusCode::UNAUTHORIZED, pages::forward(&sign_in))
    }

    pub(super) async fn show_sign_in(&mut self, next: Url) -> Result<HttpResponse, Error> {
        let has_session = self.session_id().is_some();
        let error = match self.authenticate().await {
            Ok(_) if has_session || !self.console.settings.accepts_tokens => {
                return Ok(wire::redirect(&next));
            }
            Err(error) if error.status != StatusCode::UNAUTHORIZED => return Err(error),
            result => result.err().filter(|_| has_session),
        };
        if has_session {
            self.end_session();
            // Determines whether the user can continue without a token.
            self.user = self.transport.authenticate(None).await.ok().map(|context| context.principal);
        }
        Ok(self.sign_in_form(&next, error.as_ref()))
    }

    pub(super) async fn sign_in(&mut self, pasted: &str, next: Url) -> HttpResponse {
        if !self.console.settings.accepts_tokens {
            return wire::redirect(&next);
        }
        let token = normalize(pasted);
        match self.transport.authenticate(Some(&token)).await {
            Ok(context) => {
                self.start_session(&context, &token);
                wire::redirect(&next)
            }
            Err(denied) => {
                let error = Error::from(denied);
                audit::failed_sign_in(&error, &self.transport.client());
                self.sign_in_form(&next, Some(&error))
            }
        }
    }

    pub(super) fn sign_out(&mut self) -> HttpResponse {
        self.end_session();
        wire::redirect(&Url::new(SIGN_IN))
    }

    fn sign_in_form(&self, next: &Url, error: Option<&Error>) -> HttpResponse {
        let status = error.map_or(StatusCode::OK, |error| error.status);
        wire::html(status, pages::sign_in(next, error, self.user.is_some()).standalone())
    }

    /// Continues with the new token if the session's token was rotated. Without an overlap, the session would otherwise
    /// end before the new token is displayed.
    pub(super) fn follow_rotation(&mut self, context: &Context, issued: &IssuedToken) {
        if issued.replaces.is_some_and(|old| context.token == Some(ShownToken::Own(old))) {
            self.start_session(context, issued.token.reveal());
        }
    }

    fn start_session(&mut self, context: &Context, token: &str) {
        self.end_session();
        audit::session("sign_in", &context.principal, &context.client);
        let id = self.console.sessions.insert(
            context.principal.clone(),
            token.into(),
            self.console.clock.monotonic(),
        );
        self.cookies.set(&self.console.session_cookie, &id, SESSION_LIFETIME);
    }

    fn end_session(&mut self) {
        if let Some(id) = self.cookies.take(&self.console.session_cookie)
            && let Some(session) = self.console.sessions.remove(id, self.console.clock.monotonic())
        {
            audit::session("sign_out", &session.owner, &self.transport.client());
        }
    }
}

/// Removes what copying adds to a token: whitespace, line wrapping, a byte order mark and the header's scheme.
fn normalize(pasted: &str) -> String {
    let words = pasted.split(|c: char| c.is_whitespace() || matches!(c, '\u{feff}' | '\u{200b}'));
    words.skip_while(|word| word.is_empty() || word.eq_ignore_ascii_case("bearer")).collect()
}
