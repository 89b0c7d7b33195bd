//! A leader that parks, takes, moves and copies jobs at random, between settlements, seeks, trims and purges. After every entry,
//! the rows match their totals, and a replica that starts at the purge point or at the archive's base has the same rows.

use crate::harness::{Checked, append};
use bytes::Bytes;
use flotilla_machine::queue::parked::{Change, Fields, Index, Job, Key, Park, Place, Verifier};
use flotilla_machine::queue::{Command, End, Outcome, Queue, Refusal, Settlement};
use flotilla_machine::{Command as Entry, Kind, Outcome as Applied, Shard};
use flotilla_types::random::Seeded;
use flotilla_types::{GroupId, JobWrite, LogId, LogIndex, Offset, Random};
use std::collections::{BTreeMap, BTreeSet};

const NOW: i64 = 1_000;

type Rows = BTreeMap<Bytes, Bytes>;

fn write(rows: &mut Rows, writes: &[JobWrite]) {
    for write in writes {
        match write {
            JobWrite::Put { key, value } => _ = rows.insert(key.clone(), value.clone()),
            JobWrite::Delete(key) => _ = rows.remove(key),
            JobWrite::DeleteRange(from, to) => rows.retain(|key, _| key < from || key >= to),
        }
    }
}

fn verify(rows: &Rows) -> Result<u64, String> {
    let mut verifier = Verifier::default();
    rows.iter().for_each(|(key, value)| verifier.add(key, value));
    verifier.finish().map(|totals| totals.jobs())
}

fn group() -> GroupId {
    GroupId::new("g").unwrap()
}

struct Run {
    partition: Checked,
    rows: Rows,
    log: Vec<(LogId, Entry)>,
    checkpoints: BTreeMap<LogIndex, Shard>,
    random: Seeded,
    /// The model: the jobs that are not settled.
    unsettled: BTreeSet<Offset>,
    purges_with_rows: u32,
}

impl Run {
    fn new(seed: u64) -> Self {
        let mut run = Self {
            partition: Checked::new(Kind::Partition),
            rows: Rows::new(),
            log: Vec::new(),
            checkpoints: BTreeMap::new(),
            random: Seeded::new(seed),
            unsettled: BTreeSet::new(),
            purges_with_rows: 0,
        };
        run.apply(Entry::Queue(Command::Define {
            group: group(),
            definition: Box::default(),
            start: Offset(0),
            now: NOW,
        }));
        run
    }

    fn queue(&self) -> &Queue {
        self.partition.shard.partition().unwrap().queues().get(&group()).unwrap()
    }

    fn offsets(&self) -> (Offset, Offset) {
        self.partition.shard.partition().map(|of| (of.log_start(), of.next_offset())).unwrap()
    }

    fn apply(&mut self, entry: Entry) -> Applied {
        let at = LogId { term: self.partition.term, index: self.partition.next };
        let applied = self.partition.apply(&entry).unwrap();
        write(&mut self.rows, &applied.changes.jobs);
        self.log.push((at, entry));
        if applied.checkpoint {
            self.checkpoints.insert(at.index, self.partition.shard.clone());
        }
        if applied.purge_to.is_some() {
            self.purges_with_rows += u32::from(!self.rows.is_empty());
            self.check_rebuilt();
        }
        assert_eq!(verify(&self.rows), Ok(self.queue().parking().totals().jobs()));
        applied.outcome
    }

    fn check_rebuilt(&self) {
        let shard = &self.partition.shard;
        for start in
            [shard.purge_to().map(|purge| purge.index), shard.base_checkpoint()].into_iter().flatten()
        {
            let (mut replica, mut rows) = (self.checkpoints[&start].clone(), Rows::new());
            for (at, entry) in self.log.iter().filter(|(at, _)| at.index > start) {
                write(&mut rows, &replica.apply(*at, entry).unwrap().changes.jobs);
            }
            assert_eq!((replica.chain(), &rows), (shard.chain(), &self.rows), "from entry {start}");
        }
    }

    fn jobs(&self) -> Vec<Job> {
        let rows = self.rows.iter().filter(|(key, _)| Key::decode(key).unwrap().index == Index::Jobs);
        rows.map(|(_, value)| Job::decode(value).unwrap()).collect()
    }

    fn open(&self) -> Vec<Offset> {
        (0..self.offsets().1.get()).map(Offset).filter(|offset| !self.queue().is_closed(*offset)).collect()
    }

    fn some<T>(&self, all: Vec<T>) -> impl Iterator<Item = T> {
        all.into_iter().filter(|_| self.random.below(3) == 0)
    }

    fn fields(&self) -> (Fields, Place) {
        let number = |limit| Some(self.random.below(limit)).filter(|number| *number > 0);
        let expire_at = number(3).map(|at| at as i64);
        let fields =
            Fields { key: number(3), message_id: number(9), expire_at, size: 9, ..Fields::default() };
        let places =
            [Place::Ready, Place::Blocked, Place::Expired, Place::Delayed(self.random.below(9) as i64)];
        (fields, places[self.random.below(4) as usize])
    }

