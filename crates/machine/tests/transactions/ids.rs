//! Message ids within transactions: undecided ones do not count yet, aborted ones never do.

use super::world::{Identity, World, id};
use crate::harness::{append, batch};
use flotilla_machine::Append;
use flotilla_machine::partitions::Refusal;
use flotilla_types::{BatchHeader, Reason, TransactionalId, error::Describe};

fn plain(world: &World, ids: &[(u32, u128)]) -> Append {
    let count = ids.len() as u32;
    Append { message_ids: ids.to_vec(), dedup_window_ms: Some(10_000), ..append(count, world.time) }
}

fn within(world: &World, of: Identity, sequence: u64, ids: &[(u32, u128)], id: &TransactionalId) -> Append {
    let header = batch(ids.len() as u32, Some((of.0.get(), of.1.get(), sequence)));
    let batch = BatchHeader { transactional: true, ..header };
    Append { batch, joins: Some(id.clone()), ..plain(world, ids) }
}

#[test]
fn what_is_in_an_open_transaction_has_to_be_waited_for() {
    for commit in [true, false] {
        let (mut world, copier) = (World::new(), id("copier"));
        let me = world.take(&copier);
        world.join(&copier, me, 0).unwrap();
        let first = within(&world, me, 0, &[(0, 1), (1, 2)], &copier);
        assert_eq!(world.put(0, first), Ok(0));
        let again = plain(&world, &[(0, 1), (1, 2)]);
        let wait = world.put(0, again.clone()).unwrap_err();
        assert!(matches!(&wait, Refusal::MessageIdUndecided { known } if known.first_offset.get() == 0));
        assert_eq!(wait.describe().reason, Reason::ConcurrentTransactions);
        // Its own repeat under another sequence is committed or aborted with the first copy.
        let own = within(&world, me, 2, &[(0, 1), (1, 2)], &copier);
        assert_eq!(world.put(0, own), Ok(0));
        assert_eq!(world.partition(0).message_ids().len(), 2);
        world.end(&copier, me, commit).unwrap();
        world.drive();
        // Committed, it is a repeat; aborted, it is new.
        assert_eq!(world.put(0, again.clone()), Ok(if commit { 0 } else { 2 }));
        assert_eq!(world.put(0, again), Ok(if commit { 0 } else { 2 }));
    }
}

#[test]
fn a_transaction_of_known_records_alone_holds_nothing_back_and_ends() {
    let (mut world, copier) = (World::new(), id("copier"));
    let known = plain(&world, &[(0, 1)]);
    assert_eq!(world.put(0, known), Ok(0));
    let me = world.take(&copier);
    world.join(&copier, me, 0).unwrap();
    let repeat = within(&world, me, 0, &[(0, 1)], &copier);
    assert_eq!(world.put(0, repeat), Ok(0));
    assert_eq!(world.partition(0).last_stable_offset().get(), 1);
    assert!(world.partition(0).transactions().is_open(me.0, me.1));
    assert_eq!(world.append(0, me, 1, None), Ok(1), "it has joined");
    assert_eq!(world.partition(0).last_stable_offset().get(), 1);
    world.end(&copier, me, false).unwrap();
    world.drive();
    assert_eq!(world.partition(0).last_stable_offset().get(), 2);
    assert_eq!(world.partition(0).message_ids().len(), 1, "the first copy is another's");
}

#[test]
fn a_window_that_ends_within_a_transaction_forgets_its_ids_once() {
    let (mut world, copier) = (World::new(), id("copier"));
    let me = world.take(&copier);
    world.join(&copier, me, 0).unwrap();
    let first = within(&world, me, 0, &[(0, 1)], &copier);
    world.put(0, first).unwrap();
    world.time += 20_000;
    let later = plain(&world, &[(0, 1)]);
    assert_eq!(world.put(0, later.clone()), Ok(1), "the window is over, whatever becomes of it");
    world.end(&copier, me, false).unwrap();
    world.drive();
    assert_eq!(world.put(0, later), Ok(1), "the abort takes back its own only");
}
