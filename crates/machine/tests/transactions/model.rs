//! Producers, leaders and markers under any order of messages, each of which may be lost, come late or twice.
//!
//! What is checked needs none of this crate's rules: a transaction is decided once, readers of committed
//! records are given exactly what was committed, what they were given stays, an identity has one holder, and a
//! message of one transaction changes nothing of another.

use super::world::{Identity, World, id, shard};
use flotilla_machine::partitions::Fate;
use flotilla_machine::transactions::{Answer, Command as T, Refusal};
use flotilla_types::{ProducerEpoch, TransactionalId};
use proptest::prelude::*;
use proptest::test_runner::TestRunner;
use std::collections::{BTreeMap, BTreeSet};

/// A process: a client and the number of its restarts.
type Life = (usize, u32);

#[derive(Clone, Debug)]
enum Message {
    Init {
        from: Life,
        call: u32,
        claim: Option<Identity>,
    },
    End {
        from: Life,
        call: u32,
        of: Identity,
        commit: bool,
    },
    /// To the partition's leader.
    Produce {
        from: Life,
        of: Identity,
        partition: usize,
        sequence: u64,
    },
    /// Confirmed by the coordinator, and held up before it is proposed.
    Confirmed {
        from: Life,
        of: Identity,
        partition: usize,
        sequence: u64,
    },
    Offsets {
        from: Life,
        of: Identity,
        value: u64,
    },
    Pend {
        from: Life,
        of: Identity,
        value: u64,
    },
    Mark {
        id: TransactionalId,
        partition: Option<usize>,
        of: Identity,
        commit: bool,
    },
    Settled {
        id: TransactionalId,
        partition: Option<usize>,
        epoch: ProducerEpoch,
    },
}

/// A client, as far as it knows.
#[derive(Clone, Debug, Default)]
struct Client {
    life: u32,
    identity: Option<Identity>,
    /// The identity that it may claim.
    was: Option<Identity>,
    next: [u64; 2],
    unacknowledged: Vec<Message>,
    /// Its unanswered call.
    call: Option<Message>,
}

#[derive(Debug, Default)]
struct Seen {
    committed: usize,
    aborted: usize,
    records: usize,
    fenced: usize,
    late: usize,
    offsets: usize,
}

struct Run {
    world: World,
    clients: Vec<Client>,
    bag: Vec<Message>,
    calls: u32,
    values: u64,
    holders: BTreeMap<Identity, Life>,
    acknowledged: BTreeSet<(Identity, usize, u64)>,
    /// Offsets as they came to the group.
    pended: Vec<(Identity, u64)>,
    given: [Vec<(u64, Identity)>; 2],
    seen: Seen,
}

/// Two processes hold one id, a third has its own.
fn id_of(client: usize) -> TransactionalId {
    id(if client == 2 { "other" } else { "copier" })
}

impl Run {
    fn new() -> Self {
        Self {
            world: World::new(),
            clients: vec![Client::default(); 3],
            bag: Vec::new(),
            calls: 0,
            values: 0,
            holders: BTreeMap::new(),
            acknowledged: BTreeSet::new(),
            pended: Vec::new(),
            given: [Vec::new(), Vec::new()],
            seen: Seen::default(),
        }
    }

    fn step(&mut self, (kind, pick, lost): (u8, u8, bool)) {
        let client = pick as usize % 3;
        match kind {
            0..=5 => self.act(client, pick),
            6 => self.produce(client, usize::from(lost)),
            7..=14 if !self.bag.is_empty() => {
                // Mostly in order.
                let at = if kind < 13 { 0 } else { pick as usize % self.bag.len() };
                let message = self.bag.remove(at);
                self.deliver(message, lost && pick % 4 == 0);
            }
            15 if !self.bag.is_empty() => {
                let message = self.bag[pick as usize % self.bag.len()].clone();
                self.deliver(message, lost);
            }
            16 if !self.bag.is_empty() && pick % 4 == 0 => {
                self.bag.remove(pick as usize % self.bag.len());
            }
            17 => self.repeat(client),
            18 if pick % 3 == 0 => self.interrupt(client, pick),
            _ => self.drive(),
        }
        self.check();
    }

