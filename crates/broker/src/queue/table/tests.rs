//! The leader's memory, step by step, and against chance.

use super::pick::EXPIRED_BACKOFF_MS;
use super::*;
use crate::queue::types::request::{Probe, StreamOptions};
use flotilla_machine::queue::Setting;
use flotilla_machine::queue::parked::Place;
use flotilla_types::Random;
use flotilla_types::random::Seeded;
use std::time::Duration;

const NOW: TimestampMs = 1_000;

fn at(seconds: u64) -> Monotonic {
    Monotonic(Duration::from_secs(seconds))
}

fn table(policy: Policy) -> Table {
    Table::new(policy, Offset(0))
}

fn plain(records: u64) -> Table {
    let mut table = table(Policy::default());
    (0..records).for_each(|offset| table.learn(Offset(offset), Fields::default(), &Record::default(), NOW));
    table
}

fn acquire(holder: Holder, records: usize, is_idle: bool) -> Acquire {
    Acquire {
        holder,
        records,
        is_idle,
        min_priority: 0,
        left_out: BTreeSet::new(),
        options: StreamOptions::default(),
    }
}

fn take(table: &mut Table, acquire: Acquire) -> Vec<u64> {
    table.pick(&acquire, at(30), NOW).records.iter().map(|record| record.offset.get()).collect()
}

fn failed(since: u64, failures: u32, ready_at: TimestampMs) -> Record {
    Record { since: LogIndex(since), failures, returns: failures, ready_at, ..Record::default() }
}

#[test]
fn records_go_out_in_order_and_delayed_ones_take_no_room() {
    let mut table = table(Policy { max_in_flight: 2, ..Policy::default() });
    let tomorrow = Fields { deliver_at: Some(NOW + 50), ..Fields::default() };
    (0..50).for_each(|offset| table.learn(Offset(offset), tomorrow, &Record::default(), NOW));
    (50..54).for_each(|offset| table.learn(Offset(offset), Fields::default(), &Record::default(), NOW));
    assert_eq!(take(&mut table, acquire(1, 10, true)), [50, 51]);
    assert_eq!(take(&mut table, acquire(2, 10, true)), [0_u64; 0], "two are in work");
    table.unread_from = Offset(54);
    assert_eq!(table.next_source((Side::Stable, 10), true), None);
    table.settled(Offset(50), NOW);
    assert_eq!(take(&mut table, acquire(2, 10, true)), [52]);
    assert_eq!(table.next_ready(), Some(NOW + 50));
    table.advance_time(NOW + 50);
    table.settled(Offset(52), NOW + 50);
    assert_eq!(take(&mut table, acquire(2, 10, true)), [0], "the oldest first");
}

#[test]
fn only_the_next_records_stay_in_the_table() {
    let by_key = Policy { order_by_key: true, ..Policy::default() };
    let ranked = Settings::default().with(&[Setting::FairBy(Some(flotilla_types::Selector::Key))]);
    let delayed = |by: i64| Fields { deliver_at: Some(NOW + by), ..Fields::default() };
    let count = 3 * WINDOW;
    // The table, the fields of all records, the number that stay, and the place of the others.
    let cases = [
        (table(Policy::default()), delayed(60_000), 0, Place::Delayed(NOW + 60_000)),
        (table(Policy::default()), delayed(500), WINDOW / 2, Place::Delayed(NOW + 500)),
        (table(Policy::default()), Fields::default(), 2 * WINDOW, Place::Ready),
        (table(by_key), Fields { key: Some(7), ..Fields::default() }, WINDOW, Place::Blocked),
        (table(Policy::default()).with_settings(ranked), Fields::default(), WINDOW, Place::Ready),
    ];
    for (mut table, fields, staying, place) in cases {
        for offset in (0..count as u64).map(Offset) {
            table.learn(offset, fields, &Record::default(), NOW);
            table.limit(offset, false, NOW);
        }
        assert_eq!(table.next_source((Side::Stable, 1), true), Some(Source::Park), "{place:?}");
        let outgoing = table.next_outgoing(count, NOW);
        assert!(outgoing.iter().map(|job| job.offset.get()).eq(staying as u64..count as u64), "{place:?}");
        assert!(outgoing.iter().all(|job| job.place == place), "{place:?}");
        outgoing.iter().for_each(|job| table.parked(job.offset, (&job.fields, job.place), NOW));
        assert_eq!((table.entries.len(), table.has_outgoing(NOW)), (staying, false), "{place:?}");
        table.check();
    }
}

