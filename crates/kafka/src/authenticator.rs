//! The interface through which the server validates a client's credentials.

use flotilla_broker::access::{Bearer, Denied};
use flotilla_broker::{Context, PasswordLogin};
use futures::future::BoxFuture;
use std::time::Duration;

/// Identifies the client of one connection.
pub trait Authenticator: Send + Sync {
    /// The context of the requests that precede authentication.
    fn initial_context(&self) -> Context;

    /// The time in which the client must complete SASL. `None` if it is accepted without a token.
    fn login_timeout(&self) -> Option<Duration>;

    /// Returns the context of the following requests. `api` names the request in the log.
    fn authenticate<'a>(&'a self, bearer: Bearer<'a>, api: &'a str)
    -> BoxFuture<'a, Result<Context, Denied>>;

    /// Whether the listener offers the SASL mechanism with this name.
    fn offers(&self, _mechanism: &str) -> bool {
        true
    }

    /// Whether clients have identities. Otherwise, all are anonymous.
    fn is_enabled(&self) -> bool {
        true
    }

    /// Like [`Authenticator::authenticate`], for the result of the broker's check of a password.
    fn accept_password(&self, login: Result<PasswordLogin, Denied>) -> Result<Context, Denied> {
        login.map(|(principal, token)| Context { principal, token: Some(token), ..self.initial_context() })
    }
}

/// A fixed identity, for in-process clients. Tokens are ignored.
impl Authenticator for Context {
    fn initial_context(&self) -> Context {
        self.clone()
    }

    fn login_timeout(&self) -> Option<Duration> {
        None
    }

    fn authenticate<'a>(&'a self, _: Bearer<'a>, _: &'a str) -> BoxFuture<'a, Result<Context, Denied>> {
        Box::pin(std::future::ready(Ok(self.clone())))
    }
}
