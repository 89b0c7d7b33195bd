//! Why a caller is refused, and which access rule allows a call.
//!
//! Tokens and access rules are part of the controller's state. Every node has a replica of it and takes them into its
//! routing table, so a change holds on a node as soon as it hears of it. A node that is cut off from the controller
//! goes on with the last state that it knew, as it does with topics, because records flow without the controller. What
//! was revoked meanwhile is refused there once the node is back; what expires does so by the node's own clock.

pub(crate) mod dead_letters;
pub(crate) mod quotas;
pub mod scram;

use crate::routes::Routes;
use flotilla_types::access::Acl;
use flotilla_types::error::Describe;
use flotilla_types::{Failure, Permission, Reason, Resource, TokenId};
use std::time::Duration;

/// Why a principal lacks a permission.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// No ACL allows it.
    NoAcl,
    /// An ACL denies it.
    Deny,
    /// The principal has only the other permissions of the operation that the error names.
    Partial,
    /// The ACLs of a topic allow reading it, but those of a source of its dead letters do not.
    Source,
}

impl Obstacle {
    fn clause(self, permission: Permission) -> String {
        match self {
            Self::NoAcl => String::new(),
            Self::Deny => format!(", because an ACL denies {permission}"),
            Self::Partial => format!(", because this request requires {permission}"),
            Self::Source => {
                ", because it may not read a source of its dead letters; see the labels dead-letters-of"
                    .to_owned()
            }
        }
    }
}

/// The token that a protocol has extracted.
#[derive(Clone, Copy)]
pub enum Bearer<'a> {
    /// The client sent no token.
    Absent,
    /// A token of the cluster or of the OpenID provider, not yet validated.
    Token(&'a str),
    /// The client sent credentials from which no single token can be extracted.
    Malformed,
}

/// Why a call is refused. It is decided before anything is said about what the call names.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Denied {
    /// The cluster wants to know who calls.
    #[error("authentication is required, but the request has neither a token nor a client certificate")]
    NoToken,
    /// The credentials are not in a supported format. A protocol can replace the message with one that names its format.
    #[error("credentials do not contain exactly one well-formed token")]
    Malformed,
    /// The token is not in a format that this node accepts.
    #[error("token {0}")]
    InvalidToken(&'static str),
    /// No token has this id and secret.
    #[error("token is unknown")]
    UnknownToken,
    /// The principal has no such password. The error does not reveal whether it has any.
    #[error("the user name or the password is invalid")]
    WrongPassword,
    /// The client's certificate is valid, but maps to no principal.
    #[error("auth.principal_mapping_rules gives the client certificate no principal: {0}")]
    UnmappedCertificate(String),
    /// The token was valid.
    #[error("token {0} has expired")]
    Expired(TokenId),
    /// The token was valid.
    #[error("token {0} was revoked")]
    Revoked(TokenId),
    /// A token of the OpenID provider does not count here.
    #[error("OpenID token {why}")]
    Provided {
        /// For programs.
        cause: &'static str,
        /// For people.
        why: &'static str,
    },
    /// The token may be right, but the node cannot find out.
    #[error("node cannot fetch the OpenID provider's keys at the moment")]
    NoKeys,
    /// The credential was valid when the request started. It is retriable, because the client may have a new one.
    #[error("the token, certificate or password of the request is no longer valid; authenticate again")]
    CredentialEnded,
    /// This node has just started, or serves no data.
    #[error(
        "the cluster's tokens and ACLs are not available on this node at the moment; retry, or use a bootstrap token if \
         the cluster has no majority"
    )]
    NotReady,
    /// No rule allows it.
    #[error("{principal} may not {} {resource}{}", .permission.operation(), .obstacle.clause(*.permission))]
    NotAllowed {
        /// Who calls.
        principal: String,
        /// What the call needs.
        permission: Permission,
        /// As rules name it.
        resource: String,
        /// What prevents it.
        obstacle: Obstacle,
    },
    /// Whoever could make a token while nobody is asked for one would keep it when everybody is.
    #[error(
        "managing tokens and ACLs requires an administrator's token, even when authentication is not required"
    )]
    NoAdministrator,
}

impl Denied {
    /// What is wrong with the token, for programs; `None` if the caller is known, or not yet.
    pub const fn cause(&self) -> Option<&'static str> {
        match self {
            Self::NoToken => Some("missing"),
            Self::Malformed | Self::InvalidToken(_) => Some("malformed"),
            Self::UnknownToken | Self::WrongPassword | Self::UnmappedCertificate(_) => Some("unknown"),
            Self::Expired(_) => Some("expired"),
            Self::Revoked(_) => Some("revoked"),
            Self::Provided { cause, .. } => Some(*cause),
            Self::NoKeys
            | Self::NotReady
            | Self::NotAllowed { .. }
            | Self::CredentialEnded
            | Self::NoAdministrator => None,
        }
    }
}

impl From<Denied> for Failure {
    fn from(denied: Denied) -> Self {
        denied.describe()
    }
}