#[test]
fn a_record_that_is_opened_while_the_leader_looks_is_looked_at_next() {
    let mut table = table(Policy::default());
    table.scanned_to(Offset(10));
    assert_eq!(table.start_scan(), Offset(10));
    table.rescan(Offset(12));
    table.rescan(Offset(3));
    table.scanned_to(Offset(20));
    assert_eq!(table.start_scan(), Offset(3));
    table.scanned_to(Offset(15));
    assert_eq!(table.start_scan(), Offset(15));
    // What it has passed was read before.
    table.rescan(Offset(16));
    table.scanned_to(Offset(20));
    assert_eq!(table.start_scan(), Offset(16));
}

#[test]
fn a_key_goes_on_once_its_first_record_is_settled() {
    let mut table = table(Policy { order_by_key: true, ..Policy::default() });
    let of = |key| Fields { key: Some(key), ..Fields::default() };
    for (offset, key) in [(0, 7), (1, 8), (2, 7), (3, 7), (4, 9)] {
        table.learn(Offset(offset), of(key), &Record::default(), NOW);
    }
    assert_eq!(take(&mut table, acquire(1, 10, true)), [0, 1, 4]);
    assert_eq!(table.counts(NOW).blocked, 2);
    table.returned(Offset(0), &failed(5, 1, NOW + 10), NOW);
    assert_eq!(take(&mut table, acquire(2, 10, true)), [0_u64; 0], "its delay holds the others back");
    table.advance_time(NOW + 10);
    let again = table.pick(&acquire(2, 10, true), at(30), NOW + 10).records;
    assert_eq!((again.len(), again[0].offset, again[0].failures), (1, Offset(0), 1));
    table.settled(Offset(0), NOW);
    assert_eq!(take(&mut table, acquire(2, 10, false)), [2]);
    // A dead letter of that key is replayed while the one after it is out.
    table.learn(Offset(0), of(7), &failed(9, 0, NOW), NOW);
    assert_eq!(take(&mut table, acquire(3, 10, true)), [0_u64; 0]);
    table.settled(Offset(2), NOW);
    assert_eq!(take(&mut table, acquire(3, 10, true)), [0]);
    table.settled(Offset(0), NOW);
    assert_eq!(take(&mut table, acquire(3, 10, true)), [3]);
}

#[test]
fn only_crashes_isolate_a_record() {
    for (max_deliveries, failures, crashes, is_alone) in [
        (5, 4, 0, false),
        (5, 2, 2, false),
        (5, 3, 3, true),
        (5, 4, 1, true),
        (2, 1, 1, true),
        (2, 1, 0, false),
    ] {
        let mut table = table(Policy { max_deliveries, ..Policy::default() });
        let details = Some(flotilla_machine::queue::Details { crashes, ..Default::default() }.into());
        table.learn(Offset(0), Fields::default(), &Record { details, ..failed(9, failures, NOW) }, NOW);
        table.learn(Offset(1), Fields::default(), &Record::default(), NOW);
        take(&mut table, acquire(1, 10, true));
        assert_eq!(
            table.holdings(1),
            (if is_alone { 1 } else { 2 }, is_alone),
            "{max_deliveries} {failures} {crashes}"
        );
    }
}

#[test]
fn one_worker_without_older_jobs_drains_for_an_isolated_record() {
    let mut table = plain(6);
    table.returned(Offset(0), &failed(10, 4, NOW), NOW);
    assert_eq!(take(&mut table, acquire(3, 2, false)), [1, 2], "a busy worker skips it");
    let drains = |table: &mut Table, holder, now| {
        let since = table.isolated_since(holder, Side::Stable, now).unwrap();
        let has_older = table.has_older_lease(holder, since);
        table.must_drain(holder, Side::Stable, has_older, now)
    };
    assert!(drains(&mut table, 2, NOW) && !drains(&mut table, 3, NOW));
    table.join(2, 8, StreamOptions::default(), NOW);
    table.leave(2, 7);
    assert!(!drains(&mut table, 3, NOW), "that was an earlier stream");
    table.leave(2, 8);
    assert!(drains(&mut table, 3, NOW));
    table.returned(Offset(0), &failed(11, 4, NOW + 1), NOW + 1);
    assert!(!drains(&mut table, 3, NOW + 300_000), "a long job idles no slots");
    assert!(drains(&mut table, 2, NOW + 1), "the record does not starve");
    assert_eq!(take(&mut table, acquire(4, 10, true)), [0]);
    assert_eq!(take(&mut table, acquire(5, 10, true)), [3, 4, 5]);
}

