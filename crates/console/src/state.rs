//! The settings and the state that all requests share.

use crate::action::Notice;
use crate::store::Store;
use flotilla_broker::Broker;
use flotilla_types::{Clock, Token, TokenHash};
use std::sync::Arc;
use std::time::Duration;
use xxhash_rust::xxh3::xxh3_64;

pub(crate) const SESSION_LIFETIME: Duration = Duration::from_hours(12);
pub(crate) const NOTICE_LIFETIME: Duration = Duration::from_mins(1);
const SESSIONS_MAX: usize = 1024;
/// A notice is stored only until the browser follows the redirect.
const NOTICES_MAX: usize = 32;

/// The parts of the node's configuration that affect the console.
#[derive(Clone, Debug)]
pub struct Settings {
    /// False if authentication is off.
    pub accepts_tokens: bool,
    /// Computes the hash that the cluster stores for a new token.
    pub hash_token: fn(&Token) -> TokenHash,
    /// Whether anonymous users may run actions.
    pub allows_anonymous_actions: bool,
    /// The port that serves the console.
    pub port: u16,
    /// The time limit of a page or an action.
    pub deadline: Duration,
    /// The URL of the Jaeger UI, without a trailing slash.
    pub jaeger_url: Option<Arc<str>>,
}

/// The console of one node.
pub struct Console {
    pub(crate) broker: Arc<Broker>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) settings: Settings,
    /// The token of each session.
    pub(crate) sessions: Store<Arc<str>>,
    pub(crate) notices: Store<Notice>,
    pub(crate) session_cookie: String,
    pub(crate) notice_cookie: String,
}

impl Console {
    /// Creates a console without sessions.
    pub fn new(broker: Arc<Broker>, clock: Arc<dyn Clock>, settings: Settings) -> Self {
        // All ports of a host share their cookies, and may lead to nodes of several clusters.
        let instance = xxh3_64(format!("{}:{}", broker.cluster(), settings.port).as_bytes()) as u32;
        let suffix = format!("{}-{instance:08x}", broker.node());
        Self {
            broker,
            clock,
            settings,
            sessions: Store::new(SESSIONS_MAX, SESSION_LIFETIME),
            notices: Store::new(NOTICES_MAX, NOTICE_LIFETIME),
            session_cookie: format!("flotilla-session-{suffix}"),
            notice_cookie: format!("flotilla-notice-{suffix}"),
        }
    }
}
