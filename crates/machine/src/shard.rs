//! A shard of any kind: dispatches each entry to the rules of its kind and extends the hash chain.

use crate::chain::{Chain, Mark};
use crate::command::Command;
use crate::controller::{Controller, RestoredCluster, SKIPPED_INDEXES};
use crate::coordinator::Coordinator;
use crate::outcome::{Applied, Broken, Outcome, PurgeTo};
use crate::partitions::Partition;
use crate::row::{self, Row, RowKind};
use bytes::Bytes;
use flotilla_types::{
    FeatureLevel, LogId, LogIndex, Mutant, NodeId, ReplicaId, ShardId, StoreId, Term, TimestampMs, WriteSet,
    planted,
};
use std::collections::BTreeMap;
use xxhash_rust::xxh3::Xxh3;

/// What a shard is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Cluster metadata.
    Controller,
    /// Records.
    Partition,
    /// Groups and transactions.
    Coordinator,
}

impl Kind {
    /// The kind of the shard with this number; `None` for numbers that are not in use.
    pub const fn of(shard: ShardId) -> Option<Self> {
        match shard {
            ShardId::CONTROLLER => Some(Self::Controller),
            shard if shard.is_partition() => Some(Self::Partition),
            _ => Some(Self::Coordinator),
        }
    }
}

/// The state of one shard, as of the last entry applied.
#[derive(Clone, Debug, PartialEq)]
pub struct Shard {
    chain: Chain,
    /// Set by [`Command::AdoptLevel`]. The controller has the cluster's level instead.
    level: FeatureLevel,
    rules: Rules,
    /// Once broken, always broken: the state may be half changed and must not be used again.
    broken: Option<Broken>,
}

#[derive(Clone, Debug, PartialEq)]
enum Rules {
    Controller(Box<Controller>),
    Partition(Box<Partition>),
    Coordinator(Box<Coordinator>),
}

/// The result of a command, without the chain's rows.
pub(crate) struct Ruled {
    pub outcome: Outcome,
    pub changes: WriteSet,
    pub checkpoint: bool,
    pub purge_to: Option<PurgeTo>,
}

impl Ruled {
    /// A result that changes nothing.
    pub fn unchanged(outcome: Outcome) -> Self {
        Self { outcome, changes: WriteSet::default(), checkpoint: false, purge_to: None }
    }
}

impl Shard {
    /// A shard that has applied nothing.
    pub fn new(kind: Kind) -> Self {
        let rules = match kind {
            Kind::Controller => Rules::Controller(Box::default()),
            Kind::Partition => Rules::Partition(Box::default()),
            Kind::Coordinator => Rules::Coordinator(Box::default()),
        };
        Self { chain: Chain::default(), level: crate::level::BASE, rules, broken: None }
    }

    /// Loads a shard from the rows of [`Shard::rows`], or from those that its change sets left in the store.
    /// No rows make a new shard.
    pub fn load(kind: Kind, rows: &[(Bytes, Bytes)]) -> Result<Self, Broken> {
        let mut shard = Self::new(kind);
        for (key, value) in rows {
            let row = Row::read(key, value)?;
            match (&mut shard.rules, row.kind) {
                (_, RowKind::Position | RowKind::Mark) => shard.chain.load(row)?,
                (Rules::Controller(controller), _) => controller.load(row)?,
                (_, RowKind::Level) => {
                    shard.set_level(FeatureLevel(row.id_none().and_then(|()| row.value())?));
                }
                (Rules::Partition(partition), _) => partition.load(row)?,
                (Rules::Coordinator(coordinator), _) => coordinator.load(row)?,
            }
        }
        match &mut shard.rules {
            Rules::Controller(controller) => controller.check_loaded()?,
            Rules::Partition(partition) => partition.check_loaded()?,
            Rules::Coordinator(coordinator) => coordinator.check_loaded()?,
        }
        if !rows.is_empty() && shard.chain.last().is_none() {
            return Err(Broken::new("state rows without a position"));
        }
        Ok(shard)
    }