#[test]
fn probes_isolation_and_breakers_follow_the_ranking() {
    let ranked = |records: &[(u64, u8, u32)]| {
        let mut table = table(Policy::default())
            .with_settings(Settings::default().with(&[Setting::FairBy(Some(flotilla_types::Selector::Key))]));
        for (offset, &(tenant, priority, failures)) in (0..).zip(records) {
            let fields = Fields { tenant, priority, ..Fields::default() };
            table.learn(Offset(offset), fields, &failed(0, failures, NOW), NOW);
        }
        table
    };
    let probe = StreamOptions { probe: Some(Probe::FreshOnly), ..StreamOptions::default() };
    let mut table = ranked(&[(2, 9, 0), (1, 4, 0), (1, 4, 0)]);
    table.join(1, 1, probe, NOW);
    assert_eq!(take(&mut table, acquire(1, 1, true)), [0]);

    let mut table = ranked(&[(1, 4, 3), (1, 4, 3), (2, 4, 0)]);
    assert_eq!([1, 2, 3].map(|holder| take(&mut table, acquire(holder, 10, true))), [[0], [2], [1]]);

    let mut table = ranked(&[(1, 9, 0), (1, 9, 0), (1, 9, 0), (1, 9, 0), (1, 9, 0), (2, 4, 0)]);
    let breaker = crate::queue::TenantBreaker {
        failures: 2,
        pause: Duration::from_secs(1),
        pause_max: Duration::from_secs(9),
    };
    let steps: [(i64, bool, &[u64]); 6] = [
        (0, true, &[0, 1]),
        (999, false, &[5]),
        (1_125, true, &[4]),
        (3_124, false, &[]),
        (3_375, false, &[2]),
        (3_375, false, &[3]),
    ];
    for (elapsed, fails, expected) in steps {
        table.leave(1, 1);
        table.join(1, 1, StreamOptions { tenant_breaker: Some(breaker), ..StreamOptions::default() }, NOW);

        let offsets: Vec<u64> = table
            .pick(&acquire(1, 2, true), at(30), NOW + elapsed)
            .records
            .iter()
            .map(|of| of.offset.get())
            .collect();
        assert_eq!(offsets, expected, "after {elapsed} ms");
        for offset in offsets.into_iter().map(Offset) {
            match fails {
                true => table.record_failure((offset, LogIndex(0)), false, NOW + elapsed),
                false => table.record_success((offset, LogIndex(0))),
            }
            table.settled(offset, NOW + elapsed);
        }
    }
}

#[test]
fn a_probe_takes_a_record_with_the_fewest_failures() {
    // Failures of each record, the kind of probe, and what successive probes get.
    let cases: [(&[u32], Probe, &[u64]); 6] = [
        (&[1, 2, 0], Probe::FreshFirst, &[2, 0]),
        (&[3, 0, 1], Probe::FreshFirst, &[1, 2]),
        (&[1, 3], Probe::FreshFirst, &[0, 1]),
        (&[1, 3, 0], Probe::FreshOnly, &[2]),
        (&[1, 3], Probe::FreshOnly, &[]),
        (&[0; 9], Probe::FreshOnly, &[8, 3]),
    ];
    for (failures, probe, expected) in cases {
        let mut table = table(Policy::default());
        for (offset, failures) in (0..).zip(failures) {
            table.learn(Offset(offset), Fields::default(), &failed(9, *failures, NOW), NOW);
        }
        let options = StreamOptions { probe: Some(probe), ..StreamOptions::default() };
        let probing = |holder| {
            table.join(holder, 1, options, NOW);
            take(&mut table, acquire(holder, 1, true))
        };
        let taken = [1, 2].map(probing).concat();
        assert_eq!(taken, expected, "{failures:?}, {probe:?}");
        table.check();
    }
}

