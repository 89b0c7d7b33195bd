//! Cluster-wide views for dashboards that poll: status, traffic, topics and the lag of all groups.
//!
//! A view needs no quorum and does not confirm leadership, so it wakes no idle shard and may be slightly stale. It omits
//! the nodes that do not respond, and is cached briefly, so that its cost does not depend on the number of viewers.

mod access;
mod cache;
pub(crate) mod lag;
pub(crate) mod letters;
pub(crate) mod overview;
pub(crate) mod queues;
pub(crate) mod rates;
pub(crate) mod readers;
pub(crate) mod results;
mod status;
mod topics;
pub(crate) mod traces;
pub(crate) mod transactions;

pub use crate::core::gather::{MissingNodes, NodeFailure};
pub use crate::groups::status::{Activity, GroupStatus};
pub use crate::groups::streak::Streak;
pub use crate::telemetry::traffic::STEP;
pub use access::AccessState;
pub use cache::MAX_AGE;
pub use lag::{GroupLag, GroupLags};
pub use overview::{QueueOverview, QueueOverviews};
pub use queues::{LetterCount, LetterCounts};
pub use rates::{Throughput, Traffic, TrafficPoint};
pub use readers::{ReaderType, TopicReaders};
pub use results::{FrequentError, QueueResults};
pub use status::ClusterStatus;
pub use topics::{OffsetRange, TopicState, TopicStates};
pub use traces::{RecentTraces, RecordLocation, SPANS_PER_NODE, TraceList, TraceSpans};
pub use transactions::{BlockedRanges, OpenTransactions};

use crate::admin::{self, Admin};
use crate::core::Core;
use crate::forward::{Component, Handler, Peers};
use crate::groups::GroupCoordinator;
use crate::groups::lag::Times;
use crate::queue::QueueManager;
use crate::telemetry::span_ring::Ring;
use cache::Cache;
use parking_lot::Mutex;
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

/// The maximum wait for a node that is connected but does not respond.
pub const NODE_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(1);

/// The requests between nodes that this component handles.
pub(crate) const HANDLERS: &[Handler<Monitor>] = &[
    Handler::of::<rates::GetTraffic>(),
    Handler::of::<readers::GetReaderReport>(),
    Handler::of::<transactions::GetTransactionReport>(),
    Handler::of::<lag::GetLagReport>(),
    Handler::of::<queues::GetQueueReport>(),
    Handler::of::<letters::CountLetters>(),
    Handler::of::<overview::GetQueueOverviews>(),
    Handler::of::<results::GetQueueResults>(),
    Handler::of::<traces::FindAppend>(),
    Handler::of::<traces::GetSpans>(),
    Handler::of::<traces::ListTraces>(),
];

pub(crate) struct Monitor {
    admin: Arc<Admin>,
    groups: Arc<GroupCoordinator>,
    queues: Arc<QueueManager>,
    pub spans: Arc<Ring>,
    status_cache: Cache<status::LoadedStatus>,
    traffic_cache: Cache<Traffic>,
    topics_cache: Cache<TopicStates>,
    lag_cache: Cache<GroupLags>,
    /// Part of the version of `lag_cache`.
    lag_invalidations: AtomicU64,
    received_steps: Mutex<rates::ReceivedSteps>,
    append_times: Times,
    letter_scans: letters::Scans,
}

impl Monitor {
    pub fn new(
        admin: Arc<Admin>,
        groups: Arc<GroupCoordinator>,
        queues: Arc<QueueManager>,
        spans: Arc<Ring>,
    ) -> Self {
        Self {
            admin,
            groups,
            queues,
            spans,
            status_cache: Cache::new(),
            traffic_cache: Cache::new(),
            topics_cache: Cache::new(),
            lag_cache: Cache::new(),
            lag_invalidations: AtomicU64::new(0),
            received_steps: Mutex::default(),
            append_times: Times::default(),
            letter_scans: Mutex::default(),
        }
    }
}

impl Deref for Monitor {
    type Target = Core;

    fn deref(&self) -> &Core {
        &self.admin
    }
}

impl Component for Monitor {
    type Error = admin::Error;

    fn peers(&self) -> &Peers {
        &self.peers
    }
}

#[cfg(test)]
mod tests;
