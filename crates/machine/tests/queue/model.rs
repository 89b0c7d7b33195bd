//! Workers and leaders that crash, over fixed seeds: each record is settled once, or becomes one dead letter, and no two
//! hand-outs of a record could both settle it.
//!
//! A leader here keeps to the rule that the crate demands of leaders, and forgets everything when it crashes. Workers
//! keep what they were given, and settle it when and as often as chance has it.

use super::world::{World, failed, group};
use flotilla_machine::queue::{Command, End, OldCommand, Policy, Settled, Settlement};
use flotilla_types::random::Seeded;
use flotilla_types::{LogIndex, Offset, Random};
use std::collections::{BTreeMap, BTreeSet};

const RECORDS: u64 = 24;
/// How far a leader reaches ahead of what it hands out.
const AHEAD: u64 = 3;

/// A hand-out: the record, and by which entry it was available.
type Name = (u64, LogIndex);

/// What a leader remembers.
struct Leader {
    /// Entries up to this one are of earlier leaders.
    begun: LogIndex,
    /// Records below this one may be out by an earlier leader.
    doubt_below: u64,
    out: BTreeMap<u64, LogIndex>,
}

struct Run {
    world: World,
    leader: Leader,
    random: Seeded,
    /// All that workers were ever given.
    given: Vec<Name>,
    names: BTreeSet<Name>,
    acknowledged: BTreeMap<u64, u32>,
    /// Dead letters by record and time of death, as the dead-letter topic keeps them apart.
    letters: BTreeSet<(u64, i64)>,
}

impl Run {
    fn new(seed: u64) -> Self {
        let mut world = World::new(RECORDS as u32 / 2, Policy { max_deliveries: 3, ..Policy::default() });
        // The group of the world reaches everywhere: this one begins at nothing.
        let now = world.time;
        world.tell(Command::Delete { group: group(), now });
        let policy = Some(Policy { max_deliveries: 3, ..Policy::default() });
        world.tell(Command::Old(OldCommand::Configure { group: group(), policy, now }));
        let leader = Self::elected(&world);
        Self {
            world,
            leader,
            random: Seeded::new(seed),
            given: Vec::new(),
            names: BTreeSet::new(),
            acknowledged: BTreeMap::new(),
            letters: BTreeSet::new(),
        }
    }

    fn elected(world: &World) -> Leader {
        let end = world.partition.shard.partition().unwrap().next_offset();
        let begun = world.partition.shard.applied().unwrap().index;
        Leader { begun, doubt_below: world.queue().reach().min(end).get(), out: BTreeMap::new() }
    }

    fn one_of(&self, count: usize) -> usize {
        self.random.below(count as u64) as usize
    }

    /// Hands out the first record that may go.
    fn hand_out(&mut self) {
        let now = self.world.time;
        let may_go = |offset: &u64| {
            let record = self.world.queue().record(Offset(*offset));
            let waits = record.is_some_and(|record| record.dead.is_some() || record.ready_at > now);
            !waits && !self.leader.out.contains_key(offset)
        };
        let Some(offset) = self.world.open().into_iter().find(may_go) else { return };
        let record = self.world.queue().record(Offset(offset)).cloned().unwrap_or_default();
        let mut since = record.since;
        if offset < self.leader.doubt_below && since <= self.leader.begun {
            // An earlier leader may have given it to a worker: from here on that hand-out counts no more.
            let release = End::Released { delay_ms: 0 };
            let Ok(Settled::Available(record)) = self.world.end(offset, since, release) else {
                panic!("record {offset} of {since} cannot be taken back")
            };
            since = record.since;
        }
        if offset >= self.world.queue().reach().get() {
            self.world.reach(offset + AHEAD);
        }
        assert!(self.names.insert((offset, since)), "record {offset} was handed out twice as of {since}");
        self.leader.out.insert(offset, since);
        self.given.push((offset, since));
    }

