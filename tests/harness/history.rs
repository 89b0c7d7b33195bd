//! What clients tried and what they were told, in the order it happened to them.

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::io::Write;
use std::sync::atomic::{AtomicUsize, Ordering};

/// How far an operation is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Stage {
    /// Begun.
    Invoke,
    /// Done, and the client was told so.
    Ok,
    /// Definitely not done: it must never take effect.
    Fail,
    /// Anything may have happened.
    Unknown,
}

/// One operation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase", tag = "op")]
pub enum Operation {
    /// A record is appended.
    Send {
        /// Where to.
        partition: u32,
        /// What: unique among all values of a history.
        value: u64,
        /// The how-manieth of this process in this partition.
        order: u64,
        /// Where it was put, once known.
        #[serde(skip_serializing_if = "Option::is_none", default)]
        offset: Option<u64>,
    },
    /// Records came to a reader.
    Poll {
        /// From where.
        partition: u32,
        /// Offset and value of each, as they came.
        records: Vec<(u64, u64)>,
    },
    /// A whole partition was read after everything had healed.
    Scan {
        /// Which.
        partition: u32,
        /// First offset that is kept, as the server says.
        start: u64,
        /// Offset after the last record, as the server says.
        end: u64,
        /// Offset and value of each.
        records: Vec<(u64, u64)>,
    },
    /// A member of a group has these partitions from now on.
    Owned {
        /// Which group.
        group: String,
        /// The member's; 0 = it does not know.
        epoch: i64,
        /// Which.
        partitions: Vec<u32>,
    },
    /// It has them no longer.
    Released {
        /// Which group.
        group: String,
        /// Which.
        partitions: Vec<u32>,
        /// Taken from it, which it may hear of late; otherwise it revoked them before another member got them.
        lost: bool,
    },
    /// A member's process ended without a word: whatever it had is lost to it.
    Died {
        /// Which group.
        group: String,
    },
    /// A member of a group is done with these records.
    Processed {
        /// Which group.
        group: String,
        /// The member's meanwhile; 0 = it does not know.
        epoch: i64,
        /// Of which partition.
        partition: u32,
        /// Offset and value of each, in their order.
        records: Vec<(u64, u64)>,
    },
    /// The handler of a queue worker runs for a record.
    Handled {
        /// The queue group.
        group: String,
        /// The record's partition.
        partition: u32,
        /// The record's offset.
        offset: u64,
        /// The record's value.
        value: u64,
    },
    /// A group's offset: stored by a member, or looked at from outside.
    Committed {
        /// Which group.
        group: String,
        /// Of which partition.
        partition: u32,
        /// The next record to process, once known.
        #[serde(skip_serializing_if = "Option::is_none", default)]
        offset: Option<u64>,
    },
    /// An administrator sets a group's offset.
    Sought {
        /// Which group.
        group: String,
        /// Of which partition.
        partition: u32,
        /// The next record to process.
        offset: u64,
    },
    /// What a client was told of a partition's ends.
    Bounds {
        /// Of which partition.
        partition: u32,
        /// Offset after the last record that is committed.
        high_watermark: u64,
        /// The first offset that is not decided yet.
        last_stable: u64,
        /// The last record that came with it, if what is committed was asked for and there was one.
        #[serde(skip_serializing_if = "Option::is_none", default)]
        last_committed: Option<u64>,
    },
    /// The end of a partition is requested from one node.
    End {
        /// Of which partition.
        partition: u32,
        /// The high watermark, once known.
        #[serde(skip_serializing_if = "Option::is_none", default)]
        offset: Option<u64>,
    },
    /// A piece of metadata is set or looked at, which all nodes show alike.
    Register {
        /// Which piece.
        key: String,
        /// Set; otherwise looked at.
        write: bool,
        /// What is set, or what was there; none = not known yet, or nothing there.
        #[serde(skip_serializing_if = "Option::is_none", default)]
        value: Option<i64>,
    },
    /// Something was done to the cluster.
    Fault {
        /// In words.
        what: String,
    },
    /// Everything that was done to the cluster is undone: all nodes run and reach each other.
    Healed {},
}

/// One line of a history.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event {
    /// Nanoseconds since the history began.
    pub at: u64,
    /// Who: one producer, one reader, or the test itself.
    pub process: u32,
    /// How far.
    pub stage: Stage,
    /// Which node was asked, where the client chose one.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub node: Option<u32>,
    /// What.
    #[serde(flatten)]
    pub operation: Operation,
}

/// The machine's clock, which all its processes share. Nanoseconds.
pub fn machine_time() -> u64 {
    let now = rustix::time::clock_gettime(rustix::time::ClockId::Monotonic);
    now.tv_sec as u64 * 1_000_000_000 + now.tv_nsec as u64
}

