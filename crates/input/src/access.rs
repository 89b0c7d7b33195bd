//! Warnings about changes of ACLs, tokens and quotas that are unlikely to have the intended effect.

pub mod principals;
pub mod remaining;
pub mod resources;
pub mod review;
mod subject;

use flotilla_types::TimestampMs;
use flotilla_types::access::Acl;

/// A token that the cluster has issued.
#[derive(Clone, Debug)]
pub struct KnownToken {
    /// Its public part.
    pub token_id: String,
    /// The principal that it authenticates.
    pub principal: String,
    /// `None` if it is valid until it is revoked.
    pub expire_time: Option<TimestampMs>,
    /// In the future during the overlap of a rotation.
    pub revoke_time: Option<TimestampMs>,
}

#[cfg(test)]
mod tests;
