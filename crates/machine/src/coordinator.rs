//! A coordinator: consumer groups and transactional ids. Each belongs to one coordinator.

use crate::command::Command;
use crate::encoding::fields;
use crate::groups::{self, Groups};
use crate::outcome::{Broken, Outcome, PurgeTo};
use crate::row::{self, Row, RowKind};
use crate::shard::Ruled;
use crate::transactions::{self, Transactions};
use bytes::Bytes;
use flotilla_types::{FeatureLevel, GroupEpoch, LogId, LogIndex, Offset, TimestampMs, WriteSet};

/// A checkpoint of the whole state is made, and the log purged to it, after this many commands.
pub const CHECKPOINT_EVERY: u32 = 4096;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Coordinator {
    head: Head,
    groups: Groups,
    transactions: Transactions,
}

/// The part that every command changes.
#[derive(Clone, Debug, Default, PartialEq)]
struct Head {
    /// The latest time of any command. Only `ResetTime` decreases it.
    log_time: TimestampMs,
    /// Commands since the last checkpoint.
    commands: u32,
    checkpoint: Option<LogIndex>,
    /// The greatest epoch of any deleted group.
    last_epoch: GroupEpoch,
}

fields!(Head { log_time, commands, checkpoint, last_epoch });

impl Coordinator {
    pub fn groups(&self) -> &Groups {
        &self.groups
    }

    pub fn transactions(&self) -> &Transactions {
        &self.transactions
    }

    /// The latest time of any command.
    pub fn log_time(&self) -> TimestampMs {
        self.head.log_time
    }

    /// How far the log may be purged.
    pub fn purge_to(&self) -> Option<PurgeTo> {
        self.head.checkpoint.map(purge_to)
    }

    pub(crate) fn set_level(&mut self, level: FeatureLevel) {
        (self.groups.level, self.transactions.level) = (level, level);
    }

    pub(crate) fn apply(&mut self, at: LogId, command: &Command) -> Ruled {
        let mut changes = WriteSet::default();
        let outcome = match command {
            Command::Group(command) => self.apply_to_groups(at, command, &mut changes),
            Command::Transaction(command) => self.apply_to_transactions(command, &mut changes),
            // Groups and transactional ids keep their later times, which only delays their expiry.
            Command::ResetTime { now } => {
                self.head.log_time = self.head.log_time.min(*now);
                Outcome::Noop
            }
            _ => return Ruled::unchanged(Outcome::Misdirected),
        };
        self.head.commands = self.head.commands.saturating_add(1);
        let checkpoint = self.head.commands >= CHECKPOINT_EVERY;
        if checkpoint {
            self.head.commands = 0;
            self.head.checkpoint = Some(at.index);
        }
        row::put(&mut changes, RowKind::Coordinator, &[], &self.head);
        let purge_to = checkpoint.then(|| purge_to(at.index));
        Ruled { outcome, changes, checkpoint, purge_to }
    }

    fn apply_to_groups(&mut self, at: LogId, command: &groups::Command, changes: &mut WriteSet) -> Outcome {
        self.pass_time(command.now());
        let mut step = groups::Step {
            at: at.index,
            now: self.head.log_time,
            last_epoch: &mut self.head.last_epoch,
            changes,
            events: Vec::new(),
        };
        let answer = self.groups.apply(&mut step, command);
        Outcome::Group(Box::new(groups::Outcome { answer, changes: step.events }))
    }

    fn apply_to_transactions(&mut self, command: &transactions::Command, changes: &mut WriteSet) -> Outcome {
        self.pass_time(command.now());
        let mut step = transactions::Step { now: self.head.log_time, changes, change: None };
        let answer = self.transactions.apply(&mut step, command);
        Outcome::Transaction(Box::new(transactions::Outcome { answer, change: step.change }))
    }

    fn pass_time(&mut self, now: TimestampMs) {
        self.head.log_time = self.head.log_time.max(now);
    }

    pub(crate) fn rows(&self, out: &mut Vec<(Bytes, Bytes)>) {
        if self.head != Head::default() {
            out.push(row::row(RowKind::Coordinator, &[], &self.head));
        }
        self.groups.rows(out);
        self.transactions.rows(out);
    }

    pub(crate) fn load(&mut self, row: Row<'_>) -> Result<(), Broken> {
        match row.kind {
            RowKind::Coordinator => row.id_none().and_then(|()| row.value().map(|head| self.head = head)),
            RowKind::Transaction
            | RowKind::TransactionPartition
            | RowKind::TransactionGroup
            | RowKind::KafkaHolder
            | RowKind::SettlementRequest => self.transactions.load(row),
            _ => self.groups.load(row),
        }
    }

    pub(crate) fn check_loaded(&mut self) -> Result<(), Broken> {
        self.transactions.check_loaded()?;
        self.groups.check_loaded()
    }
}

fn purge_to(index: LogIndex) -> PurgeTo {
    PurgeTo { index, index_rows_below: Offset(0) }
}