#[test]
fn partitions_share_one_probe_and_each_gets_some() {
    let breakers = Arc::new(Breakers::default());
    let mut tables = [1, 2, 3].map(|partition| plain(100).with_breakers(Arc::clone(&breakers), partition));
    // Fails the jobs that a table delivers now.
    let fail = |table: &mut Table, now| {
        let picked = table.pick(&acquire(1, 10, true), at(30), now).records;
        for Assignment { offset, since, .. } in &picked {
            table.record_failure((*offset, *since), false, now);
            table.settled(*offset, now);
        }
        picked.len()
    };
    assert_eq!(fail(&mut tables[0], NOW), 10);
    let mut probes = [0; 3];
    for now in (NOW..NOW + 600_000).step_by(100) {
        (0..3).for_each(|index| probes[index] += fail(&mut tables[index], now));
    }
    assert!(probes.iter().all(|count| *count >= 8) && probes.iter().sum::<usize>() <= 63, "{probes:?}");
}

#[test]
fn records_of_an_earlier_leader_stay_with_their_workers() {
    let mut table = table(Policy::default());
    let held = Lease {
        holder: 1,
        until: at(30),
        delivered_at: NOW,
        is_unconfirmed: false,
        side: None,
        is_inherited: true,
    };
    assert!(table.restore(Offset(0), &Record::default(), held), "before the leader has looked at it");
    for offset in 0..5 {
        table.learn(Offset(offset), Fields::default(), &Record::default(), NOW);
    }
    assert!(table.restore(Offset(1), &Record::default(), held));
    assert!(!table.restore(Offset(2), &failed(7, 0, NOW), held), "it came back since");
    assert_eq!(take(&mut table, acquire(2, 10, true)), [2, 3, 4]);
    assert_eq!(table.holdings(1), (2, false));
}

#[test]
fn delays_outlive_their_leader() {
    let mut table = table(Policy::default());
    let later = Fields { deliver_at: Some(NOW + 50), ..Fields::default() };
    table.learn(Offset(0), Fields::default(), &failed(7, 1, NOW + 50), NOW);
    table.learn(Offset(1), later, &Record::default(), NOW);
    assert_eq!((table.counts(NOW).delayed, table.next_ready()), (2, Some(NOW + 50)));
    table.advance_time(NOW + 50);
    assert_eq!(table.pick(&acquire(1, 10, true), at(30), NOW + 50).records.len(), 2);
}

#[test]
fn word_of_a_return_that_comes_late_takes_the_record_from_no_worker() {
    let mut table = table(Policy::default());
    // An earlier leader's worker gave it back, and the leader looked at it before it heard of that.
    let record = failed(7, 1, NOW);
    table.learn(Offset(0), Fields::default(), &record, NOW);
    assert_eq!(take(&mut table, acquire(1, 1, true)), [0]);
    table.returned(Offset(0), &record, NOW);
    assert_eq!(take(&mut table, acquire(2, 1, true)), [0_u64; 0], "two would have it under one name");
    assert_eq!(table.holdings(1), (1, false));
}

#[test]
fn leases_end_and_workers_are_told() {
    let mut table = plain(3);
    table.join(1, 1, StreamOptions::default(), NOW);
    assert_eq!(take(&mut table, acquire(1, 2, true)), [0, 1]);
    assert!(table.extend(Offset(1), LogIndex(0), at(60)).is_some());
    assert!(table.extend(Offset(1), LogIndex(1), at(60)).is_none(), "not its latest name");
    assert!(table.extend(Offset(2), LogIndex(0), at(60)).is_none(), "not handed out");
    let overdue = table.overdue(at(30), at(31), 10);
    assert_eq!(overdue.iter().map(|(offset, ..)| *offset).collect::<Vec<_>>(), [Offset(0)]);
    assert!(table.overdue(at(30), at(31), 10).is_empty(), "it is being decided");
    table.returned(Offset(0), &failed(4, 1, NOW), NOW);
    table.lose(1, Offset(0), LogIndex(0));
    assert_eq!(table.take_lost(1), [(Offset(0), LogIndex(0))]);
    assert!(table.take_lost(1).is_empty());
    table.lose(2, Offset(0), LogIndex(0));
    assert!(table.take_lost(2).is_empty(), "without a stream it cannot be told");
    table.leave(1, 1);
    assert!(table.overdue(at(59), at(61), 10).is_empty(), "a lease outlives its worker's stream");
    assert_eq!(table.overdue(at(60), at(61), 10).len(), 1);
}

