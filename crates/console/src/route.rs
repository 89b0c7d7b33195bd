//! Routes, and the sections that declare them.

use crate::action::{self, Action, Definition, Submission};
use crate::assets::Asset;
use crate::error::Error;
use crate::request::Request;
use crate::response::Response;
use crate::ui::Icon;
use futures::future::BoxFuture;

type Handler<T> = for<'a> fn(&'a Request) -> BoxFuture<'a, Result<T, Error>>;

/// A group of pages with an entry in the navigation.
pub(crate) struct Section {
    pub label: &'static str,
    pub icon: Icon,
    /// Pressing `g` and then this key opens the section.
    pub key: char,
    /// Whether the first route requires `describe` on the cluster. The navigation omits it for other users.
    pub describes_cluster: bool,
    /// The navigation links to the first route.
    pub routes: &'static [Route],
}

/// A method and a path that the console serves.
pub struct Route {
    /// The complete path.
    pub path: &'static str,
    pub(crate) endpoint: Endpoint,
}

#[derive(Clone, Copy)]
pub(crate) enum Endpoint {
    View(Handler<Response>),
    Action(Handler<Submission>),
    Asset(&'static Asset),
    SignInForm,
    SignIn,
    SignOut,
}

impl Route {
    /// A page, fragment or download. Its handler must not change anything.
    pub(crate) const fn get(path: &'static str, handler: Handler<Response>) -> Self {
        Self { path, endpoint: Endpoint::View(handler) }
    }

    /// The page with the form of an action.
    pub(crate) const fn form<A: Action>() -> Self {
        Self::get(A::PATH, |request| Box::pin(action::show(Definition::of::<A>(), request)))
    }

    /// The target of that form.
    pub(crate) const fn action<A: Action>() -> Self {
        Self {
            path: A::PATH,
            endpoint: Endpoint::Action(|request| Box::pin(action::submit(Definition::of::<A>(), request))),
        }
    }

    /// `GET` or `POST`.
    pub fn method(&self) -> &'static str {
        match self.endpoint {
            Endpoint::View(_) | Endpoint::Asset(_) | Endpoint::SignInForm => "GET",
            Endpoint::Action(_) | Endpoint::SignIn | Endpoint::SignOut => "POST",
        }
    }

    /// Whether the route changes the cluster.
    pub fn is_action(&self) -> bool {
        matches!(self.endpoint, Endpoint::Action(_))
    }
}