    fn copy(&self) -> Option<Bytes> {
        (self.random.below(2) == 0).then(|| self.random.bits().to_string().into())
    }

    fn command(&self, changes: Vec<Change>) -> Park {
        let stays = |job: &Job| {
            let leaves = |of: &Change| matches!(of, Change::Take { .. }) && of.offset() == job.offset;
            !changes.iter().any(leaves)
        };
        Park {
            group: group(),
            created: self.queue().created(),
            version: self.queue().parking().version(),
            closed_keys: self.some(self.queue().parking().keys().iter().copied().collect()).collect(),
            first: self.jobs().into_iter().find(stays).map(|job| job.offset),
            changes,
            swept_to: None,
            copied_to: None,
            written_after: None,
            now: NOW,
        }
    }

    fn commit(&mut self, park: Park) {
        let entry = Entry::Queue(Command::Park(Box::new(park)));
        assert_eq!(self.apply(entry.clone()), Applied::Queue(Box::new(Outcome::Parked)));
        if self.random.below(4) == 0 {
            assert_eq!(self.apply(entry), Applied::Queue(Box::new(Outcome::Refused(Refusal::RowsChanged))));
        }
    }

    fn move_jobs(&mut self) {
        let mut changes = Vec::new();
        for offset in self.some(self.open()) {
            let ((fields, place), copy) = (self.fields(), self.copy());
            let since = self.queue().record(offset).map_or(LogIndex(0), |record| record.since);
            let keeps = self.random.below(4) == 0;
            changes.push(if keeps {
                Change::Keep { offset, fields, copy }
            } else {
                Change::Park { offset, since, fields, place, copy }
            });
        }
        for job in self.some(self.jobs()).map(Box::new) {
            let ((fields, place), copy) = (self.fields(), self.copy());
            let moves = self.random.below(3) == 0 && self.queue().parking().void_of(job.offset).is_none();
            changes.push(if moves {
                Change::Move { job, fields, place, copy }
            } else {
                Change::Take { job }
            });
        }
        self.commit(self.command(changes));
    }

    fn sweep(&mut self) {
        let Some(void) = self.queue().parking().voids().first().copied() else { return };
        let end = void.to.min(Offset(void.from.get() + 1 + self.random.below(30)));
        let jobs = self.jobs().into_iter().filter(|job| (void.from..end).contains(&job.offset));
        let changes = jobs.map(|job| Change::Take { job: Box::new(job) }).collect();
        self.commit(Park { swept_to: Some(end), ..self.command(changes) });
    }

    /// Writes the rows below an offset again, with a copy of each record.
    fn relocate(&mut self) {
        let to = Offset(self.random.below(self.offsets().1.get() + 1));
        let partition = self.partition.shard.partition().unwrap();
        let written_after = partition.checkpoints().rfind(|of| of.next_offset <= to).map(|of| of.index);
        let copy = || Some(Bytes::from_static(b"record"));
        let parked = self.jobs().into_iter().filter(|job| job.offset < to);
        let mut changes: Vec<Change> = parked
            .map(|job| Change::Move {
                fields: job.fields,
                place: job.place,
                job: Box::new(job),
                copy: copy(),
            })
            .collect();
        let open = self.open().into_iter().filter(|offset| *offset < to);
        changes.extend(open.map(|offset| Change::Keep { offset, fields: self.fields().0, copy: copy() }));
        if self.queue().parking().voids().is_empty() {
            self.commit(Park { copied_to: Some(to), written_after, ..self.command(changes) });
        }
    }

    fn settle(&mut self) {
        let mut settlements = Vec::new();
        for offset in self.some(self.open()).collect::<Vec<_>>() {
            let since = self.queue().record(offset).map_or(LogIndex(0), |record| record.since);
            let is_done = self.random.below(3) > 0;
            let how = if is_done { End::Acknowledged } else { End::Released { delay_ms: 5 } };
            self.unsettled.retain(|other| !is_done || *other != offset);
            settlements.push(Settlement::End { offset, since, how });
        }
        self.apply(Entry::Queue(Command::Settle {
            group: group(),
            settlements,
            reach: Offset(u64::MAX),
            now: NOW,
        }));
    }

    fn step(&mut self) {
        let (start, end) = self.offsets();
        let within = start.plus(self.random.below(end.get() - start.get() + 1));
        match self.random.below(24) {
            0..=3 => {
                self.unsettled.extend((0..3).map(|count| end.plus(count)));
                self.apply(Entry::Append(append(3, NOW)));
            }
            4..=9 => self.move_jobs(),
            10..=12 => self.settle(),
            13..=15 => self.sweep(),
            16 | 17 => _ = self.apply(Entry::Checkpoint { now: NOW }),
            18 | 19 => self.relocate(),
            20 | 21 => _ = self.apply(Entry::TrimKeepingJobs { log_start: end, now: NOW }),
            22 => {
                let log_start = Offset(self.random.below(within.get() + 1));
                self.unsettled.retain(|offset| *offset >= log_start);
                self.apply(Entry::Discard { log_start, now: NOW });
            }
            _ => {
                let rewind = self.random.below(2) == 0;
                self.unsettled.retain(|offset| *offset >= within);
                self.unsettled.extend((within.get()..end.get()).map(Offset).filter(|_| rewind));
                self.apply(Entry::Queue(Command::Seek { group: group(), to: within, rewind, now: NOW }));
            }
        }
    }