#[test]
fn another_policy_leaves_workers_their_records() {
    let mut table = plain(3);
    assert_eq!(take(&mut table, acquire(1, 1, true)), [0]);
    let mut table = table.with_policy(Policy { max_in_flight: 2, ..Policy::default() }, Offset(0));
    assert_eq!((table.holdings(1), table.start_scan()), ((1, false), Offset(0)));
    (0..3).for_each(|offset| table.learn(Offset(offset), Fields::default(), &Record::default(), NOW));
    assert_eq!(take(&mut table, acquire(2, 10, true)), [1]);
    table.check();
}

#[test]
fn records_whose_time_is_over_are_not_handed_out() {
    let mut table = table(Policy::default());
    let fields = Fields { expire_at: Some(NOW), ..Fields::default() };
    table.learn(Offset(0), fields, &Record::default(), NOW - 1);
    table.learn(Offset(1), Fields::default(), &Record::default(), NOW - 1);
    let picked = table.pick(&acquire(1, 5, true), at(30), NOW);
    assert_eq!(picked.expired, [(Offset(0), LogIndex(0))]);
    assert_eq!((picked.records.len(), picked.records[0].offset), (1, Offset(1)));
}

#[test]
fn records_whose_time_is_over_take_no_workers_place() {
    let mut table = table(Policy::default());
    let over = Fields { expire_at: Some(NOW), ..Fields::default() };
    for offset in 0..6 {
        let fields = if offset < 3 { over } else { Fields::default() };
        table.learn(Offset(offset), fields, &Record::default(), NOW - 1);
    }
    let picked = table.pick(&acquire(1, 2, true), at(30), NOW);
    let offsets: Vec<_> = picked.records.iter().map(|record| record.offset).collect();
    assert_eq!((picked.expired.len(), offsets), (3, vec![Offset(3), Offset(4)]));
    table.check();
}

#[test]
fn what_retention_has_removed_holds_up_no_other_record() {
    let mut table = table(Policy { order_by_key: true, ..Policy::default() });
    let of = |key| Fields { key: Some(key), ..Fields::default() };
    for (offset, key) in [(0, 7), (1, 8), (2, 7), (3, 9)] {
        table.learn(Offset(offset), of(key), &Record::default(), NOW);
    }
    assert_eq!(take(&mut table, acquire(1, 2, true)), [0, 1]);
    table.returned(Offset(0), &failed(5, 1, NOW + 1_000_000), NOW);
    assert!(table.trim(Offset(2), NOW) && !table.trim(Offset(2), NOW));
    assert_eq!((table.holdings(1), table.counts(NOW).delayed), ((1, false), 0), "a worker keeps what it has");
    assert_eq!(take(&mut table, acquire(2, 10, true)), [2, 3], "and the next one of the key goes out");
    table.check();
}

#[test]
fn a_record_whose_time_is_over_holds_up_no_other_one() {
    let mut table = table(Policy::default());
    let fields = Fields { deliver_at: Some(NOW + 5_000), expire_at: Some(NOW + 1), ..Fields::default() };
    table.learn(Offset(0), fields, &failed(7, 3, NOW), NOW);
    table.learn(Offset(1), Fields::default(), &Record::default(), NOW);
    assert_eq!(table.next_ready(), Some(NOW + 1), "it does not wait to be dead");
    table.advance_time(NOW + 1);
    let expired = |table: &mut Table, now| table.pick(&acquire(1, 0, true), at(30), now).expired.len();
    assert_eq!(expired(&mut table, NOW + 1), 1);
    // The partition refuses it: too many dead letters wait to be stored.
    assert_eq!(take(&mut table, acquire(1, 1, true)), [1]);
    table.advance_time(NOW + 1 + EXPIRED_BACKOFF_MS);
    assert_eq!(expired(&mut table, NOW + 1 + EXPIRED_BACKOFF_MS), 1, "until it is taken");
    table.check();
}