    /// What a client does next by itself.
    fn act(&mut self, client: usize, pick: u8) {
        let from = (client, self.clients[client].life);
        let me = &mut self.clients[client];
        if me.call.is_some() {
            return;
        }
        self.calls += 1;
        let call = self.calls;
        let message = match me.identity {
            None => Message::Init { from, call, claim: me.was.filter(|_| pick.is_multiple_of(2)) },
            Some(of) if pick % 5 < 2 => {
                self.values += 1;
                let offsets = Message::Offsets { from, of, value: self.values };
                me.unacknowledged.push(offsets.clone());
                return self.bag.push(offsets);
            }
            Some(of) if pick % 5 < 4 => Message::End {
                from,
                call,
                of,
                commit: me.unacknowledged.is_empty() && !pick.is_multiple_of(7),
            },
            Some(_) => return self.produce(client, usize::from(pick % 2)),
        };
        me.call = Some(message.clone());
        self.bag.push(message);
    }

    fn produce(&mut self, client: usize, partition: usize) {
        let me = &mut self.clients[client];
        let (from, Some(of), None) = ((client, me.life), me.identity, &me.call) else { return };
        let message = Message::Produce { from, of, partition, sequence: me.next[partition] };
        me.next[partition] += 1;
        me.unacknowledged.push(message.clone());
        self.bag.push(message);
    }

    /// A client's call timed out: it repeats the call.
    fn repeat(&mut self, client: usize) {
        let me = &self.clients[client];
        self.bag.extend(me.call.iter().chain(&me.unacknowledged).cloned());
    }

    /// The coordinator's clock, an operator, or a crash.
    fn interrupt(&mut self, client: usize, pick: u8) {
        let id = id_of(client);
        let transactions = self.world.coordinator.shard.coordinator().unwrap().transactions();
        let epoch = transactions.get(&id).map(|of| of.epoch());
        match (pick % 4, epoch) {
            (0, Some(epoch)) => _ = self.world.time_out(&id, epoch),
            (1, Some(_)) => _ = self.world.abort(&id),
            _ => {
                let life = self.clients[client].life + 1;
                self.clients[client] = Client { life, ..Client::default() };
            }
        }
    }

    /// The coordinator's leader writes the missing markers.
    fn drive(&mut self) {
        let transactions = self.world.coordinator.shard.coordinator().unwrap().transactions();
        for (id, transaction) in transactions.ending() {
            let decision = transaction.decision().unwrap();
            let of = (decision.producer, decision.epoch);
            let partitions = transaction.partitions().keys().map(|s| Some(s.get() as usize - 1024));
            let places = partitions.chain(transaction.groups().iter().map(|_| None));
            let mark = |partition| Message::Mark { id: id.clone(), partition, of, commit: decision.commit };
            self.bag.extend(places.map(mark));
        }
    }

    fn deliver(&mut self, message: Message, lost: bool) {
        let before = self.world.clone();
        let named = match &message {
            Message::Init { .. } => None,
            Message::End { of, .. }
            | Message::Produce { of, .. }
            | Message::Confirmed { of, .. }
            | Message::Offsets { of, .. }
            | Message::Pend { of, .. }
            | Message::Mark { of, .. } => Some(*of),
            Message::Settled { id, epoch, .. } => Some((self.world.of(id).producer(), *epoch)),
        };
        self.receive(message, lost);
        if let Some(of) = named {
            self.check_others(&before, of);
        }
    }

    /// The state of all other transactions is unchanged.
    fn check_others(&mut self, before: &World, of: Identity) {
        fn transactions(world: &World) -> &flotilla_machine::transactions::Transactions {
            world.coordinator.shard.coordinator().unwrap().transactions()
        }
        for (id, was) in transactions(before).iter() {
            let is_its = (was.producer(), was.epoch()) == of;
            let ends_its = was.decision().is_some_and(|d| (d.producer, d.epoch) == of);
            if !is_its && !ends_its {
                assert_eq!(transactions(&self.world).get(id), Some(was), "touched by {of:?}");
                self.seen.late += usize::from(was.producer() == of.0 && was.epoch() > of.1);
            }
        }
        for partition in 0..2 {
            let open = |world: &World| -> Vec<_> {
                let all = world.partition(partition).transactions().open();
                all.map(|(p, open)| (p, open.clone())).filter(|(p, open)| (*p, open.epoch) != of).collect()
            };
            assert_eq!(open(&self.world), open(before), "touched by {of:?}");
        }
    }

