//! Limits the size of a coordinator's committed offsets, and keeps the reserves of its offsets, groups and members. Existing
//! offsets can always advance.

use super::abandoned::is_abandoned;
use super::lead::look;
use super::{Error, GroupCoordinator};
use crate::core::notices::OffsetsUsage;
use crate::core::reserve::Table;
use crate::forward::RequestError;
use flotilla_machine::groups::classic::{JoinAs, Request};
use flotilla_machine::groups::{Command, Group, Groups, OffsetCommit, Refusal};
use flotilla_raft::Shard;
use flotilla_types::{Clock, GroupId, ShardId, TimestampMs};
use std::time::Duration;

/// Offsets are measured periodically, and whenever they may have grown by this fraction of their limit.
const MEASUREMENT_DIVISOR: usize = 100;
/// A refusal rests on a measurement of at most this age, so that deleting groups takes effect soon.
const REFUSAL_AGE_MAX: Duration = Duration::from_secs(1);
/// The size of an offset in a checkpoint, without its group's name and its metadata.
const OFFSET_BYTES: usize = 48;
/// Metadata may always grow to this length, because clients store numbers in it.
const SHORT_METADATA_BYTES: usize = 64;

/// The size of a group's offsets. That of an abandoned group is estimated from its first one.
pub(super) fn offsets_size(id: &GroupId, group: &Group, now: TimestampMs) -> usize {
    let mut sizes =
        group.offsets().values().map(|offset| OFFSET_BYTES + id.as_str().len() + offset.metadata.len());
    if is_abandoned(group, now) { sizes.next().unwrap_or(0) * group.offsets().len() } else { sizes.sum() }
}

pub(crate) fn measure_offsets(groups: &Groups, max: usize, clock: &dyn Clock) -> OffsetsUsage {
    let (now, mut sizes, mut abandoned) = (clock.wall(), Vec::new(), 0);
    for (id, group) in groups.iter() {
        let size = offsets_size(id, group, now);
        abandoned += if is_abandoned(group, now) { size } else { 0 };
        sizes.push((id.as_str(), size));
    }
    let used: usize = sizes.iter().map(|(_, size)| size).sum();
    let groups =
        sizes.into_iter().filter(|_| used >= max / 2).map(|(name, size)| (name.into(), size)).collect();
    OffsetsUsage { measured_at: clock.monotonic(), used, abandoned, groups, admitted: 0 }
}

pub(crate) fn offsets_table(usage: &OffsetsUsage, max: usize) -> Table<'_> {
    Table::new("offsets_bytes", usage.used, max, usage.groups.iter().map(|(name, size)| (&**name, *size)))
}

impl GroupCoordinator {
    pub(super) fn check_capacity(&self, shard: &Shard, id: &GroupId, command: &Command) -> Result<(), Error> {
        let adds_member = matches!(command, Command::Classic { request, .. }
            if matches!(&**request, Request::Join(join) if join.join_as != JoinAs::Known));
        let may_create = adds_member
            || !commits(command).is_empty()
            || matches!(
                command,
                Command::Join(_)
                    | Command::KafkaJoin(..)
                    | Command::InitFilter { .. }
                    | Command::SetFilter { create: true, .. }
            );
        if !may_create {
            return Ok(());
        }
        self.adopt_level(shard);
        let admit = |table: Table<'_>| table.admit(id.as_str(), &self.reserve()).map_err(Error::remote);
        look(shard, |groups| {
            if groups.get(id).is_none() {
                admit(Table::groups(groups))?;
                // A refusal is fatal for a Kafka client, so the members of an existing group can always restart.
                if adds_member {
                    admit(Table::member_bytes(groups))?;
                }
            }
            match growth(groups, id, commits(command)) {
                0 => Ok(()),
                bytes => self.admit_offsets(shard.id(), groups, id, bytes),
            }
        })?
    }

    fn admit_offsets(
        &self,
        shard: ShardId,
        groups: &Groups,
        id: &GroupId,
        bytes: usize,
    ) -> Result<(), Error> {
        let (max, now) = (self.config.groups.offsets_bytes.get(), self.clock.monotonic());
        let mut measured = self.notices.offsets.lock();
        let usage = measured.entry(shard).or_insert_with(|| measure_offsets(groups, max, &*self.clock));
        let may_refuse = usage.used >= max - max / 100 * self.config.reserve_percent as usize;
        if usage.admitted > max / MEASUREMENT_DIVISOR
            || (may_refuse && now.since(usage.measured_at) > REFUSAL_AGE_MAX)
        {
            *usage = measure_offsets(groups, max, &*self.clock);
        }
        if usage.used >= self.reserve().capacity(max) {
            let what =
                "the bytes of the coordinator's offsets (broker.groups.offsets_bytes; delete unused groups)";
            return Err(Error::Rules(Box::new(Refusal::LimitReached { what, limit: max as u64 })));
        }
        offsets_table(usage, max).admit(id.as_str(), &self.reserve()).map_err(Error::remote)?;
        usage.admitted += bytes;
        Ok(())
    }
}

fn growth(groups: &Groups, id: &GroupId, commits: &[OffsetCommit]) -> usize {
    let group = groups.get(id);
    let sizes = commits.iter().map(|commit| {
        match group.and_then(|group| group.offset(commit.topic, commit.partition)) {
            Some(before) => {
                commit.metadata.len().saturating_sub(before.metadata.len().max(SHORT_METADATA_BYTES))
            }
            None => OFFSET_BYTES + id.as_str().len() + commit.metadata.len(),
        }
    });
    sizes.sum()
}

fn commits(command: &Command) -> &[OffsetCommit] {
    match command {
        Command::Commit { offsets, .. }
        | Command::CommitPending { offsets, .. }
        | Command::Seek { offsets, .. } => offsets,
        Command::CommitKafkaPending { commit, .. } => &commit.offsets,
        Command::Classic { request, .. } => match &**request {
            Request::Commit(commit) => &commit.offsets,
            _ => &[],
        },
        _ => &[],
    }
}