    fn settle(&mut self, (offset, since): Name, how: End) {
        let is_ack = how == End::Acknowledged;
        let settled = self.world.end(offset, since, how);
        if settled.is_ok() && self.leader.out.get(&offset) == Some(&since) {
            self.leader.out.remove(&offset);
        }
        if settled == Ok(Settled::Done) && is_ack {
            *self.acknowledged.entry(offset).or_default() += 1;
        }
    }

    /// A worker says something about anything that it ever was given.
    fn worker_settles(&mut self) {
        if self.given.is_empty() {
            return;
        }
        let name = self.given[self.one_of(self.given.len())];
        let how = match self.random.below(8) {
            0 => End::Released { delay_ms: self.random.below(2) * 30 },
            1 | 2 => failed("worker"),
            3 => End::Rejected {
                cause: flotilla_machine::queue::Cause::Rejected,
                reason: "poison".to_owned(),
                delivered_at: Some(0),
            },
            _ => End::Acknowledged,
        };
        self.settle(name, how);
    }

    /// A worker died: the leader ends its lease.
    fn lease_ends(&mut self) {
        let out: Vec<Name> = self.leader.out.iter().map(|(offset, since)| (*offset, *since)).collect();
        if !out.is_empty() {
            let name = out[self.one_of(out.len())];
            self.settle(name, End::Failed { delay_ms: 0, reason: "lease".to_owned(), delivered_at: 0 });
        }
    }

    /// Writes dead letters to their topic, which takes each once. Perhaps the leader crashes before it notes that.
    fn store_dead_letters(&mut self, crashes: bool) {
        let dead: Vec<(u64, i64)> = (self.world.queue().dead())
            .map(|(offset, record)| (offset.get(), record.dead.as_ref().unwrap().at))
            .collect();
        self.letters.extend(&dead);
        if !crashes {
            for (offset, _) in dead {
                let stored = Settlement::Finish { from: Offset(offset), to: Offset(offset + 1) };
                assert_eq!(self.world.settle(stored), Ok(Settled::Done));
            }
        }
    }

    fn step(&mut self) {
        self.world.time += self.random.below(20) as i64;
        match self.random.below(20) {
            0 => self.leader = Self::elected(&self.world),
            1 => self.lease_ends(),
            2 => {
                let crashes = self.random.below(3) == 0;
                self.store_dead_letters(crashes);
            }
            3 if self.world.partition.shard.partition().unwrap().next_offset().get() < RECORDS => {
                self.world.append(1);
            }
            4..=10 => self.hand_out(),
            _ => self.worker_settles(),
        }
    }

    /// From here on nothing crashes and every worker acknowledges.
    fn finish(&mut self) {
        while !self.world.open().is_empty() {
            self.world.time += 100;
            self.store_dead_letters(false);
            self.hand_out();
            let out: Vec<Name> = self.leader.out.iter().map(|(offset, since)| (*offset, *since)).collect();
            out.into_iter().for_each(|name| self.settle(name, End::Acknowledged));
        }
    }
}

#[test]
fn each_record_is_settled_once_or_is_a_dead_letter() {
    let (mut dead, mut stale) = (0, 0);
    for seed in 0..100 {
        let mut run = Run::new(seed);
        (0..250).for_each(|_| run.step());
        run.finish();
        let end = run.world.partition.shard.partition().unwrap().next_offset().get();
        for offset in 0..end {
            let acknowledged = run.acknowledged.get(&offset).copied().unwrap_or(0);
            let letters = run.letters.iter().filter(|(of, _)| *of == offset).count() as u32;
            assert_eq!(acknowledged + letters, 1, "seed {seed}: record {offset}");
        }
        assert_eq!(run.world.queue().start(), Offset(end), "seed {seed}");
        dead += run.letters.len();
        stale += run.given.len() - end as usize;
    }
    assert!(dead > 50 && stale > 500, "chance must bring all cases: {dead} dead letters, {stale} repeats");
}