    fn receive(&mut self, message: Message, lost: bool) {
        match message.clone() {
            Message::Init { from, call, claim } => {
                let answer = self.world.init(&id_of(from.0), claim, u128::from(call));
                self.answered(from, call, answer, lost);
            }
            Message::End { from, call, of, commit } => {
                let answer = self.world.end(&id_of(from.0), of, commit);
                self.answered(from, call, answer, lost);
            }
            Message::Produce { from, of, partition, sequence } => {
                if self.world.partition(partition).transactions().is_open(of.0, of.1) {
                    let stored = self.world.append(partition, of, sequence, None).is_ok();
                    self.stored(from, of, (partition, sequence), stored && !lost);
                } else if self.world.join(&id_of(from.0), of, partition).is_ok() {
                    self.bag.push(Message::Confirmed { from, of, partition, sequence });
                }
            }
            Message::Confirmed { from, of, partition, sequence } => {
                let stored = self.world.append(partition, of, sequence, Some(&id_of(from.0))).is_ok();
                self.stored(from, of, (partition, sequence), stored && !lost);
            }
            Message::Offsets { from, of, value } => {
                if self.world.join_group(&id_of(from.0), of).is_ok() {
                    self.bag.push(Message::Pend { from, of, value });
                }
            }
            Message::Pend { from, of, value } => {
                if self.world.pend(&id_of(from.0), of, value).is_ok() {
                    self.pended.push((of, value));
                    let me = &mut self.clients[from.0];
                    let this =
                        |sent: &Message| matches!(sent, Message::Offsets { value: v, .. } if *v == value);
                    me.unacknowledged.retain(|sent| lost || !this(sent));
                }
            }
            Message::Mark { id, partition, of, commit } => {
                match partition {
                    Some(partition) => _ = self.world.mark(partition, of, commit),
                    None => _ = self.world.mark_group(of, commit).unwrap(),
                }
                self.bag.push(Message::Settled { id, partition, epoch: of.1 });
            }
            Message::Settled { id, partition, epoch } => {
                let partitions = partition.iter().map(|partition| shard(*partition)).collect();
                let groups = if partition.is_none() { [super::world::group()].into() } else { [].into() };
                let now = self.world.time;
                let told = self.world.transact(T::Settled { id, epoch, partitions, groups, now });
                assert!(matches!(told.answer, Ok(Answer::Settled { .. })));
            }
        }
    }

    /// A client's call was answered, and it may hear of it.
    fn answered(&mut self, from: Life, call: u32, answer: Result<Identity, Refusal>, lost: bool) {
        if let Ok(identity) = &answer {
            let holder = *self.holders.entry(*identity).or_insert(from);
            assert_eq!(holder, from, "{identity:?} has two holders");
        }
        let me = &mut self.clients[from.0];
        let asked = match &me.call {
            Some(Message::Init { call: asked, .. } | Message::End { call: asked, .. }) => *asked == call,
            _ => false,
        };
        if lost || !asked || me.life != from.1 {
            return;
        }
        match answer {
            Ok(identity) => {
                let life = me.life;
                let (identity, was) = (Some(identity), Some(identity));
                *me = Client { life, identity, was, ..Client::default() };
            }
            // It asks again.
            Err(Refusal::Concurrent { .. }) => {}
            Err(refusal) => {
                let fenced = matches!(refusal, Refusal::Fenced { .. });
                self.seen.fenced += usize::from(fenced);
                let (life, was) = (me.life, me.was.filter(|_| !fenced));
                *me = Client { life, was, ..Client::default() };
            }
        }
    }

    fn stored(&mut self, from: Life, of: Identity, (partition, sequence): (usize, u64), heard: bool) {
        let me = &mut self.clients[from.0];
        if !heard || me.life != from.1 {
            return;
        }
        self.acknowledged.insert((of, partition, sequence));
        me.unacknowledged.retain(|sent| {
            let Message::Produce { of: o, partition: p, sequence: s, .. } = sent else { return true };
            (*o, *p, *s) != (of, partition, sequence)
        });
    }

