//! Everything that a protocol or the server may call, with the permissions that each call requires and the component
//! that handles it.
//!
//! A request is authorized before its resources are looked up, so that a denial does not reveal whether they exist. Lists
//! contain only what the caller may describe. `gate` explains the declarations. Requests between nodes are in
//! `dispatch`, and were authorized by the node that received them from the client.

mod access;
mod acls;
mod archive;
mod browse;
mod changes;
mod cluster;
mod compaction;
mod gateway;
mod groups;
mod kafka;
mod kafka_cluster;
mod kafka_consumers;
mod kafka_groups;
mod kafka_share_groups;
mod kafka_topics;
mod kafka_transactions;
mod monitor;
mod named_queues;
mod node;
mod owners;
mod passwords;
mod queue_changes;
mod queue_sends;
mod queues;
mod quotas;
mod readiness;
mod record_warnings;
mod records;
mod repair;
mod schedules;
mod schemas;
mod traces;
mod transactions;
mod visibility;
mod waits;
mod warnings;
mod whole_queues;

pub use changes::{Change, ChangeResult, Changed};
pub use groups::{AnyGroup, GroupList, GroupType, ListedGroup};
pub use kafka::{CoordinatorKey, KafkaMetadata};
pub use kafka_cluster::{LocalReplicas, Quorum, QuorumReplica};
pub use kafka_share_groups::ShareGroup;
pub use kafka_topics::TopicEdit;
pub use named_queues::{NamedQueue, Pulled, QueuePull, ResolvedQueue};
pub use passwords::{PasswordLogin, ScramChallenge};
pub use queue_changes::DeletedQueue;
pub(super) use record_warnings::KnownGroups;
pub use records::Fetched;
pub(super) use records::fetched_bytes;
pub use warnings::TopicUsage;
pub use whole_queues::ListQueues;

#[cfg(any(test, feature = "testing"))]
pub(super) const OPERATIONS: &[&[super::gate::probe::Declaration]] = &[
    access::OPERATIONS,
    acls::OPERATIONS,
    archive::OPERATIONS,
    browse::OPERATIONS,
    cluster::OPERATIONS,
    compaction::OPERATIONS,
    gateway::OPERATIONS,
    groups::OPERATIONS,
    groups::operate::OPERATIONS,
    kafka::OPERATIONS,
    kafka_cluster::OPERATIONS,
    kafka_consumers::OPERATIONS,
    kafka_groups::OPERATIONS,
    kafka_share_groups::OPERATIONS,
    kafka_topics::OPERATIONS,
    kafka_transactions::OPERATIONS,
    monitor::OPERATIONS,
    named_queues::OPERATIONS,
    owners::OPERATIONS,
    passwords::OPERATIONS,
    queue_changes::OPERATIONS,
    queues::OPERATIONS,
    quotas::OPERATIONS,
    records::OPERATIONS,
    repair::OPERATIONS,
    schedules::OPERATIONS,
    schemas::OPERATIONS,
    traces::OPERATIONS,
    transactions::OPERATIONS,
    waits::OPERATIONS,
    warnings::OPERATIONS,
    whole_queues::OPERATIONS,
];
