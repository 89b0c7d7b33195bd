//! How a member of a group behaves, with defaults and bounds.

use super::reconcile::SETTLE_MAX;
use crate::config::ConsumerOptions;
use std::time::Duration;

/// Where a partition begins that has no committed offset. A failed look is never taken for "no offset":
/// the coordinator sends the committed offset with the assignment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OffsetReset {
    /// At the first record kept. Nothing is left out.
    #[default]
    Earliest,
    /// After the last record, in topics that the group starts to read. The coordinator commits these offsets when
    /// the member joins, also without auto-commit. A partition or topic that is created after the group is read from
    /// its first record.
    Latest,
    /// Nowhere: `poll` fails, names the partition, and the partition stands still until a seek.
    Fail,
}

/// Settings of a [`super::GroupConsumer`].
#[derive(Clone, Debug)]
pub struct GroupOptions {
    /// How records are fetched. `out_of_range` also holds for a committed offset that was removed from
    /// the log since.
    pub consumer: ConsumerOptions,
    /// `uniform` (sticky, balanced; default) or `range`. The coordinator refuses others.
    pub assignor: String,
    /// Static membership: a process that comes back with the same instance id before its session ends gets
    /// its partitions back, without a rebalance. Unique in the group: while another live member has the id,
    /// joining is tried for about a session (45 s), and then `poll` fails with `UNRELEASED_INSTANCE_ID`.
    /// Default: none.
    pub instance_id: Option<String>,
    /// This process's rack; partitions with a replica there are preferred. Default: none.
    pub rack_id: String,
    /// Shown in descriptions of the group. Default: empty.
    pub client_id: String,
    /// How long this member asks the coordinator to wait for revoked partitions. The cluster may allow less
    /// (`rebalance_timeout_max`); draining and committing stay within what holds. Default: zero, which stands
    /// for [`GroupOptions::max_poll_interval`] and 12 s to commit.
    pub rebalance_timeout: Duration,
    /// An application that does not poll for this long leaves the group, and comes back with its next
    /// poll. Default 5 min.
    pub max_poll_interval: Duration,
    /// Where a partition begins that has no committed offset. Default: earliest.
    pub offset_reset: OffsetReset,
    /// Commit what was processed this often, when partitions are revoked, and on close. `None`: only the
    /// application commits. Default 5 s.
    pub auto_commit: Option<Duration>,
    /// Offsets are committed by transactions only ([`Transaction::send_offsets`]), and partitions are read
    /// from what is committed once every transaction of them is decided. Turns auto-commit off. Default: no.
    ///
    /// [`Transaction::send_offsets`]: crate::transactions::Transaction::send_offsets
    pub transactional: bool,
    /// Records that one poll returns at most, at least 1. Default 500.
    pub poll_records: usize,
    /// A manual offset commit, with all retries, fails after this. Default 30 s.
    pub commit_timeout: Duration,
    /// Closing, with drain, last offset commit and leave, takes no longer. Default 10 s.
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
            assignor: "uniform".to_owned(),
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