    /// Applies the committed entry `at`, which must follow the last one. After [`Broken`] every further call
    /// returns the same: load the shard again from an intact state.
    pub fn apply(&mut self, at: LogId, command: &Command) -> Result<Applied, Broken> {
        self.guarded(|shard| {
            shard.chain.check_follows(at)?;
            let ruled = match (command, &mut shard.rules) {
                (Command::Audit { at, chain }, _) => Ruled::unchanged(shard.chain.audit(*at, *chain)?),
                (Command::Controller(command), Rules::Controller(controller)) => {
                    controller.apply(at, command)?
                }
                (_, Rules::Controller(_)) => Ruled::unchanged(Outcome::Misdirected),
                (Command::AdoptLevel(level), _) => shard.adopt_level(*level),
                (command, Rules::Coordinator(coordinator)) => coordinator.apply(at, command),
                (command, Rules::Partition(partition)) => partition.apply(at, command)?,
            };
            Ok(shard.finish(at, Some(command), ruled))
        })
    }

    /// Skips one of Raft's own entries (blank, membership): the chain is extended, nothing else happens.
    pub fn skip(&mut self, at: LogId) -> Result<Applied, Broken> {
        self.guarded(|shard| {
            shard.chain.check_follows(at)?;
            Ok(shard.finish(at, None, Ruled::unchanged(Outcome::Noop)))
        })
    }

    /// Turns the controller's state into that of a forced recovery, as of an entry of `term` far beyond the last one. The
    /// result must be stored as a snapshot. `lost` has a placeholder store for each lost node.
    pub fn recover_controller(
        &mut self,
        term: Term,
        survivor: ReplicaId,
        lost: &BTreeMap<NodeId, StoreId>,
    ) -> Result<LogId, Broken> {
        let (Rules::Controller(controller), Some(last)) = (&mut self.rules, self.chain.last()) else {
            return Err(Broken::new("the replica has no state of the controller"));
        };
        let skipped = if planted(Mutant::RecoveryReusesIds) { 1 } else { SKIPPED_INDEXES };
        let at = LogId { term, index: LogIndex(last.index.get().saturating_add(skipped)) };
        controller.recover(at.index, survivor, lost).map_err(|refusal| Broken::new(refusal.to_string()))?;
        self.chain.extend(at, None, &mut WriteSet::default());
        Ok(at)
    }

    /// Turns the controller's state into that of a new cluster, like [`Shard::recover_controller`].
    pub fn restore_controller(&mut self, term: Term, cluster: &RestoredCluster) -> Result<LogId, Broken> {
        let (Rules::Controller(controller), Some(last)) = (&mut self.rules, self.chain.last()) else {
            return Err(Broken::new("the backup has no state of the controller"));
        };
        let at = LogId { term, index: LogIndex(last.index.get().saturating_add(SKIPPED_INDEXES)) };
        controller.restore(at.index, cluster).map_err(|refusal| Broken::new(refusal.to_string()))?;
        self.chain.extend(at, None, &mut WriteSet::default());
        Ok(at)
    }

    /// The checkpoint from which a backup starts. `None` if it starts with the first entry.
    pub fn base_checkpoint(&self) -> Option<LogIndex> {
        match &self.rules {
            Rules::Partition(partition) => partition.base_checkpoint().map(|checkpoint| checkpoint.index),
            Rules::Controller(_) | Rules::Coordinator(_) => self.purge_to().map(|purge| purge.index),
        }
    }

    fn adopt_level(&mut self, level: FeatureLevel) -> Ruled {
        let mut ruled = Ruled::unchanged(Outcome::Noop);
        if level > self.level {
            self.set_level(level);
            row::put(&mut ruled.changes, RowKind::Level, &[], &level.get());
        }
        ruled
    }

    fn set_level(&mut self, level: FeatureLevel) {
        self.level = level;
        match &mut self.rules {
            Rules::Controller(_) => {}
            Rules::Partition(partition) => partition.set_level(level),
            Rules::Coordinator(coordinator) => coordinator.set_level(level),
        }
    }