    fn check(&mut self) {
        let world = &self.world;
        for partition in 0..2 {
            let stable = world.partition(partition).last_stable_offset();
            for row in &world.rows[partition] {
                let decided = world.decided.get(&row.producer.unwrap());
                let below = row.end_offset() <= stable;
                match world.partition(partition).fate(row) {
                    Fate::Open => assert!(!below, "an open transaction below the stable offset: {row:?}"),
                    fate => assert_eq!(decided, Some(&(fate == Fate::Kept)), "{fate:?} {row:?}"),
                }
            }
            let given = world.read(partition);
            assert!(given.starts_with(&self.given[partition]), "what was given stays");
            self.given[partition] = given;
        }
        assert_eq!(world.committed(0), world.committed(1), "offsets are there at once");
    }

    /// Aborts every open transaction, writes all markers, and delivers the remaining messages late.
    fn finish(&mut self) {
        loop {
            for id in [id("copier"), id("other")] {
                let transactions = self.world.coordinator.shard.coordinator().unwrap().transactions();
                if let Some(epoch) = transactions.get(&id).map(|of| of.epoch()) {
                    self.world.time_out(&id, epoch);
                }
            }
            self.world.drive();
            self.check();
            let Some(message) = self.bag.pop() else { break };
            self.deliver(message, true);
        }
        let world = &self.world;
        for partition in 0..2 {
            assert_eq!(
                world.partition(partition).last_stable_offset(),
                world.partition(partition).next_offset()
            );
            let mut sent = BTreeSet::new();
            for row in &world.rows[partition] {
                let of = row.producer.unwrap();
                assert!(world.decided.contains_key(&of));
                self.seen.records += 1;
                sent.insert(of);
            }
            let committed = |(_, of): &&(u64, Identity)| world.decided[of];
            assert_eq!(self.given[partition].iter().filter(committed).count(), self.given[partition].len());
            let rows = world.rows[partition].iter();
            let kept = rows.filter(|row| world.decided[&row.producer.unwrap()]).count();
            assert_eq!(self.given[partition].len(), kept, "all of what was committed, once");
            // What was acknowledged in a committed transaction is there: as many as the sequence says.
            for of in sent {
                let known = self.acknowledged.iter().filter(|(o, p, _)| (*o, *p) == (of, partition));
                let count = self.given[partition].iter().filter(|(_, o)| *o == of).count();
                if world.decided[&of] {
                    let most = known.map(|(_, _, sequence)| sequence + 1).max().unwrap_or(0);
                    assert!(count as u64 >= most, "{of:?} lost a record");
                }
            }
        }
        assert_eq!((world.pending(0), world.pending(1)), (None, None));
        let counts = |(of, _): &&(Identity, u64)| world.decided.get(of) == Some(&true);
        let last = self.pended.iter().rfind(counts).map(|(_, value)| *value);
        assert_eq!(world.committed(0), last, "the offsets of the last transaction that was committed");
        self.seen.offsets += usize::from(last.is_some());
        self.seen.committed += world.decided.values().filter(|commit| **commit).count();
        self.seen.aborted += world.decided.values().filter(|commit| !**commit).count();
    }
}

#[test]
fn whatever_comes_late_twice_or_never_transactions_are_whole_and_apart() {
    let mut runner = TestRunner::new(ProptestConfig {
        cases: 400,
        failure_persistence: None,
        ..ProptestConfig::default()
    });
    let steps = proptest::collection::vec((0u8..22, any::<u8>(), any::<bool>()), 50..250);
    let total = std::cell::RefCell::new(Seen::default());
    runner
        .run(&steps, |steps| {
            let mut run = Run::new();
            steps.into_iter().for_each(|step| run.step(step));
            run.finish();
            let mut total = total.borrow_mut();
            total.committed += run.seen.committed;
            total.aborted += run.seen.aborted;
            total.records += run.seen.records;
            total.fenced += run.seen.fenced;
            total.late += run.seen.late;
            total.offsets += run.seen.offsets;
            Ok(())
        })
        .unwrap();
    let total = total.into_inner();
    println!("{total:?}");
    // Otherwise the test has shown nothing.
    let enough = [total.committed, total.aborted, total.records, total.late, total.offsets, total.fenced];
    assert!(enough.iter().all(|count| *count > 50), "{total:?}");
}
