//! The input of a handler.

use crate::params::Params;
use crate::url::Url;
use flotilla_broker::{Broker, Context};
use flotilla_types::{Clock, Permission, Resource, Token, TokenHash};
use std::sync::Arc;

/// An authenticated request.
pub(crate) struct Request {
    pub broker: Arc<Broker>,
    /// The user and the deadline. Every call to the broker takes it.
    pub context: Context,
    pub clock: Arc<dyn Clock>,
    /// The query, and the fields of a submitted form.
    pub params: Params,
    /// The path and the query.
    pub url: Url,
    /// Whether actions are refused. Pages then omit the links to them.
    pub is_read_only: bool,
    /// The URL of the Jaeger UI, without a trailing slash.
    pub jaeger_url: Option<Arc<str>>,
    /// False if authentication is off.
    pub accepts_tokens: bool,
    pub hash_token: fn(&Token) -> TokenHash,
}

impl Request {
    /// Whether the user may manage ACLs, tokens and quotas.
    pub fn is_administrator(&self) -> bool {
        self.broker.may(&self.context, Permission::Admin, &Resource::CLUSTER)
    }
}
