//! A consumer group member that runs on the node, on behalf of a caller that only acknowledges records.
//!
//! Each member is a task, so its heartbeats continue while the caller does not read, and it can commit and leave after
//! the caller has gone. `ledger` decides what is committed, and `member` talks to the coordinator and the leaders.

mod ledger;
mod member;

use super::feed::{ReadLimits, Skipped};
use super::{Partition, count_or};
use crate::admin::Error;
use crate::broker::Broker;
use crate::browse::Record;
use crate::context::Context;
use crate::forward::RequestError;
use flotilla_filter::Filter;
use flotilla_types::{Failure, GroupId, MemberId, Reason, TopicName, duration, limits};
use futures::stream::BoxStream;
use member::Member;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;

const DEFAULT_UNACKNOWLEDGED: usize = 1000;
const UNACKNOWLEDGED_MAX: usize = 10_000;
const DEFAULT_ACK_TIMEOUT: Duration = Duration::from_secs(300);
const ACK_TIMEOUT_MIN: Duration = Duration::from_secs(1);
const ACK_TIMEOUT_MAX: Duration = Duration::from_secs(12 * 3600);
/// The subscriptions of one node.
const SUBSCRIPTIONS_MAX: i64 = 4096;

/// A request to consume in a group.
#[derive(Clone, Debug)]
pub struct Subscribe {
    /// The group.
    pub group: GroupId,
    /// The topics.
    pub topics: Vec<TopicName>,
    /// `None` selects a random ID.
    pub member: Option<MemberId>,
    /// Shown in the description of the group.
    pub client_id: String,
    /// Whether a new group skips the existing records.
    pub start_at_end: bool,
    /// The filter that the group must have. `None` accepts any.
    pub filter: Option<Filter>,
    /// 0 selects the default.
    pub max_unacknowledged: usize,
    /// How long records may be outstanding without any acknowledgement.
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

impl Subscribe {
    /// Validates the request, and starts the member. The caller has authorized it.
    pub(crate) async fn start(
        mut self,
        broker: &Arc<Broker>,
        context: &Context,
        acks: Acks,
    ) -> Result<Subscribed, Error> {
        let core = &broker.core;
        self.max_unacknowledged = count_or(
            "max_unacknowledged",
            self.max_unacknowledged,
            DEFAULT_UNACKNOWLEDGED,
            UNACKNOWLEDGED_MAX,
        )?;
        let ack_timeout = self.ack_timeout.unwrap_or(DEFAULT_ACK_TIMEOUT);
        if !(ACK_TIMEOUT_MIN..=ACK_TIMEOUT_MAX).contains(&ack_timeout) {
            let range = format!(
                "expected {} to {}",
                duration::format(ACK_TIMEOUT_MIN),
                duration::format(ACK_TIMEOUT_MAX)
            );
            return Err(Error::invalid("ack_timeout", ack_timeout, range));
        }
        if !(1..=limits::SUBSCRIPTION_MAX_TOPICS).contains(&self.topics.len()) {
            let message = format!(
                "the subscription has {} topics, expected 1 to {}",
                self.topics.len(),
                limits::SUBSCRIPTION_MAX_TOPICS
            );
            return Err(Error::remote(
                Failure::new(Reason::InvalidArgument, message).with("field", "topics"),
            ));
        }
        for topic in &self.topics {
            broker.gateway.find_topic(topic).await?;
        }
        if core.metrics.subscriptions.get() >= SUBSCRIPTIONS_MAX {
            let message = format!(
                "the node has {SUBSCRIPTIONS_MAX} subscriptions, which is its limit; use another node"
            );
            return Err(Error::remote(
                Failure::new(Reason::Overloaded, message).retry_after(Duration::from_secs(1)),
            ));
        }
        let (updates, subscribed) = mpsc::channel(1);
        let member = Member::new(Arc::clone(broker), context, self, ack_timeout);
        core.background.spawn(async move {
            if let Err(failure) = member.run(acks, &updates).await {
                updates.send(Err(super::without_redirect(failure))).await.ok();
            }
        });
        Ok(subscribed)
    }
}
