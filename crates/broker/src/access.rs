//! Why a caller is refused, and which access rule allows a call.
//!
//! Tokens and access rules are part of the controller's state. Every node has a replica of it and takes them into its
//! routing table, so a change holds on a node as soon as it hears of it. A node that is cut off from the controller
//! goes on with the last state that it knew, as it does with topics, because records flow without the controller. What
//! was revoked meanwhile is refused there once the node is back; what expires does so by the node's own clock.

pub(crate) mod quotas;
pub mod scram;

use crate::routes::Routes;
use flotilla_machine::controller::{Access, EVERYBODY};
use flotilla_types::access::KafkaOperations;
use flotilla_types::error::Describe;
use flotilla_types::{
    Failure, Operation, Operations, Reason, Resource, ResourceClass, ResourcePattern, TokenId, dead_letter,
};
use std::time::Duration;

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
    /// This node has just started, or serves no data.
    #[error("the cluster's tokens and ACLs are not available on this node at the moment")]
    NotReady,
    /// No rule allows it.
    #[error("{principal} may not {operation} {resource}")]
    NotAllowed {
        /// Who calls.
        principal: String,
        /// What the call needs.
        operation: Operation,
        /// As rules name it.
        resource: String,
    },
    /// Whoever could make a token while nobody is asked for one would keep it when everybody is.
    #[error(
        "managing tokens and ACLs requires an administrator's token, even when authentication is not required"
    )]
    NoAdministrator,
    /// The request has an id that older nodes cannot read.
    #[error("{}", .0.message)]
    UnsupportedId(Box<Failure>),
}

impl Denied {
    /// What is wrong with the token, for programs; `None` if the caller is known, or not yet.
    pub const fn cause(&self) -> Option<&'static str> {
        match self {
            Self::NoToken => Some("missing"),
            Self::Malformed | Self::InvalidToken(_) => Some("malformed"),
            Self::UnknownToken | Self::WrongPassword => Some("unknown"),
            Self::Expired(_) => Some("expired"),
            Self::Revoked(_) => Some("revoked"),
            Self::Provided { cause, .. } => Some(*cause),
            Self::NoKeys
            | Self::NotReady
            | Self::NotAllowed { .. }
            | Self::NoAdministrator
            | Self::UnsupportedId(_) => None,
        }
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
            Self::NotAllowed { principal, operation, resource } => {
                Failure::new(Reason::PermissionDenied, message)
                    .with("principal", principal)
                    .with("operation", operation)
                    .with("resource", resource)
            }
            Self::UnsupportedId(failure) => (**failure).clone(),
            _ => Failure::new(Reason::PermissionDenied, message),
        }
    }
}

/// One access rule: who may do what, and with which resources.
pub(crate) type Granted<'a> = (&'a str, &'a ResourcePattern, Operations);

/// Dead letters of dead letters are followed this far. Labels can form a cycle.
const SOURCES_MAX_DEPTH: usize = 8;

/// The ACL that allows a principal this, if there is one. A dead-letter topic contains copies of its source's records, so
/// a prefix ACL allows reading it only if the principal may also read the source.
pub(crate) fn allowed_by<'a>(
    routes: &'a Routes,
    principal: &'a str,
    operation: Operation,
    resource: &Resource<'_>,
) -> Option<Granted<'a>> {
    match resource.topic_name().filter(|_| operation == Operation::Read) {
        Some(topic) => read_allowed_by(routes, principal, topic, SOURCES_MAX_DEPTH),
        None => matching(&routes.access, principal, operation, *resource).next(),
    }
}

fn read_allowed_by<'a>(
    routes: &'a Routes,
    principal: &'a str,
    topic: &str,
    depth: usize,
) -> Option<Granted<'a>> {
    let acls = || matching(&routes.access, principal, Operation::Read, Resource::topic(topic));
    let first = acls().next()?;
    let mut sources =
        routes.topics.get(topic).into_iter().flat_map(|route| dead_letter::sources(&route.labels));
    if sources.all(|source| depth > 0 && read_allowed_by(routes, principal, source, depth - 1).is_some()) {
        return Some(first);
    }
    acls().find(|(_, pattern, _)| {
        pattern.class() == ResourceClass::Cluster || [topic, "*"].contains(&pattern.name())
    })
}

/// The ACLs of the principal and of `*` that include this operation on this resource.
fn matching<'a>(
    access: &'a Access,
    principal: &'a str,
    operation: Operation,
    resource: Resource<'_>,
) -> impl Iterator<Item = Granted<'a>> {
    let of = |principal: &'a str| {
        let rules = access.rules().get(principal).into_iter().flatten();
        rules.map(move |(pattern, operations)| (principal, pattern, *operations))
    };
    let for_configs = kafka_rules(access, principal).filter(move |_| operation == Operation::Describe);
    let for_configs =
        for_configs.map(|(principal, pattern, operations)| (principal, pattern, operations.listed_as()));
    of(principal).chain(of(EVERYBODY)).chain(for_configs).filter(move |(_, pattern, operations)| {
        let is_for_all = pattern.class() == ResourceClass::Cluster && operations.has(Operation::Admin);
        is_for_all || (pattern.covers(&resource) && operations.allow(operation))
    })
}

/// Whether an ACL with Kafka's `ALTER_CONFIGS` applies.
pub(crate) fn may_alter_configs(access: &Access, principal: &str, resource: &Resource<'_>) -> bool {
    kafka_rules(access, principal).any(|(_, pattern, operations)| {
        pattern.covers(resource) && operations.intersects(KafkaOperations::ALTER_CONFIGS)
    })
}

fn kafka_rules<'a>(
    access: &'a Access,
    principal: &'a str,
) -> impl Iterator<Item = (&'a str, &'a ResourcePattern, KafkaOperations)> {
    [principal, EVERYBODY].into_iter().flat_map(move |principal| {
        let rules = access.kafka_rules().get(principal).into_iter().flatten();
        rules.map(move |(pattern, operations)| (principal, pattern, *operations))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use flotilla_machine::controller::{Command as Intent, NodeSpec};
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
        let may = |principal, operation, resource| {
            matching(&access, principal, operation, resource).next().is_some()
        };
        let (orders, bills, public) =
            (Resource::topic("orders.v1"), Resource::topic("bills"), Resource::topic("public"));
        assert!(may("billing", Operation::Read, orders) && may("billing", Operation::Describe, orders));
        assert!(!may("billing", Operation::Write, orders) && !may("billing", Operation::Read, bills));
        assert!(!may("shipping", Operation::Describe, orders), "nothing by default");
        assert!(may("shipping", Operation::Describe, public) && !may("shipping", Operation::Read, public));
        assert!(!may("billing", Operation::Describe, Resource::CLUSTER));
        for operation in Operation::ALL {
            assert!(may("root", operation, bills) && may("root", operation, Resource::group("any")));
        }
    }

    #[test]
    fn refusals_say_what_is_missing_and_no_secret() {
        let denied = Denied::NotAllowed {
            principal: "billing".to_owned(),
            operation: Operation::Write,
            resource: Resource::topic("orders").to_string(),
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
