//! Derives the commands that make a partition or a coordinator consistent with the forced shards.

use super::RecoveryManager;
use super::contents::{Ends, offsets_beyond};
use crate::core::control::{Error, ShardLeader};
use crate::forward::{Retry, Wire, declare_request};
use flotilla_machine::groups::{self, OffsetCommit};
use flotilla_machine::partitions::{Marker, Seal};
use flotilla_machine::{Command, Shard as State, transactions};
use flotilla_types::limits::OFFSET_COMMITS_MAX;
use flotilla_types::{
    GroupId, LogId, Offset, ProducerEpoch, ProducerId, ShardId, TimestampMs, TransactionalId,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::ops::Range;

/// The changes to one shard. Repeating them before the forced partitions are available has no further effect.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Amendment {
    pub markers: Vec<EndMarker>,
    pub aborts: Vec<TransactionalId>,
    /// Committed offsets beyond these ends move back.
    pub ends: Ends,
    /// Deletes all transactional ids, so that their next producers get new producer ids. A forced coordinator may have
    /// lost epochs that partitions have seen.
    pub forget_ids: bool,
    /// The offsets of compacted records that no survivor has.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub lost_ranges: Vec<Range<Offset>>,
    /// Starts a new history of a partition. The value is the time at which its topic was created.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub new_history: Option<TimestampMs>,
}

/// Ends a transaction in a partition, or in a group of a coordinator.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct EndMarker {
    pub group: Option<GroupId>,
    pub producer: ProducerId,
    pub epoch: ProducerEpoch,
    pub commit: bool,
}

declare_request! {
    /// Amends a shard that has a majority.
    struct AmendShard { shard: ShardId, amendment: Amendment }
    wire: Wire::new("AmendShard", "Amended"),
    leader: ShardLeader = |request| ShardLeader(request.shard),
    retry: |_| Retry::InDoubt,
    handle: |request, recovery: &RecoveryManager| -> usize {
        let shard = recovery.core.confirmed_shard(request.shard).await;
        let shard = shard.ok_or_else(|| Error::shard_unavailable(request.shard, "leadership moved"))?;
        let commands = request.amendment.commands(shard.read(State::clone), recovery.core.clock.wall())?;
        let count = commands.len();
        for command in commands {
            recovery.core.outcome(&shard, command).await?;
        }
        Ok(count)
    }
}

/// The command after which a partition reads all records of its remote chunks from there, instead of from its log.
pub(crate) fn skip_sealed_entries(state: &State) -> Option<Command> {
    let partition = state.partition()?;
    let (sealed_to, now) = (partition.sealed_to(), state.log_time().unwrap_or_default());
    let seal = Seal { remove: Vec::new(), add: Vec::new(), sealed_to, entries_start: sealed_to, now };
    (partition.entries_start() < sealed_to).then_some(Command::SealRemote(seal))
}

/// Commands, and a copy of the state with them applied.
struct Script {
    state: State,
    commands: Vec<Command>,
}

impl Amendment {
    pub fn commands(&self, state: State, now: TimestampMs) -> Result<Vec<Command>, Error> {
        let now = now.max(state.log_time().unwrap_or_default());
        let mut script = Script { state, commands: Vec::new() };
        for EndMarker { group, producer, epoch, commit } in self.markers.iter().cloned() {
            script.push(match group {
                Some(group) => {
                    Command::Group(groups::Command::EndTransaction { group, producer, epoch, commit, now })
                }
                None => Command::EndTransaction(Marker { producer, epoch, commit, now }),
            })?;
        }
        for id in self.aborts.iter().cloned() {
            script.push(Command::Transaction(transactions::Command::Abort { id, now }))?;
        }
        script.drop_ranges(&self.lost_ranges, now)?;
        if let Some(empty_since) = self.new_history {
            script.push(Command::StartHistory { empty_since })?;
        }
        script.rewind_groups(&self.ends, now)?;
        if self.forget_ids {
            script.forget_ids(now)?;
        }
        Ok(script.commands)
    }
}

impl Script {
    fn push(&mut self, command: Command) -> Result<(), Error> {
        let at = self
            .state
            .applied()
            .map_or_else(LogId::default, |last| LogId { index: last.index.next(), ..last });
        self.state.apply(at, &command).map_err(|broken| Error::Refused(broken.to_string()))?;
        self.commands.push(command);
        Ok(())
    }

    fn drop_ranges(&mut self, lost: &[Range<Offset>], now: TimestampMs) -> Result<(), Error> {
        let Some(last) = lost.last() else { return Ok(()) };
        // Without chunks, the loss is a prefix of the log. The partition may have queue groups, which cannot read gaps.
        if self.state.partition().is_some_and(|partition| partition.chunks().is_empty()) {
            return self.push(Command::Discard { log_start: last.end, now });
        }
        self.push(Command::DropChunks {
            ranges: lost.iter().map(|range| (range.start, range.end)).collect(),
            now,
        })
    }

    fn rewind_groups(&mut self, ends: &Ends, now: TimestampMs) -> Result<(), Error> {
        let mut seeks: BTreeMap<GroupId, Vec<OffsetCommit>> = BTreeMap::new();
        for (group, (topic, partition), _, end) in
            self.state.coordinator().into_iter().flat_map(|c| offsets_beyond(c, ends))
        {
            let commit =
                OffsetCommit { topic, partition, offset: end, leader_epoch: None, metadata: String::new() };
            seeks.entry(group.clone()).or_default().push(commit);
        }
        for (group, offsets) in seeks {
            for chunk in offsets.chunks(OFFSET_COMMITS_MAX) {
                self.push(Command::Group(groups::Command::Seek {
                    group: group.clone(),
                    offsets: chunk.to_vec(),
                    now,
                }))?;
            }
        }
        Ok(())
    }

    /// The recovery has written the markers, so the coordinator sends none.
    fn forget_ids(&mut self, now: TimestampMs) -> Result<(), Error> {
        let Some(known) = self.state.coordinator().map(|coordinator| coordinator.transactions().clone())
        else {
            return Ok(());
        };
        for (id, _) in known.ongoing() {
            self.push(Command::Transaction(transactions::Command::Abort { id: id.clone(), now }))?;
        }
        for (id, transaction) in known.ongoing().chain(known.ending()) {
            self.push(Command::Transaction(transactions::Command::Settled {
                id: id.clone(),
                epoch: transaction.decision().map_or(transaction.epoch(), |decision| decision.epoch),
                partitions: transaction.partitions().keys().copied().collect(),
                groups: transaction.groups().clone(),
                now,
            }))?;
        }
        // An id is forgotten only if it was last used before the command's time, which a reset of the log time can precede.
        let now = known
            .iter()
            .map(|(_, transaction)| transaction.touched_at())
            .fold(now, i64::max)
            .saturating_add(1);
        let mut remaining = known.len();
        while remaining > 0 {
            self.push(Command::Transaction(transactions::Command::Forget { retention_ms: 0, now }))?;
            let left = self.state.coordinator().map_or(0, |coordinator| coordinator.transactions().len());
            remaining = if left < remaining { left } else { 0 };
        }
        Ok(())
    }
}
