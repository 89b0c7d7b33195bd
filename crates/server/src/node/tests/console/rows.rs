//! The table of all routes, with one file for each section.

mod access;
mod archive;
mod groups;
mod nodes;
mod overview;
mod public;
mod queues;
mod records;
mod schedules;
mod schemas;
mod topics;
mod traces;
mod transactions;

use super::browser::encode;
use super::site::Site;
use futures::future::LocalBoxFuture;

pub(super) const SECTIONS: &[Section] = &[
    public::SECTION,
    overview::SECTION,
    nodes::SECTION,
    archive::SECTION,
    access::SECTION,
    records::SECTION,
    topics::SECTION,
    schedules::SECTION,
    schemas::SECTION,
    transactions::SECTION,
    groups::SECTION,
    queues::SECTION,
    traces::SECTION,
];

/// Text that would end an attribute and start an element if it were not escaped.
pub(super) const MARKUP: &str = "\"'><injected>";

type Pairs = &'static [(&'static str, &'static str)];

pub(super) struct Section {
    /// Creates the data that the rows require, with [`MARKUP`] wherever it is valid.
    pub prepare: for<'a> fn(&'a Site) -> LocalBoxFuture<'a, ()>,
    /// Actions run in this order, each once.
    pub rows: &'static [Row],
}

/// A valid request.
pub(super) struct Row {
    pub path: &'static str,
    /// All parameters that the route reads. An empty value selects the default.
    pub query: Pairs,
    pub kind: Kind,
}

#[derive(Clone, Copy)]
pub(super) enum Kind {
    /// A `GET` that requires no authentication.
    PublicFile,
    /// A `POST` that requires no authentication.
    PublicForm { fields: Pairs },
    /// A `GET` that shows each of `secrets` only to a user with the `acls`.
    View { acls: Pairs, secrets: &'static [&'static str] },
    /// The `GET` of an action's form, and its `POST`, which requires the `acls`.
    Action { acls: Pairs, fields: Pairs, command: &'static str },
}

impl Row {
    pub fn url(&self) -> String {
        format!("{}?{}", self.path, encode(self.query))
    }

    /// The method and the form of each of the row's routes.
    pub fn requests(&self) -> Vec<(&'static str, Pairs)> {
        const GET: (&str, Pairs) = ("GET", &[]);
        match self.kind {
            Kind::PublicFile | Kind::View { .. } => vec![GET],
            Kind::PublicForm { fields } => vec![("POST", fields)],
            Kind::Action { fields, .. } => vec![GET, ("POST", fields)],
        }
    }
}