impl Describe for Denied {
    fn describe(&self) -> Failure {
        let message = self.to_string();
        let with_source = |failure: Failure| match self {
            Self::Provided { .. } | Self::NoKeys => failure.with("token_source", "openid"),
            _ => failure,
        };
        if let Some(cause) = self.cause() {
            return with_source(Failure::new(Reason::Unauthenticated, message).with("token", cause));
        }
        match self {
            Self::NoKeys | Self::NotReady => with_source(
                Failure::new(Reason::LeaderNotAvailable, message).retry_after(Duration::from_millis(200)),
            ),
            Self::NotAllowed { principal, permission, resource, obstacle } => {
                let failure = Failure::new(Reason::PermissionDenied, message)
                    .with("principal", principal)
                    .with("operation", permission.operation())
                    .with("resource", resource);
                if *obstacle == Obstacle::Deny { failure.with("denied", permission) } else { failure }
            }
            Self::CredentialEnded => Failure::new(Reason::LeaderNotAvailable, message).with("token", "ended"),
            _ => Failure::new(Reason::PermissionDenied, message),
        }
    }
}

/// The ACL that gives a principal a permission, if there is one and no ACL denies it.
pub(crate) fn allowed_by<'a>(
    routes: &'a Routes,
    principal: &str,
    permission: Permission,
    resource: &Resource<'_>,
) -> Option<&'a Acl> {
    let allowing = match resource.topic_name().filter(|_| permission == Permission::Read) {
        Some(topic) => dead_letters::read_allowed_by(routes, principal, topic),
        None => routes.acls_of(principal).allowing(permission, *resource).next(),
    };
    allowing.filter(|_| denied_by(routes, principal, permission, resource).is_none())
}

/// An ACL that denies a principal a permission.
pub(crate) fn denied_by<'a>(
    routes: &'a Routes,
    principal: &str,
    permission: Permission,
    resource: &Resource<'_>,
) -> Option<&'a Acl> {
    match resource.topic_name().filter(|_| permission == Permission::Read) {
        Some(topic) => dead_letters::read_denied_by(routes, principal, topic),
        None => routes.acls_of(principal).denying(permission, *resource),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use flotilla_machine::controller::{Access, Command as Intent, NodeSpec};
    use flotilla_machine::{Command, Kind, Shard};
    use flotilla_types::{ClusterId, LogId, LogIndex, NodeId, Term};

    /// The state after these rules were granted: principal, operations, resource.
    fn granted(rules: &[(&str, &str, &str)]) -> Access {
        let node = NodeSpec { id: NodeId(1), peer: "a:1".to_owned(), client: "a:2".to_owned(), rack: None };
        let cluster = ClusterId::from_number(1);
        let grant = |(principal, operations, resource): &(&str, &str, &str)| Intent::Grant {
            principal: (*principal).to_owned(),
            resource: resource.parse().unwrap(),
            operations: operations.parse().unwrap(),
        };
        let first = Intent::Bootstrap { cluster, nodes: vec![node] };
        let mut shard = Shard::new(Kind::Controller);
        for (index, intent) in (1..).zip(std::iter::once(first).chain(rules.iter().map(grant))) {
            let at = LogId { term: Term(1), index: LogIndex(index) };
            shard.apply(at, &Command::Controller(intent)).unwrap();
        }
        shard.controller().unwrap().access().clone()
    }

    #[test]
    fn only_what_a_rule_names_is_allowed() {
        let access = granted(&[
            ("billing", "read", "topic:orders.*"),
            ("billing", "write", "topic:bills"),
            ("*", "describe", "topic:public"),
            ("root", "admin", "cluster"),
        ]);
        let routes = Routes { access: access.into(), ..Routes::default() };
        let may =
            |principal, permission, resource| allowed_by(&routes, principal, permission, &resource).is_some();
        let (orders, bills, public) =
            (Resource::topic("orders.v1"), Resource::topic("bills"), Resource::topic("public"));
        assert!(may("billing", Permission::Read, orders) && may("billing", Permission::Describe, orders));
        assert!(!may("billing", Permission::Write, orders) && !may("billing", Permission::Read, bills));
        assert!(!may("shipping", Permission::Describe, orders), "nothing by default");
        assert!(may("shipping", Permission::Describe, public) && !may("shipping", Permission::Read, public));
        assert!(!may("billing", Permission::Describe, Resource::CLUSTER));
        for &permission in Permission::ALL {
            assert!(may("root", permission, bills) && may("root", permission, Resource::group("any")));
        }
    }

    #[test]
    fn refusals_say_what_is_missing_and_no_secret() {
        let denied = Denied::NotAllowed {
            principal: "billing".to_owned(),
            permission: Permission::Write,
            resource: Resource::topic("orders").to_string(),
            obstacle: Obstacle::NoAcl,
        };
        let failure = denied.describe();
        assert_eq!(failure.message, "billing may not write topic:orders");
        assert_eq!(failure.reason, Reason::PermissionDenied);
        let failure = Denied::Expired(TokenId(1)).describe();
        assert_eq!(
            (failure.reason, failure.metadata),
            (Reason::Unauthenticated, vec![("token", "expired".to_owned())])
        );
        assert_eq!(Denied::NotReady.describe().reason, Reason::LeaderNotAvailable);
    }
}
