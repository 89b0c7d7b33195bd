//! How a member of a group behaves, with defaults and bounds.

use super::reconcile::SETTLE_MAX;
use crate::config::ConsumerOptions;
use std::time::Duration;

/// Where to start in a partition that has no committed offset. The coordinator sends the committed offset
/// with the assignment, so a failed lookup is never mistaken for a missing offset.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OffsetReset {
    /// Start at the earliest retained record, so that no records are skipped.
    #[default]
    Earliest,
    /// Start at the end of each topic that the group starts to consume. The coordinator commits these offsets
    /// when the member joins, even without auto-commit. A partition or topic that is created after the group
    /// is read from its first record.
    Latest,
    /// `poll` fails with an error that identifies the partition. The partition is stopped until the next
    /// seek.
    Fail,
}

/// Settings of a [`super::GroupConsumer`].
#[derive(Clone, Debug)]
pub struct GroupOptions {
    /// The fetch options. `out_of_range` also applies to a committed offset that has since been deleted from
    /// the log.
    pub consumer: ConsumerOptions,
    /// The assignment strategy: `uniform` (sticky and balanced) or `range`. The coordinator rejects other
    /// values. The group uses `range` if more members request it than `uniform`. Default: empty, which means no
    /// preference.
    pub assignor: String,
    /// Enables static membership: a process that restarts with the same instance ID before its session
    /// expires gets its partitions back without a rebalance. The ID must be unique in the group. If another
    /// live member has it, the consumer retries joining for about one session timeout (45 s), and then `poll`
    /// fails with `UNRELEASED_INSTANCE_ID`. Default: none.
    pub instance_id: Option<String>,
    /// The rack of this process. The assignor prefers partitions with a replica in the same rack. Default:
    /// [`ConsumerOptions::rack`], which also enables reads from that replica.
    pub rack_id: String,
    /// The client ID shown in group descriptions. Default: empty.
    pub client_id: String,
    /// How long the coordinator should wait for this member to release revoked partitions. The cluster may
    /// cap it (`rebalance_timeout_max`), and draining and committing stay within the effective value.
    /// Default: zero, which means [`GroupOptions::max_poll_interval`] plus 12 s for the commit.
    pub rebalance_timeout: Duration,
    /// Maximum time between polls. If it is exceeded, the consumer leaves the group and rejoins on the next
    /// poll. Default 5 min.
    pub max_poll_interval: Duration,
    /// Where to start in a partition that has no committed offset. Default: earliest.
    pub offset_reset: OffsetReset,
    /// The auto-commit interval. Processed offsets are also committed on revocation and on close. `None`
    /// disables auto-commit. Default 5 s.
    pub auto_commit: Option<Duration>,
    /// Whether offsets are committed only through transactions ([`Transaction::send_offsets`]). If true,
    /// auto-commit is disabled, and the consumer waits for a partition's pending transactional offsets to be
    /// resolved before it starts at the committed offset. Default false.
    ///
    /// [`Transaction::send_offsets`]: crate::transactions::Transaction::send_offsets
    pub transactional: bool,
    /// Maximum number of records per poll, at least 1. Default 500.
    pub poll_records: usize,
    /// Timeout of a manual offset commit, including all retries. Default 30 s.
    pub commit_timeout: Duration,
    /// Timeout for closing the consumer, including draining, the final commit and leaving the group. Default
    /// 10 s.
    pub close_timeout: Duration,
}

/// What a coordinator allows that does not say.
pub(crate) const REBALANCE_TIMEOUT: Duration = Duration::from_secs(30);
/// Nothing longer is asked for.
const REBALANCE_TIMEOUT_MAX: Duration = Duration::from_secs(24 * 3600);

impl Default for GroupOptions {
    fn default() -> Self {
        Self {
            consumer: ConsumerOptions::default(),
            assignor: String::new(),
            instance_id: None,
            rack_id: String::new(),
            client_id: String::new(),
            rebalance_timeout: Duration::ZERO,
            max_poll_interval: Duration::from_secs(300),
            offset_reset: OffsetReset::default(),
            auto_commit: Some(Duration::from_secs(5)),
            transactional: false,
            poll_records: 500,
            commit_timeout: Duration::from_secs(30),
            close_timeout: Duration::from_secs(10),
        }
    }
}

impl GroupOptions {
    /// The same, with every value inside its bounds.
    pub(crate) fn bounded(mut self) -> Self {
        self.max_poll_interval = self.max_poll_interval.max(Duration::from_millis(100));
        if self.rebalance_timeout.is_zero() {
            self.rebalance_timeout = self.max_poll_interval.saturating_add(SETTLE_MAX);
        }
        self.rebalance_timeout =
            self.rebalance_timeout.clamp(Duration::from_millis(100), REBALANCE_TIMEOUT_MAX);
        self.auto_commit = self.auto_commit.map(|every| every.max(Duration::from_millis(10)));
        self.auto_commit = self.auto_commit.filter(|_| !self.transactional);
        self.poll_records = self.poll_records.max(1);
        self
    }
}
