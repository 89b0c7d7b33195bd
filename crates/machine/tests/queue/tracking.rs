//! The commands of feature level 16. The world compares a replica that is loaded from the rows after every entry.

use super::world::{FIRST, World, failed, group};
use flotilla_machine::queue::{Command, End, Fate, LEASE_EXPIRED, Lease, Policy, Refusal, Settlement};
use flotilla_types::random::{Random, Seeded};
use flotilla_types::{LogIndex, Offset, Term};
use std::collections::BTreeSet;

const RECORDS: u64 = 24;

fn tracked() -> World {
    let mut world = World::new(RECORDS as u32, Policy::default());
    world.tell(Command::Define { group: group(), definition: Box::default(), start: Offset(0), now: 1_000 });
    world
}

fn lease(records: Vec<(Offset, LogIndex)>, term: Term) -> Settlement {
    let lease = Lease {
        term,
        holder: 7,
        worker: "w".to_owned(),
        delivered_at: 1,
        until: 2,
        duration_ms: 1,
        is_unconfirmed: false,
        sequence: 0,
    };
    Settlement::Lease { records, lease: lease.into() }
}

#[test]
fn leases_are_granted_together_and_only_in_the_term_of_their_leader() {
    let mut world = tracked();
    world.end(1, FIRST, End::Acknowledged).unwrap();
    let (first, second) = ((Offset(0), FIRST), (Offset(1), FIRST));
    assert_eq!(
        world.settle(lease(vec![first, second], Term(1))),
        Err(Refusal::Settled { offset: Offset(1) })
    );
    world.partition.term = Term(2);
    assert_eq!(world.settle(lease(vec![first], Term(1))), Err(Refusal::Stale { offset: Offset(0) }));
    assert_eq!(world.queue().leases(Offset(0)).count(), 0);
}

#[test]
fn only_open_records_have_leases_and_a_cancelled_one_never_returns() {
    for seed in 0..30 {
        let (random, mut world, mut cancelled) = (Seeded::new(seed), tracked(), BTreeSet::new());
        for step in 0..150 {
            let (offset, now) = (Offset(random.below(RECORDS)), world.time);
            let name = |offset| (offset, world.queue().record(offset).map_or(FIRST, |record| record.since));
            let (delivery, next) = (name(offset), name(offset.next()));
            match random.below(20) {
                0..=6 => _ = world.settle(lease(vec![delivery, next], Term(1))),
                7..=10 => _ = world.end(offset.get(), delivery.1, failed(LEASE_EXPIRED)),
                11 => {
                    _ = world.end(
                        offset.get(),
                        delivery.1,
                        End::Suspected { reason: LEASE_EXPIRED.to_owned() },
                    );
                }
                12 => _ = world.end(offset.get(), delivery.1, End::Acknowledged),
                13 | 14 => _ = world.settle(Settlement::Reschedule { offset, ready_at: world.time + 5 }),
                15 | 16 => {
                    world.tell(Command::Cancel {
                        group: group(),
                        created: world.queue().created(),
                        ranges: vec![(offset, offset.plus(2))],
                        now,
                    });
                    cancelled.extend([offset, offset.next()]);
                }
                17 => {
                    _ = world.settle(Settlement::Reopen { offset });
                    cancelled.remove(&offset);
                }
                18 => world.trim(step / 20),
                _ => {
                    world.tell(Command::Seek {
                        group: group(),
                        to: Offset(offset.get() / 2),
                        rewind: true,
                        now,
                    });
                    world.reach(RECORDS);
                    cancelled.clear();
                }
            }
            let queue = world.queue();
            for offset in (0..RECORDS).map(Offset) {
                let is_open = !queue.is_closed(offset)
                    && queue.record(offset).is_none_or(|record| record.dead.is_none());
                let is_leased = queue.lease(offset).is_some();
                assert!(is_open || !is_leased, "seed {seed}");
                assert!(
                    !is_open || !matches!(queue.fate(offset), Some(Fate::Cancelled | Fate::Skipped)),
                    "seed {seed}"
                );
                assert!(!is_open || is_leased || !cancelled.contains(&offset), "seed {seed}");
            }
        }
        world.tell(Command::Delete { group: group(), now: world.time });
    }
}
