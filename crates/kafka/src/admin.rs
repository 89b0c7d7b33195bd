//! Shared rules of the admin APIs: authorization, duplicates, timeouts and error codes.
//!
//! Each item is one call of the broker, which validates and audits it as for the gRPC API.

use crate::call::Call;
use crate::errors::{self, Code, Error};
use crate::ids;
use crate::service::Service;
use flotilla_broker::routes::Routes;
use flotilla_broker::{Context, Denied};
use flotilla_types::effect::UNCONFIRMED;
use flotilla_types::error::Describe;
use flotilla_types::limits::REPLICATION_MAX;
use flotilla_types::{Failure, Monotonic, NodeId, Permission, Reason, Resource, TopicName};
use kafka_protocol::messages::BrokerId;
use kafka_protocol::protocol::StrBytes;
use std::collections::HashMap;
use std::hash::Hash;
use std::sync::Arc;
use std::time::Duration;

/// Applies to requests without a positive timeout.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(60);

/// The changes of one request. They run in sequence, so that each placement accounts for the previous ones. A change that
/// has started is never cancelled, because its outcome belongs in the audit log.
pub(crate) struct Changes<'a> {
    service: &'a Service,
    context: Context,
    deadline: Monotonic,
    is_applied: bool,
    /// Whether a restore point was requested for the deletions.
    is_backed_up: bool,
    /// The topics that have new partitions.
    grown: Vec<TopicName>,
}

impl<'a> Changes<'a> {
    pub fn new(call: &Call<'a>, timeout_ms: i32) -> Self {
        let now = call.service.clock.monotonic();
        let timeout = if timeout_ms > 0 { ids::millis(timeout_ms) } else { DEFAULT_TIMEOUT };
        // With an expired deadline, the broker does not wait for leaders. `finish` waits once for all topics.
        let context = Context { deadline: Some(Monotonic(Duration::ZERO)), ..call.context.clone() };
        Self {
            service: call.service,
            context,
            deadline: now.plus(timeout),
            is_applied: false,
            is_backed_up: false,
            grown: Vec::new(),
        }
    }

    /// Returns the context for the next change, unless the request has timed out.
    pub fn start(&self) -> Result<&Context, Error> {
        if self.remaining().is_zero() {
            let message = "the request timed out before this change was started; retry with a longer timeout";
            return Err(failure(Failure::new(Reason::RequestTimedOut, message), Code::InvalidRequest));
        }
        Ok(&self.context)
    }

    /// Waits for one restore point for all deletions of the request.
    pub async fn back_up(&mut self, topic: &TopicName) {
        let context = Context { deadline: Some(self.deadline), ..self.context.clone() };
        self.is_backed_up =
            self.is_backed_up || self.service.broker.back_up_before_deletion(&context, topic).await;
    }

    /// Records a change of the metadata, and the topic to which it added partitions.
    pub fn applied(&mut self, grown: Option<TopicName>) {
        self.is_applied = true;
        self.grown.extend(grown);
    }

    /// Waits until the changes are visible on all reachable nodes, because the client's next request may go to any of them.
    pub async fn finish(self) {
        if self.is_applied {
            tokio::time::timeout(self.remaining(), self.service.broker.await_propagation(&self.grown))
                .await
                .ok();
        }
    }

    fn remaining(&self) -> Duration {
        self.deadline.since(self.service.clock.monotonic())
    }
}

/// Authorizes the topics of one request, and limits the audit lines of their denials.
pub(crate) struct TopicChecks {
    name: &'static str,
    denials: usize,
}

impl TopicChecks {
    const AUDITED_MAX: usize = 20;

    /// `name` is the call in the audit log.
    pub const fn new(name: &'static str) -> Self {
        Self { name, denials: 0 }
    }

    pub fn authorize(
        &mut self,
        call: &Call<'_>,
        permission: Permission,
        topic: &TopicName,
    ) -> Result<(), Denied> {
        let (broker, resource) = (&call.service.broker, Resource::topic(topic.as_str()));
        let permitted = if self.denials < Self::AUDITED_MAX {
            broker.authorize_change(&call.context, self.name, permission, resource)
        } else {
            broker.authorize(&call.context, permission, resource)
        };
        self.denials += usize::from(permitted.is_err());
        permitted
    }
}

/// Returns the first item with each key, with an error if the key is repeated.
pub(crate) fn unique<T, K: Eq + Hash>(items: &[T], key: impl Fn(&T) -> K) -> Vec<(&T, Result<(), Error>)> {
    let mut counts = HashMap::<K, usize>::new();
    for item in items {
        *counts.entry(key(item)).or_default() += 1;
    }
    let duplicate =
        || Error::new(Code::InvalidRequest, "duplicate resource in the request; list each one once");
    let checked = items.iter().filter_map(|item| {
        counts.remove(&key(item)).map(|count| (item, if count == 1 { Ok(()) } else { Err(duplicate()) }))
    });
    checked.collect()
}

