//! A request to consume in a group, for a caller that only acknowledges records. `ledger` decides what is committed.
//!
//! Acknowledging records instead of offsets lets a caller process them concurrently, and a late acknowledgement cannot undo a
//! seek. Each stream's IDs start at a random number, which makes those of other streams invalid without shared state. A
//! rebalance waits for delivered records, so their number follows the caller's rate.

pub(crate) mod ledger;
mod window;

use super::feed::{ReadLimits, Skipped};
use super::{Gateway, Partition, count_or};
use crate::admin::Error;
use crate::browse::Record;
use crate::core::reserve::{SUBSCRIPTIONS_MAX, Table};
use crate::forward::RequestError;
use flotilla_filter::Filter;
use flotilla_types::{Failure, GroupId, MemberId, Reason, TopicName, duration, limits};
use futures::stream::BoxStream;
use std::time::Duration;
use tokio::sync::mpsc;

const DEFAULT_UNACKNOWLEDGED: usize = 1000;
const UNACKNOWLEDGED_MAX: usize = 10_000;
const DEFAULT_ACK_TIMEOUT: Duration = Duration::from_secs(300);
/// Proxies end a stream without data after 30 to 60 seconds. They do not count the pings of HTTP/2.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(15);
const ACK_TIMEOUT_MIN: Duration = Duration::from_secs(1);
const ACK_TIMEOUT_MAX: Duration = Duration::from_secs(12 * 3600);

/// A request to consume in a group.
#[derive(Clone, Debug)]
pub struct Subscribe {
    pub group: GroupId,
    pub topics: Vec<TopicName>,
    /// `None` selects a random ID.
    pub member: Option<MemberId>,
    /// Shown in the description of the group.
    pub client_id: String,
    /// Whether a new group skips the existing records.
    pub start_at_end: bool,
    /// The filter that the group must have. `None` accepts any.
    pub filter: Option<Filter>,
    /// 0 selects a limit that follows the rate of acknowledgements.
    pub max_unacknowledged: usize,
    /// After this time, the oldest unacknowledged record is delivered again. Without any acknowledgement, the stream fails.
    pub ack_timeout: Option<Duration>,
    /// What the caller accepts.
    pub limits: ReadLimits,
}

/// The IDs of processed records. When the stream ends or fails, the member commits and leaves.
pub type Acks = BoxStream<'static, Result<Vec<u64>, Failure>>;

/// The updates of a subscription. An error is the last item. Dropping the receiver ends the subscription.
pub type Subscribed = mpsc::Receiver<Result<Update, Failure>>;

/// One response of a subscription.
#[derive(Clone, Debug, Default)]
pub struct Update {
    /// Each with the ID that acknowledges it.
    pub records: Vec<(u64, TopicName, Record)>,
    /// Set in the first update, and when the member's partitions change.
    pub assignment: Option<Vec<Partition>>,
    /// Set only with [`ReadLimits::skip_deleted`].
    pub skipped: Vec<Skipped>,
}

/// Adds an empty update after each idle interval.
pub fn with_keepalives(updates: Subscribed) -> BoxStream<'static, Result<Update, Failure>> {
    Box::pin(futures::stream::unfold(updates, |mut updates| async move {
        let update = tokio::time::timeout(KEEPALIVE_INTERVAL, updates.recv()).await;
        Some((update.unwrap_or_else(|_| Some(Ok(Update::default())))?, updates))
    }))
}

impl Gateway {
    /// Validates a request. Returns the timeout for acknowledgements.
    pub async fn admit_subscription(&self, request: &Subscribe) -> Result<Duration, Error> {
        count_or(
            "max_unacknowledged",
            request.max_unacknowledged,
            DEFAULT_UNACKNOWLEDGED,
            UNACKNOWLEDGED_MAX,
        )?;
        let ack_timeout = request.ack_timeout.unwrap_or(DEFAULT_ACK_TIMEOUT);
        if !(ACK_TIMEOUT_MIN..=ACK_TIMEOUT_MAX).contains(&ack_timeout) {
            let range = format!(
                "expected {} to {}",
                duration::format(ACK_TIMEOUT_MIN),
                duration::format(ACK_TIMEOUT_MAX)
            );
            return Err(Error::invalid("ack_timeout", ack_timeout, range));
        }
        if !(1..=limits::SUBSCRIPTION_MAX_TOPICS).contains(&request.topics.len()) {
            let message = format!(
                "the subscription has {} topics, expected 1 to {}",
                request.topics.len(),
                limits::SUBSCRIPTION_MAX_TOPICS
            );
            return Err(Error::remote(
                Failure::new(Reason::InvalidArgument, message).with("field", "topics"),
            ));
        }
        for topic in &request.topics {
            self.find_topic(topic).await?;
        }
        let overloaded = |message: String| {
            Error::remote(Failure::new(Reason::Overloaded, message).retry_after(Duration::from_secs(1)))
        };
        let counts = self.core.notices.subscriptions.lock();
        let table = Table::subscriptions(&counts);
        let (used, reserve) = (table.used(), self.core.reserve());
        if used >= reserve.capacity(SUBSCRIPTIONS_MAX) {
            return Err(overloaded(format!(
                "the node has {used} subscriptions, which is its limit; use another node"
            )));
        }
        table.admit(request.group.as_str(), &reserve).map_err(|failure| overloaded(failure.message))?;
        Ok(ack_timeout)
    }
}
