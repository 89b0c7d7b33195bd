//! The third step: migrates the queue groups that earlier releases have stored in a partition, and gives them records.
//!
//! A partition's leader proposes these commands before it serves a group:
//!
//! 1. `AdoptLevel`, from which the partition accepts every result of a worker.
//! 2. If the group has never been defined, a release of each job that a worker may hold. Such a group has no replicated
//!    leases, only its *reach*, an upper bound on the delivered offsets. A release invalidates the delivery id, and uses no
//!    attempt.
//! 3. `Define`, with the definition that the partition already has, so that deliveries need no controller.
//!
//! Nothing is delivered before the last command, so a leader that succeeds an interrupted one can repeat the releases. The
//! leases of a defined group are replicated, and stay valid. `queue/manager/sync` then adds the group to the controller.
//! Requests that only read the replicated state, such as statistics and retention, work before and after each command.

use super::QUEUE_MIGRATION;
use crate::core::Core;
use crate::queue::{Error, LETTERS_GROUP, QueueManager, configure, read_queue, released};
use flotilla_machine::Command as Entry;
use flotilla_machine::controller::{self, GroupRecord};
use flotilla_machine::queue::{Command, Queue};
use flotilla_raft::Shard;
use flotilla_types::error::Describe;
use flotilla_types::{FeatureLevel, GroupId, LogIndex, Offset, TimestampMs, TopicName};
use std::collections::BTreeSet;
use std::sync::Arc;
use tokio::sync::oneshot;

/// The number of jobs that one command releases.
pub(super) const RELEASES_MAX: usize = 4_096;
/// The number of groups that one request lists.
const PAGE_SIZE: u32 = 1_000;

impl QueueManager {
    /// Returns once a partition that this node leads has migrated the group, or at once if it lacks the group. The caller
    /// must hold neither a sync lock nor the takeover lock.
    #[crate::boxed]
    pub(crate) async fn migrate_group(&self, shard: &Arc<Shard>, group: &GroupId) -> Result<(), Error> {
        if is_migrated(shard, group) {
            return Ok(());
        }
        // Otherwise `Define` could revert a change of the group, or its deletion.
        let syncing = Arc::clone(self.local.sync_lock(shard.id())).lock_owned().await;
        let (core, shard, group) = (Arc::clone(&self.core), Arc::clone(shard), group.clone());
        let (done, result) = oneshot::channel();
        // Callers with a short timeout would start a large backlog over and over.
        self.background.spawn(async move {
            _ = done.send(migrate(&core, &shard, &group).await);
            drop(syncing);
        });
        match result.await {
            Ok(Err(error)) if !error.describe().outcome_unknown => Err(error),
            Ok(Ok(())) => Ok(()),
            // The caller's own request has had no effect.
            _ => Err(Error::Unavailable("the migration of its queue group was interrupted".to_owned())),
        }
    }

    /// Builds a record from the partitions that respond. After the migration, only restored topics need to be queried.
    #[crate::boxed]
    pub(crate) async fn survey_group(&self, group: &GroupId) -> Result<GroupRecord, Error> {
        let (routes, mut record) = (self.routes(), GroupRecord::default());
        let restoring =
            routes.topics.values().filter(|topic| topic.is_restoring).map(|topic| topic.name.clone());
        let topics: Option<BTreeSet<TopicName>> = self.has_queue_records().then(|| restoring.collect());
        let partitions = self.stats_within(group, topics.as_ref(), None).await?;
        let Some(definition) = self.definition_among(group, &partitions).await? else { return Ok(record) };
        record.definition = definition;
        for stats in partitions {
            if let Some((summary, topic)) =
                stats.summary.ok().filter(|of| of.is_there).zip(routes.topics.get(&stats.topic))
            {
                record.topics.insert(topic.id, record.definition.settings.start_after);
                record.definition.paused_until = record.definition.paused_until.max(summary.paused_until);
            }
        }
        Ok(record)
    }