impl Table {
    /// Every record is in the one index of its state.
    fn check(&self) {
        let (mut acquired, mut delayed) = (0, 0);
        for (offset, entry) in &self.entries {
            let lane = self.lane(Side::Stable);
            let is_ready = lane.ready.contains(offset) || lane.alone.contains(offset);
            assert_eq!(is_ready, entry.state == State::Ready(Side::Stable), "{offset}: {entry:?}");
            match entry.state {
                State::Leased(lease) => {
                    acquired += 1;
                    assert!(self.leases.contains(&(lease.until, *offset)));
                    assert!(self.held[&lease.holder].contains(offset));
                }
                State::Delayed(until) => {
                    delayed += 1;
                    assert!(self.delayed[usize::from(entry.is_replayed)].contains(&(until, *offset)));
                }
                State::Surplus => assert!(self.outgoing.contains(offset)),
                State::Blocked | State::Ready(_) => {}
            }
        }
        assert_eq!((self.acquired(), self.delayed.iter().map(BTreeSet::len).sum()), (acquired, delayed));
        assert_eq!(self.held.values().map(BTreeSet::len).sum::<usize>(), acquired);
        let out: Vec<_> = self.out.values().collect();
        assert!(out.iter().all(|offset| self.lease(**offset).is_some()));
    }
}

#[test]
fn chance_breaks_no_order_and_forgets_no_record() {
    for seed in 0..50 {
        let random = Seeded::new(seed);
        let mut table = table(Policy { order_by_key: true, max_in_flight: 6, ..Policy::default() });
        let (mut known, mut now, mut entry) = (0, NOW, 100);
        let key = |offset: u64| offset % 5;
        let mut done: BTreeSet<u64> = BTreeSet::new();
        for _ in 0..600 {
            now += random.below(3) as i64;
            table.advance_time(now);
            match random.below(4) {
                0 if known < 40 => {
                    let fields = Fields { key: Some(key(known)), ..Fields::default() };
                    table.learn(Offset(known), fields, &Record::default(), now);
                    known += 1;
                }
                0 | 1 => {
                    let acquire = acquire(random.below(3), random.below(4) as usize, random.below(2) == 0);
                    for Assignment { offset, .. } in table.pick(&acquire, at(30), now).records {
                        let mut earlier = (0..offset.get()).filter(|other| key(*other) == key(offset.get()));
                        assert!(earlier.all(|other| done.contains(&other)), "seed {seed}");
                    }
                }
                _ => {
                    let out: Vec<Offset> = table.leases.iter().map(|(_, offset)| *offset).collect();
                    if !out.is_empty() {
                        let offset = out[random.below(out.len() as u64) as usize];
                        entry += 1;
                        if random.below(2) == 0 {
                            let failures = table.known(offset).map_or(0, |(_, failures)| failures) + 1;
                            let ready_at = now + random.below(5) as i64;
                            table.returned(offset, &failed(entry, failures, ready_at), now);
                        } else {
                            table.settled(offset, now);
                            done.insert(offset.get());
                        }
                    }
                }
            }
            table.check();
        }
        while !table.entries.is_empty() {
            now += 10;
            table.advance_time(now);
            let picked = table.pick(&acquire(9, 10, true), at(30), now).records;
            let out: Vec<Offset> = table.leases.iter().map(|(_, offset)| *offset).collect();
            assert!(!picked.is_empty() || !out.is_empty(), "seed {seed}: what is left can go out");
            out.into_iter().for_each(|offset| table.settled(offset, now));
        }
    }
}

#[test]
fn an_inherited_lease_blocks_a_replayed_record_of_its_key() {
    let mut table = table(Policy { order_by_key: true, ..Policy::default() });
    let fields = Fields { key: Some(7), ..Fields::default() };
    let lease = Lease {
        holder: 1,
        until: at(30),
        delivered_at: NOW,
        is_unconfirmed: false,
        side: None,
        is_inherited: true,
    };
    assert!(table.restore(Offset(1), &Record::default(), lease));
    for (offset, record) in [(Offset(0), failed(9, 0, NOW)), (Offset(1), Record::default())] {
        table.unread_from = offset;
        assert_eq!(table.next_source((Side::Stable, 1), true), Some(Source::Log(offset)));
        table.learn(offset, fields, &record, NOW);
        table.scanned_to(offset.next());
        table.unread_from = offset.next();
        assert_eq!(take(&mut table, acquire(2, 10, true)), [0_u64; 0]);
    }
    table.settled(Offset(1), NOW);
    assert_eq!(take(&mut table, acquire(2, 10, true)), [0]);
}
