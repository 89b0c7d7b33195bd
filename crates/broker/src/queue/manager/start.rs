//! Where a queue starts in its topics.
//!
//! The start is stored with the topic in the group's record, as an append time. A partition looks up its offset when it gets the
//! group, before any delivery, so this needs no leader at the time of the change.
//!
//! A group that a worker has created is in its partitions already. It skips to the start before it is declared, so a change
//! that fails in between can be repeated.

use super::edit::Edit;
use crate::consent::Reach;
use crate::context::Context;
use crate::forward::RequestError;
use crate::groups::{Move, Seek, SeekTo};
use crate::queue::{Error, QueueManager};
use flotilla_machine::controller::GroupRecord;
use flotilla_types::api::QueueStart;
use flotilla_types::effect::Count;
use flotilla_types::{Failure, GroupId, Reason, TimestampMs, TopicName};
use std::collections::BTreeSet;

/// The start of one edit.
#[derive(Clone, Debug)]
pub(in crate::queue) struct Start {
    /// The time until which records are skipped.
    pub after: Option<TimestampMs>,
    /// The topics to which it applies.
    pub topics: BTreeSet<TopicName>,
    /// Whether the group has started in some of them, because a worker has created it.
    pub has_started: bool,
}

impl QueueManager {
    /// The time until which an edit skips records.
    pub(super) fn start_time(&self, edit: &Edit) -> Result<Option<TimestampMs>, Error> {
        let now = self.clock.wall();
        match edit.start {
            QueueStart::End => Ok(Some(now)),
            QueueStart::At(time) if time > now => {
                let ahead =
                    flotilla_types::duration::format(std::time::Duration::from_millis(time.abs_diff(now)));
                let message =
                    format!("start is {ahead} in the future, expected an earlier time, end or oldest");
                Err(Error::remote(Failure::new(Reason::InvalidArgument, message).with("field", "start")))
            }
            QueueStart::At(time) => Ok(Some(time.saturating_sub(1))),
            _ => Ok(edit.start_after),
        }
    }

    /// The start of an edit that changes the `old` record to the `new` one.
    pub(super) fn plan_start(
        &self,
        after: Option<TimestampMs>,
        (old, new): (&GroupRecord, &GroupRecord),
    ) -> Start {
        let is_implicit = |record: &GroupRecord| record.definition.settings.implicit.is_some();
        let has_started = !old.topics.is_empty() && is_implicit(old) && !is_implicit(new);
        let topics = new.topics.keys().filter(|id| has_started || !old.topics.contains_key(id));
        Start { after, topics: self.topic_names(topics.copied().collect()), has_started }
    }

    /// Reviews the removal of the jobs that a group has before its start.
    #[crate::boxed]
    pub(super) async fn review_start(
        &self,
        context: &Context,
        group: &GroupId,
        start: &Start,
    ) -> Result<(), Error> {
        let moves = self.seek_to_start(group, start, true).await?;
        let effects = self.seek_effects(context, group, &moves, Reach::Implied).await;
        context.review(effects, false).map_err(Error::remote)
    }

    /// Removes the jobs that a group has before its start. Fails unless all partitions respond.
    #[crate::boxed]
    pub(super) async fn seek_to_start(
        &self,
        group: &GroupId,
        start: &Start,
        validate_only: bool,
    ) -> Result<Vec<Move>, Error> {
        let Some(after) = start.after.filter(|_| start.has_started) else { return Ok(Vec::new()) };
        let seek =
            Seek { group: group.clone(), partitions: Vec::new(), to: SeekTo::Time(after + 1), validate_only };
        let mut seeked =
            self.seek_queue_group(&Context::administrator(), &seek, false).await?.unwrap_or_default();
        seeked.errors.pop().map_or(Ok(seeked.moves), |partition| Err(Error::remote(partition.failure)))
    }

    /// The stored records that a group receives because of an edit. `None` if its start applies to no topic.
    #[crate::boxed]
    pub(in crate::queue) async fn count_existing(
        &self,
        edit: &Edit,
        record: &GroupRecord,
        start: &Start,
    ) -> Option<Count> {
        if start.topics.is_empty() && edit.planned_topic.is_none() {
            return None;
        }
        if edit.start == QueueStart::End {
            return Some(Count::Exact(0));
        }
        let settings = &record.definition.settings;
        let skips_some = settings.filter.is_some() || settings.is_unique() || start.has_started;
        Some(self.count_appended(&start.topics, start.after, skips_some).await)
    }
}
