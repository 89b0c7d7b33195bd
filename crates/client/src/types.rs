//! The shared types that appear in this crate's public signatures, or in those of other types here.
//!
//! The rest of `flotilla-types` is internal to the cluster, and may change in any release.

pub use flotilla_types::{
    Action, Clock, Compression, Failure, FeatureLevel, LeaderHint, LevelRange, MessageName, Monotonic,
    NodeId, NodeSupport, Offset, Operation, Operations, PartitionId, Permission, ProducerEpoch, ProducerId,
    Quota, Random, Rate, Reason, Resource, ResourceClass, ResourceKind, ResourcePattern, SchemaCheck,
    SchemaFraming, Selector, ShardId, Share, Span, SpanKind, SpanSink, SubjectName, Term, TimestampMs,
    TopicName, TraceContext,
};

/// ACLs.
pub mod access {
    pub use flotilla_types::access::{
        Acl, AclChanges, AclOperation, AclOperations, Effect, KafkaOperations, Operation, Operations,
        Permission, Permissions, Resource, ResourceClass, ResourceKind, ResourcePattern, Verdict,
    };
}

/// Enums that clients and nodes share.
pub mod api {
    pub use flotilla_types::api::{
        Compatibility, ControllerRole, GroupType, HealthStatus, Isolation, MoveReason, NodeState, ReplayTo,
        UpgradeState,
    };
}

/// The compression of record batches.
pub mod batch {
    pub use flotilla_types::batch::Compression;
}

/// What a change deletes.
pub mod effect {
    pub use flotilla_types::effect::{Confirm, Count, Effect, EffectKind, UNCONFIRMED};
}

/// The reasons of errors, and the actions that they call for.
pub mod error {
    pub use flotilla_types::error::{Action, Describe, Failure, LeaderHint, Reason};
}

/// IDs.
pub mod id {
    pub use flotilla_types::id::{NodeId, PartitionId, ProducerEpoch, ProducerId, ShardId};
}

/// Feature levels.
pub mod level {
    pub use flotilla_types::level::{FeatureLevel, LevelRange, NodeSupport};
}

/// Topic names.
pub mod name {
    pub use flotilla_types::name::{InvalidName, TopicName};
}

/// Offsets and leader epochs.
pub mod offset {
    pub use flotilla_types::offset::{Offset, Term};
}

/// The settings of queue groups.
pub mod queue_settings {
    pub use flotilla_types::queue_settings::InvalidSetting;
}

/// Quotas.
pub mod quota {
    pub use flotilla_types::quota::{Quota, QuotaChange, QuotaEntity, QuotaEntry, QuotaLimits};
}

/// The source of randomness.
pub mod random {
    pub use flotilla_types::random::Random;
}

/// Rates.
pub mod rate {
    pub use flotilla_types::rate::{InvalidRate, Rate};
}

/// The rules of schedules.
pub mod schedule {
    pub use flotilla_types::schedule::Recurrence;
}

/// The schema settings of topics.
pub mod schema {
    pub use flotilla_types::schema::{MessageName, SchemaCheck, SchemaFraming, SubjectName};
}

/// SCRAM credentials.
pub mod scram {
    pub use flotilla_types::scram::{Credential, Mechanism};
}

/// The part of a record that holds its priority or tenant.
pub mod selector {
    pub use flotilla_types::selector::{InvalidSelector, Selector};
}

/// Percentages.
pub mod share {
    pub use flotilla_types::share::{InvalidShare, Share};
}

/// Clocks and timestamps.
pub mod time {
    pub use flotilla_types::time::{Clock, Monotonic, TimestampMs};
}

/// The settings of topics.
pub mod topic {
    pub use flotilla_types::topic::{
        Cleanup, Entry, InlineName, InvalidConfig, KeyHash, Kind, Resolved, ResolvedSettings, Retention,
        Setting, SubjectPattern, SubjectPatterns, TopicConfig, TopicSettings, Value,
    };
}

/// Trace contexts and spans.
pub mod trace {
    pub use flotilla_types::trace::{
        Event, Link, Origin, Span, SpanId, SpanIds, SpanKind, SpanSink, SpanStatus, TraceContext, TraceEvent,
        TraceId, TraceSpan, TraceState, Value,
    };
}
