//! The outcomes of authentication: an identified caller, or a refusal.

use flotilla_broker::{Denied, ShownToken};
use flotilla_types::Principal;

/// The identity behind a request or connection.
#[derive(Clone, Debug)]
pub struct Caller {
    /// The principal that ACLs and quotas apply to.
    pub principal: Principal,
    /// The token or certificate that proved the identity; `None` if nothing can expire or be revoked. Streams and
    /// long-lived connections pass it to the broker's `token_ended`, and close when that returns.
    pub token: Option<ShownToken>,
}

impl Caller {
    /// Whether it has proved no identity.
    pub(super) fn is_anonymous(&self) -> bool {
        match &self.principal {
            Principal::Named(name) => &**name == flotilla_types::principal::ANONYMOUS,
            principal => *principal == Principal::Anonymous,
        }
    }
}

impl From<Principal> for Caller {
    fn from(principal: Principal) -> Self {
        Self { principal, token: None }
    }
}

/// Why authentication failed.
#[derive(Debug)]
pub struct Refused {
    /// The error for the client.
    pub denied: Denied,
    /// The reason for the log, which may include details that the client must not see.
    pub why: String,
}

impl From<Denied> for Refused {
    fn from(denied: Denied) -> Self {
        Self { why: denied.to_string(), denied }
    }
}