    /// Each unsettled job is open or parked, and its record is in the log or has a copy.
    fn check(&self) {
        let (queue, id) = (self.queue(), self.queue().parking().id());
        let parked = self
            .jobs()
            .into_iter()
            .map(|job| job.offset)
            .filter(|offset| queue.parking().void_of(*offset).is_none());
        let mut all: Vec<Offset> = parked.chain(self.open()).collect();
        all.sort_unstable();
        assert_eq!(all, Vec::from_iter(self.unsettled.clone()));
        assert!(all.first().is_none_or(|first| queue.start() <= *first));
        for offset in all.into_iter().filter(|offset| *offset < self.offsets().0) {
            assert!(
                self.rows.contains_key(&Key::new(Index::Copies, 0, offset).encode(id)),
                "{offset} has no record"
            );
        }
    }
}

#[test]
fn no_job_is_lost_or_repeated_and_a_rebuilt_replica_has_the_same_rows() {
    let (mut purges, mut passed) = (0, 0);
    for seed in 0..40 {
        let mut run = Run::new(seed);
        for _ in 0..150 {
            run.step();
            run.check();
            passed += u32::from(run.queue().start() < run.offsets().0);
        }
        run.check_rebuilt();
        purges += run.purges_with_rows;
    }
    assert!(
        purges > 40 && passed > 200,
        "the seeds must reach all cases: {purges} purges, {passed} passed jobs"
    );
}

#[test]
fn the_verifier_finds_a_missing_an_additional_and_a_changed_row() {
    let mut run = Run::new(1);
    while run.rows.len() < 20 {
        run.step();
    }
    for (key, value) in &run.rows {
        let moved =
            Key { offset: Offset(9_999), ..Key::decode(key).unwrap() }.encode(run.queue().parking().id());
        let changed: Bytes = [&[9], &value[..]].concat().into();
        let is_totals = Key::decode(key).unwrap().index == Index::Totals;
        let added = JobWrite::Put { key: moved, value: value.clone() };
        let mut wrong =
            vec![JobWrite::Delete(key.clone()), JobWrite::Put { key: key.clone(), value: changed }];
        wrong.extend((!is_totals).then_some(added));
        for change in wrong {
            let mut rows = run.rows.clone();
            write(&mut rows, std::slice::from_ref(&change));
            assert!(verify(&rows).is_err(), "{change:?}");
        }
    }
}

#[test]
fn the_commands_and_rows_of_parked_jobs_keep_their_bytes_and_their_level() {
    use super::formats::hex;
    use flotilla_machine::level::of_command;
    use std::fmt::Write;
    let (mut run, mut text) = (Run::new(1), String::new());
    run.apply(Entry::Append(append(7, NOW)));
    let fields = Fields {
        key: Some(1),
        message_id: Some(2),
        appended_at: 3,
        deliver_at: Some(4),
        expire_at: Some(5),
        priority: 6,
        tenant: 7,
        canary_hash: 8,
        size: 9,
        layout: 10,
        trace: None,
    };
    let copy = Some(Bytes::from_static(b"record"));
    let places = [Place::Delayed(11), Place::Ready, Place::Blocked, Place::Expired];
    let park = |(offset, place)| Change::Park {
        offset: Offset(offset),
        since: LogIndex(0),
        fields,
        place,
        copy: None,
    };
    let keep = Change::Keep { offset: Offset(4), fields, copy: copy.clone() };
    run.commit(run.command((0..).zip(places).map(park).chain([keep]).collect()));
    let mut jobs = run.jobs().into_iter().map(Box::new);
    let moved = Change::Move { job: jobs.next().unwrap(), fields, place: Place::Delayed(12), copy };
    run.commit(run.command(vec![moved, Change::Take { job: jobs.next().unwrap() }]));
    let commands = run
        .log
        .iter()
        .map(|(_, entry)| entry)
        .filter(|entry| matches!(entry, Entry::Queue(Command::Park(_))));
    for command in commands.chain([&Entry::TrimKeepingJobs { log_start: Offset(1), now: NOW }]) {
        let bytes = command.encode();
        assert_eq!(
            (Entry::decode(&bytes).as_ref(), of_command(&bytes)),
            (Ok(command), flotilla_types::FeatureLevel::OLDEST)
        );
        writeln!(text, "command {} {}", bytes[1], hex(&bytes)).unwrap();
    }
    for (key, value) in run.partition.shard.rows().iter().filter(|(key, _)| (122..=124).contains(&key[0])) {
        writeln!(text, "row {} {} {}", key[0], hex(key), hex(value)).unwrap();
    }
    for (key, value) in &run.rows {
        writeln!(text, "job {} {}", hex(key), hex(value)).unwrap();
    }
    crate::golden::golden("parked.golden", &text);
}