    fn guarded(
        &mut self,
        step: impl FnOnce(&mut Self) -> Result<Applied, Broken>,
    ) -> Result<Applied, Broken> {
        if let Some(broken) = &self.broken {
            return Err(broken.clone());
        }
        step(self).inspect_err(|broken| self.broken = Some(broken.clone()))
    }

    fn finish(&mut self, at: LogId, command: Option<&Command>, ruled: Ruled) -> Applied {
        let Ruled { outcome, mut changes, checkpoint, purge_to } = ruled;
        self.chain.extend(at, command, &mut changes);
        Applied { outcome, changes, checkpoint, purge_to }
    }

    /// The whole state, in key order. What [`Shard::load`] takes, and a checkpoint's content.
    pub fn rows(&self) -> Vec<(Bytes, Bytes)> {
        let mut rows = Vec::new();
        self.chain.rows(&mut rows);
        if self.level > crate::level::BASE {
            rows.push(row::row(RowKind::Level, &[], &self.level.get()));
        }
        match &self.rules {
            Rules::Controller(controller) => controller.rows(&mut rows),
            Rules::Partition(partition) => partition.rows(&mut rows),
            Rules::Coordinator(coordinator) => coordinator.rows(&mut rows),
        }
        rows
    }

    /// The feature level that a partition or a coordinator has adopted.
    pub fn level(&self) -> FeatureLevel {
        self.level
    }

    /// The last entry applied.
    pub fn applied(&self) -> Option<LogId> {
        self.chain.last()
    }

    /// The hash chain after the last entry; see [`crate::chain`].
    pub fn chain(&self) -> u128 {
        self.chain.value()
    }

    /// The chain at recent multiples of [`crate::chain::MARK_EVERY`], oldest first.
    pub fn marks(&self) -> impl Iterator<Item = Mark> {
        self.chain.marks()
    }

    /// The audit that the leader should propose now, until it or another of the same index is applied.
    pub fn audit_due(&self) -> Option<Command> {
        self.chain.unaudited().map(|Mark { at, chain }| Command::Audit { at, chain })
    }

    /// How far the log may be purged, as last answered by [`Shard::apply`]: to do it again after a restart.
    pub fn purge_to(&self) -> Option<PurgeTo> {
        match &self.rules {
            Rules::Controller(controller) => controller.purge_to(),
            Rules::Partition(partition) => partition.purge_to(),
            Rules::Coordinator(coordinator) => coordinator.purge_to(),
        }
    }

    /// A hash over all of the state. Costs as much as [`Shard::rows`].
    pub fn hash(&self) -> u128 {
        let mut hash = Xxh3::new();
        for (key, value) in self.rows() {
            for part in [key, value] {
                hash.update(&(part.len() as u32).to_le_bytes());
                hash.update(&part);
            }
        }
        hash.digest128()
    }

    pub fn kind(&self) -> Kind {
        match self.rules {
            Rules::Controller(_) => Kind::Controller,
            Rules::Partition(_) => Kind::Partition,
            Rules::Coordinator(_) => Kind::Coordinator,
        }
    }

    /// The latest time of any command. The controller has none.
    pub fn log_time(&self) -> Option<TimestampMs> {
        self.partition().map(Partition::log_time).or_else(|| self.coordinator().map(Coordinator::log_time))
    }

    /// The partition's state, if it is one.
    pub fn partition(&self) -> Option<&Partition> {
        match &self.rules {
            Rules::Partition(partition) => Some(partition),
            Rules::Controller(_) | Rules::Coordinator(_) => None,
        }
    }

    /// The controller's state, if it is one.
    pub fn controller(&self) -> Option<&Controller> {
        match &self.rules {
            Rules::Controller(controller) => Some(controller),
            Rules::Partition(_) | Rules::Coordinator(_) => None,
        }
    }

    /// The coordinator's state, if it is one.
    pub fn coordinator(&self) -> Option<&Coordinator> {
        match &self.rules {
            Rules::Coordinator(coordinator) => Some(coordinator),
            Rules::Partition(_) | Rules::Controller(_) => None,
        }
    }

    /// Why it stopped, if it has.
    pub fn broken(&self) -> Option<&Broken> {
        self.broken.as_ref()
    }
}
