//! A partition with one queue group, with a replica that is loaded anew after every entry.

use crate::harness::{Checked, append};
use flotilla_machine::queue::{
    Command, End, OldCommand, Outcome, Policy, Queue, Refusal, Settled, Settlement,
};
use flotilla_machine::{Command as Entry, Kind, Outcome as Applied};
use flotilla_types::{GroupId, LogIndex, Offset};

pub fn group() -> GroupId {
    GroupId::new("g").unwrap()
}

/// How long a record waits after a failure in these tests, in milliseconds.
pub const PAUSE: u64 = 50;

pub struct World {
    pub partition: Checked,
    pub time: i64,
}

impl World {
    /// `records` records, and a group that may have all of them in work.
    pub fn new(records: u32, policy: Policy) -> Self {
        let mut world = Self { partition: Checked::new(Kind::Partition), time: 1_000 };
        world.append(records);
        let configured = world.tell(Command::Old(OldCommand::Configure {
            group: group(),
            policy: Some(policy),
            now: 1_000,
        }));
        assert!(matches!(configured, Outcome::Configured { .. }), "{configured:?}");
        world.reach(1 << 20);
        world
    }

    pub fn append(&mut self, records: u32) {
        let applied = self.partition.apply(&Entry::Append(append(records, self.time))).unwrap();
        assert!(matches!(applied.outcome, Applied::Appended { .. }));
    }

    pub fn tell(&mut self, command: Command) -> Outcome {
        match self.partition.apply(&Entry::Queue(command)).unwrap().outcome {
            Applied::Queue(outcome) => *outcome,
            other => panic!("{other:?}"),
        }
    }

    pub fn reach(&mut self, reach: u64) {
        assert!(self.settle_all(Vec::new(), reach).is_empty());
    }

    pub fn settle_all(&mut self, settlements: Vec<Settlement>, reach: u64) -> Vec<Result<Settled, Refusal>> {
        let now = self.time;
        match self.tell(Command::Settle { group: group(), settlements, reach: Offset(reach), now }) {
            Outcome::Settled(settled) => settled,
            other => panic!("{other:?}"),
        }
    }

    pub fn settle(&mut self, settlement: Settlement) -> Result<Settled, Refusal> {
        self.settle_all(vec![settlement], 0).remove(0)
    }

    /// Ends the hand-out of a record that became available by the entry `since`.
    pub fn end(&mut self, offset: u64, since: LogIndex, how: End) -> Result<Settled, Refusal> {
        self.settle(Settlement::End { offset: Offset(offset), since, how })
    }

    pub fn trim(&mut self, log_start: u64) {
        let trim = Entry::Trim { log_start: Offset(log_start), now: self.time };
        let applied = self.partition.apply(&trim).unwrap();
        assert_eq!(applied.outcome, Applied::Trimmed { log_start: Offset(log_start) });
    }

    pub fn queue(&self) -> &Queue {
        self.partition.shard.partition().unwrap().queues().get(&group()).unwrap()
    }

    /// Offsets that are not settled.
    pub fn open(&self) -> Vec<u64> {
        let end = self.partition.shard.partition().unwrap().next_offset().get();
        (0..end).filter(|offset| !self.queue().is_closed(Offset(*offset))).collect()
    }
}

pub const FIRST: LogIndex = LogIndex(0);

pub fn failed(reason: &str) -> End {
    End::Failed { delay_ms: PAUSE, reason: reason.to_owned(), delivered_at: 900 }
}

/// The name of a record's next hand-out.
pub fn since(settled: Result<Settled, Refusal>) -> LogIndex {
    match settled {
        Ok(Settled::Available(record)) => record.since,
        other => panic!("{other:?}"),
    }
}