    /// On the controller's leader, ends the migration once the leaders of all partitions have registered their groups.
    pub(crate) async fn migrate_groups(&self) -> Result<(), Error> {
        if !self.read_controller(|state| state.settings().contains_key(QUEUE_MIGRATION))? {
            return Ok(());
        }
        let mut after = None;
        loop {
            let (found, unchecked) = self.list_in_partitions(after, PAGE_SIZE, self.peers.timeout).await;
            let has_all = found
                .iter()
                .all(|(group, listed)| listed.topics.is_subset(&self.topics_of(&self.queue_record(group))));
            if !has_all || !unchecked.is_empty() {
                return Err(Error::Unavailable("a partition has not registered its queue groups".to_owned()));
            }
            // The next page starts after the last group that every node has covered.
            after = found.into_keys().nth(PAGE_SIZE as usize);
            if after.is_none() {
                break;
            }
        }
        self.command(controller::Command::SetSetting { name: QUEUE_MIGRATION.to_owned(), value: None })
            .await?;
        tracing::info!("migrated all queue groups");
        Ok(())
    }
}

/// Whether the partition has applied a `Define` for the group.
fn is_defined(queue: &Queue) -> bool {
    queue.tracking().is_some()
}

pub(super) fn is_migrated(shard: &Shard, group: &GroupId) -> bool {
    let has_level = shard.read(flotilla_machine::Shard::level) >= FeatureLevel::OLDEST;
    read_queue(shard, group, is_defined).is_none_or(|is_defined| is_defined && has_level)
}

/// The caller holds the partition's sync lock.
async fn migrate(core: &Core, shard: &Shard, group: &GroupId) -> Result<(), Error> {
    if is_migrated(shard, group) {
        return Ok(());
    }
    // Also if the partition has the level: an earlier proposal whose caller has timed out is applied before this one.
    core.outcome(shard, Entry::AdoptLevel(FeatureLevel::OLDEST)).await?;
    let (mut from, mut jobs) = (Offset(0), 0);
    while let Some(command) = next_command(shard, group, &mut from, core.clock.wall()) {
        if let Command::Settle { settlements, .. } = &command {
            jobs += settlements.len();
        }
        configure(core, shard, command).await?;
    }
    tracing::info!(%group, shard = %shard.id(), released = jobs, "migrated a queue group");
    Ok(())
}

/// The next releases from `from` on, which it advances, or else the definition. `None` if the group is defined or deleted.
fn next_command(shard: &Shard, group: &GroupId, from: &mut Offset, now: TimestampMs) -> Option<Command> {
    // The internal group of a dead-letter topic has no workers, and no job behind an open transaction has been delivered.
    let end = if group.as_str() == LETTERS_GROUP { Offset(0) } else { shard.progress().last_stable };
    shard.read(|state| {
        let partition = state.partition()?;
        let queue = partition.queues().get(group).filter(|queue| !is_defined(queue))?;
        let range = (*from, end.min(queue.reach()));
        let held: Vec<_> =
            possibly_held(queue, range, partition.log_time().max(now)).take(RELEASES_MAX).collect();
        let group = group.clone();
        let Some((last, _)) = held.last() else {
            return Some(Command::Define {
                group,
                definition: Box::new(queue.definition()),
                start: Offset(0),
                now,
            });
        };
        *from = last.next();
        Some(Command::Settle {
            group,
            settlements: held.into_iter().map(released).collect(),
            reach: Offset(0),
            now,
        })
    })
}

/// The deliveries that may be in progress in a range. A job in its backoff has none, and a release would end that backoff.
/// The transaction of a pending settlement ends its delivery.
fn possibly_held(
    queue: &Queue,
    (from, to): (Offset, Offset),
    now: TimestampMs,
) -> impl Iterator<Item = (Offset, LogIndex)> {
    let open = std::iter::successors(Some(queue.next_open(from)), |last| Some(queue.next_open(last.next())));
    open.take_while(move |offset| *offset < to).filter(|offset| queue.pending(*offset).is_none()).filter_map(
        move |offset| match queue.record(offset) {
            Some(record) => {
                (record.dead.is_none() && record.ready_at <= now).then_some((offset, record.since))
            }
            None => Some((offset, LogIndex(0))),
        },
    )
}
