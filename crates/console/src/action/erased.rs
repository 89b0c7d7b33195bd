//! An [`Action`] without its type, so that the form and its submission are compiled once for all actions.

use super::{Action, IssuedToken, Outcome};
use crate::error::Error;
use crate::params::Params;
use crate::request::Request;
use crate::url::Url;
use flotilla_broker::Change;
use futures::future::BoxFuture;
use maud::Markup;

type Fields = Result<Option<Markup>, Error>;

/// The constants and associated functions of an action.
#[derive(Clone, Copy)]
pub(crate) struct Definition {
    pub(super) path: &'static str,
    pub(super) title: &'static str,
    pub(super) target: &'static [&'static str],
    pub(super) is_destructive: bool,
    pub(super) requires_name: bool,
    pub(super) fields: fn(&Request) -> BoxFuture<'_, Fields>,
    pub(super) back: fn(&Params) -> Url,
    pub(super) parse: fn(&Params) -> Result<Box<dyn AnyAction>, Error>,
}

impl Definition {
    pub fn of<A: Action>() -> Self {
        Self {
            path: A::PATH,
            title: A::TITLE,
            target: A::TARGET,
            is_destructive: A::IS_DESTRUCTIVE,
            requires_name: A::REQUIRES_NAME,
            fields: |request| Box::pin(A::fields(request)),
            back: A::back,
            parse: |params| Ok(Box::new(A::parse(params)?)),
        }
    }
}

/// The methods of an action.
pub(super) trait AnyAction: Send + Sync {
    fn name(&self) -> String;
    fn command(&self) -> String;
    fn reviewed_input(&self) -> String;
    fn is_destructive(&self) -> bool;
    fn change(&self) -> Option<Change>;
    fn dry_run<'a>(&'a self, request: &'a Request) -> BoxFuture<'a, Result<Markup, Error>>;
    fn run<'a>(&'a self, request: &'a Request) -> BoxFuture<'a, Result<Outcome, Error>>;
    fn issued(&self) -> Option<IssuedToken>;
}

impl<A: Action> AnyAction for A {
    fn name(&self) -> String {
        Action::name(self)
    }

    fn command(&self) -> String {
        Action::command(self)
    }

    fn reviewed_input(&self) -> String {
        Action::reviewed_input(self)
    }

    fn is_destructive(&self) -> bool {
        Action::is_destructive(self)
    }

    fn change(&self) -> Option<Change> {
        Action::change(self)
    }

    fn dry_run<'a>(&'a self, request: &'a Request) -> BoxFuture<'a, Result<Markup, Error>> {
        Box::pin(Action::dry_run(self, request))
    }

    fn run<'a>(&'a self, request: &'a Request) -> BoxFuture<'a, Result<Outcome, Error>> {
        Box::pin(Action::run(self, request))
    }

    fn issued(&self) -> Option<IssuedToken> {
        Action::issued(self)
    }
}