/// Collects events from any thread.
#[derive(Debug)]
pub struct History {
    begun: u64,
    events: Mutex<Vec<Event>>,
    /// Counted as they come: a look through all events would hold up the clients whose times are measured.
    acknowledged: AtomicUsize,
}

impl Default for History {
    fn default() -> Self {
        Self { begun: machine_time(), events: Mutex::default(), acknowledged: AtomicUsize::new(0) }
    }
}

impl History {
    /// Adds an event that happens now.
    pub fn add(&self, process: u32, stage: Stage, operation: Operation) {
        self.add_at_node(process, stage, None, operation);
    }

    /// Adds an event of a client that had chosen a node.
    pub fn add_at_node(&self, process: u32, stage: Stage, node: Option<u32>, operation: Operation) {
        let mut events = self.events.lock();
        // Within the lock, so that the order of lines is the order of times.
        let at = self.now();
        self.count(stage, &operation);
        events.push(Event { at, process, stage, node, operation });
    }

    /// Adds an event that another process noted at this [`machine_time`].
    pub fn add_from(&self, process: u32, noted: u64, stage: Stage, operation: Operation) {
        let at = noted.saturating_sub(self.begun);
        let mut events = self.events.lock();
        let place = events.partition_point(|event| event.at <= at);
        self.count(stage, &operation);
        events.insert(place, Event { at, process, stage, node: None, operation });
    }

    fn count(&self, stage: Stage, operation: &Operation) {
        if stage == Stage::Ok && matches!(operation, Operation::Send { .. }) {
            self.acknowledged.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// The time of an event that happens now.
    pub fn now(&self) -> u64 {
        machine_time() - self.begun
    }

    /// Notes what the test did to the cluster.
    pub fn fault(&self, what: impl Into<String>) {
        self.add(u32::MAX, Stage::Ok, Operation::Fault { what: what.into() });
    }

    /// Notes that everything that was done is undone.
    pub fn healed(&self) {
        self.add(u32::MAX, Stage::Ok, Operation::Healed {});
    }

    /// Everything so far.
    pub fn events(&self) -> Vec<Event> {
        self.events.lock().clone()
    }

    /// The events after a time.
    pub fn events_after(&self, at: u64) -> Vec<Event> {
        let events = self.events.lock();
        events[events.partition_point(|event| event.at <= at)..].to_vec()
    }

    /// Sends that were answered with success so far.
    pub fn acknowledged(&self) -> usize {
        self.acknowledged.load(Ordering::Relaxed)
    }

    /// Writes one JSON object a line.
    pub fn write_to(&self, out: &mut impl Write) -> std::io::Result<()> {
        for event in self.events.lock().iter() {
            serde_json::to_writer(&mut *out, event)?;
            out.write_all(b"\n")?;
        }
        out.flush()
    }
}

/// Reads what [`History::write_to`] wrote.
pub fn read(lines: &str) -> serde_json::Result<Vec<Event>> {
    lines.lines().map(serde_json::from_str).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_history_reads_as_it_was_written() {
        let history = History::default();
        history.add(1, Stage::Invoke, Operation::Send { partition: 0, value: 7, order: 0, offset: None });
        history.add(1, Stage::Ok, Operation::Send { partition: 0, value: 7, order: 0, offset: Some(3) });
        history.add_at_node(
            2,
            Stage::Ok,
            Some(3),
            Operation::Scan { partition: 0, start: 0, end: 1, records: vec![(0, 7)] },
        );
        history.fault("node 1 killed");
        let group = || "billing".to_owned();
        history.add(3, Stage::Ok, Operation::Owned { group: group(), epoch: 2, partitions: vec![0, 1] });
        let records = vec![(0, 7)];
        history.add(3, Stage::Ok, Operation::Processed { group: group(), epoch: 2, partition: 0, records });
        history.add(3, Stage::Ok, Operation::Committed { group: group(), partition: 0, offset: Some(1) });
        history.add(4, Stage::Ok, Operation::Sought { group: group(), partition: 0, offset: 0 });
        history.add(3, Stage::Ok, Operation::Released { group: group(), partitions: vec![0], lost: false });
        let bounds = |last_committed| Operation::Bounds {
            partition: 0,
            high_watermark: 1,
            last_stable: 1,
            last_committed,
        };
        history.add(5, Stage::Ok, bounds(None));
        history.add(5, Stage::Ok, bounds(Some(0)));
        history.add(6, Stage::Invoke, Operation::Register { key: "k".into(), write: false, value: None });
        history.healed();
        history.add_from(3, 0, Stage::Ok, Operation::Died { group: group() });
        assert_eq!(history.events()[0].operation, Operation::Died { group: group() }, "in its place in time");
        let mut lines = Vec::new();
        history.write_to(&mut lines).unwrap();
        assert_eq!(read(&String::from_utf8(lines).unwrap()).unwrap(), history.events());
        assert_eq!(history.acknowledged(), 1);
    }
}