/// Parses a name for the APIs that distinguish an invalid topic from an unknown one.
pub(crate) fn topic_name(name: &str) -> Result<TopicName, Error> {
    TopicName::new(name).map_err(|error| Error::new(Code::InvalidTopicException, error.to_string()))
}

/// Parses one partition of a manual replica assignment. The controller checks the nodes.
pub(crate) fn replicas(brokers: &[BrokerId]) -> Result<Vec<NodeId>, Error> {
    let invalid = |message: String| Error::new(Code::InvalidReplicaAssignment, message);
    let count = brokers.len();
    if !(1..=REPLICATION_MAX as usize).contains(&count) {
        return Err(invalid(format!("a partition has {count} replicas, expected 1 to {REPLICATION_MAX}")));
    }
    let nodes = brokers.iter().map(|broker| match broker.0 {
        id @ 1.. => Ok(NodeId(id as u32)),
        id => Err(invalid(format!("broker id is {id}, expected at least 1"))),
    });
    nodes.collect()
}

/// The `error_code` and `error_message` fields of a result.
pub(crate) type Status = (i16, Option<StrBytes>);

pub(crate) fn status(call: &mut Call<'_>, result: Result<(), Error>) -> Status {
    let Err(error) = result else { return (0, None) };
    let message = errors::message(&error.failure);
    (call.report(error), Some(message))
}

/// Converts an error of the broker. `invalid` is the API's code for an invalid argument.
pub(crate) fn error(error: &impl Describe, invalid: Code) -> Error {
    failure(error.describe(), invalid)
}

/// Converts an error of a request about the cluster.
pub(crate) fn cluster_error(cause: &impl Describe, invalid: Code) -> Error {
    error(cause, invalid).replace(Code::TopicAuthorizationFailed, Code::ClusterAuthorizationFailed)
}

/// Authorizes a request about the cluster.
pub(crate) fn authorize_cluster(call: &Call<'_>, permission: Permission) -> Result<(), Error> {
    let permitted = call.service.broker.authorize(&call.context, permission, Resource::CLUSTER);
    permitted.map_err(|denied| cluster_error(&denied, Code::InvalidRequest))
}

/// Authorizes a change of the cluster. A denial appears in the audit log as `name`.
pub(crate) fn authorize_cluster_change(
    call: &Call<'_>,
    name: &'static str,
    permission: Permission,
) -> Result<(), Error> {
    let permitted = call.service.broker.authorize_change(&call.context, name, permission, Resource::CLUSTER);
    permitted.map_err(|denied| cluster_error(&denied, Code::InvalidRequest))
}

/// ACLs, passwords and quotas apply only to authenticated clients.
pub(crate) fn require_authentication(call: &Call<'_>) -> Result<(), Error> {
    if call.authentication.is_enabled() {
        return Ok(());
    }
    Err(Error::new(Code::SecurityDisabled, "authentication is off on this node; set auth.mode"))
}

/// The current passwords. Without authentication there are none, so that tools can still list everything else.
pub(crate) async fn access(call: &Call<'_>) -> Result<Arc<Routes>, Error> {
    if !call.authentication.is_enabled() {
        return Ok(Arc::default());
    }
    authorize_cluster(call, Permission::DescribeAccess)?;
    call.service.broker.current_routes().await.map_err(|error| cluster_error(&error, Code::InvalidRequest))
}

fn failure(failure: Failure, invalid: Code) -> Error {
    use Reason as R;
    let field =
        failure.metadata.iter().find(|(key, _)| *key == "field").map_or("", |(_, name)| name.as_str());
    let code = match failure.reason {
        _ if failure.outcome_unknown => Code::RequestTimedOut,
        R::PermissionDenied | R::Unauthenticated => Code::TopicAuthorizationFailed,
        R::NotFound | R::UnknownTopicOrPartition => Code::UnknownTopicOrPartition,
        R::AlreadyExists => Code::TopicAlreadyExists,
        R::InvalidArgument if failure.metadata.iter().any(|(key, _)| *key == UNCONFIRMED) => {
            Code::PolicyViolation
        }
        R::InvalidArgument if field.starts_with("assignment") => Code::InvalidReplicaAssignment,
        R::InvalidArgument if field == "name" => Code::InvalidTopicException,
        R::InvalidArgument => invalid,
        R::NotEnoughReplicas => Code::InvalidReplicationFactor,
        R::QuotaExceeded => Code::PolicyViolation,
        R::OffsetOutOfRange => Code::OffsetOutOfRange,
        R::DiskFull | R::StorageFailure => Code::KafkaStorageError,
        R::UnsupportedVersion => Code::UnsupportedVersion,
        // A Kafka broker that cannot reach its controller also reports a timeout.
        R::NotLeader
        | R::LeaderNotAvailable
        | R::NotCoordinator
        | R::CoordinatorLoading
        | R::Overloaded
        | R::RequestTimedOut => Code::RequestTimedOut,
        _ => Code::UnknownServerError,
    };
    Error { code, failure: Box::new(failure) }
}
