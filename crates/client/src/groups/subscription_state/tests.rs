//! Committed offsets and handed-out records, without a network.

use super::*;

fn key(partition: u32) -> Key {
    (TopicName::new("orders").unwrap(), PartitionId(partition))
}

fn begin(committed: Option<u64>) -> Begin {
    Begin {
        assignment_epoch: 3,
        topic_id: None,
        committed: committed.map(Offset),
        leader_epoch: None,
        otherwise: Some(Position::Start),
        stable: false,
    }
}

fn reading(subscriptions: &SubscriptionState, partition: u32) -> u64 {
    subscriptions.readable()[&key(partition)].number
}

/// Hands out up to `next`.
fn hand_out(subscriptions: &mut SubscriptionState, partition: u32, next: u64) -> bool {
    let Some(reading) = subscriptions.readable().get(&key(partition)).map(|r| r.number) else { return false };
    subscriptions.hand_out(&key(partition), reading, Offset(next), Term(1))
}

fn offsets(pending: &[Pending]) -> Vec<(u32, u64)> {
    pending.iter().map(|p| (p.key.1.get(), p.offset.get())).collect()
}

fn with(partitions: u32, committed: Option<u64>) -> SubscriptionState {
    let mut subscriptions = SubscriptionState::default();
    (0..partitions).for_each(|p| subscriptions.assign(key(p), begin(committed)));
    subscriptions.activate(|_| true);
    subscriptions
}

#[test]
fn a_record_is_processed_when_more_is_asked_for_and_not_before() {
    let mut subscriptions = with(1, Some(5));
    assert_eq!(subscriptions.readable()[&key(0)].start, Some(Position::Offset(Offset(5))));
    assert!(hand_out(&mut subscriptions, 0, 8));
    assert_eq!(subscriptions.processed(|_| true), []);
    assert!(!subscriptions.all_processed(), "nobody waits for it");
    assert_eq!(offsets(&subscriptions.processed(|_| true)), [(0, 8)]);
    let pending = subscriptions.processed(|_| true);
    subscriptions.stored(&pending[0]);
    assert_eq!(subscriptions.processed(|_| true), [], "what is stored is not stored again");
    assert_eq!(subscriptions.committed(&key(0)), Some(Offset(8)));
}

#[test]
fn records_that_are_left_out_are_behind_the_group() {
    let mut subscriptions = with(1, Some(5));
    let number = reading(&subscriptions, 0);
    subscriptions.pass(&key(0), number, Offset(7), None);
    assert!(subscriptions.has_passed() && subscriptions.is_drained(&key(0)));
    assert_eq!(offsets(&subscriptions.processed(|_| true)), [(0, 7)], "nobody has them in hand");
    assert_eq!(offsets(&subscriptions.handed()), [(0, 7)]);
    // Behind records that are in hand they count with those.
    assert!(hand_out(&mut subscriptions, 0, 9));
    subscriptions.pass(&key(0), number, Offset(12), None);
    assert!(!subscriptions.has_passed());
    assert_eq!(offsets(&subscriptions.processed(|_| true)), [(0, 7)]);
    assert_eq!(offsets(&subscriptions.handed()), [(0, 12)]);
    subscriptions.all_processed();
    assert_eq!(offsets(&subscriptions.processed(|_| true)), [(0, 12)]);
    subscriptions.pass(&key(0), number + 1, Offset(20), None);
    assert_eq!(subscriptions.position(&key(0)), Some(Offset(12)), "another reading");
    // What was only passed over is not lost.
    let mut subscriptions = with(1, Some(5));
    let number = reading(&subscriptions, 0);
    subscriptions.pass(&key(0), number, Offset(7), None);
    subscriptions.remove(&key(0));
    assert!(!subscriptions.is_torn());
}

#[test]
fn nothing_is_read_before_the_listener_has_heard_of_it() {
    let mut subscriptions = SubscriptionState::default();
    subscriptions.assign(key(0), begin(None));
    assert!(subscriptions.readable().is_empty());
    subscriptions.activate(|_| true);
    assert_eq!(subscriptions.readable().len(), 1);
}

#[test]
fn a_draining_partition_hands_nothing_out_and_is_drained_by_the_next_poll() {
    let mut subscriptions = with(2, Some(0));
    assert!(hand_out(&mut subscriptions, 0, 4));
    let before = reading(&subscriptions, 0);
    subscriptions.drain(|k| *k == key(0));
    assert!(!subscriptions.hand_out(&key(0), before, Offset(9), Term(1)));
    assert!(hand_out(&mut subscriptions, 1, 1), "others go on");
    assert!(!subscriptions.is_drained(&key(0)));
    assert!(subscriptions.all_processed());
    assert!(subscriptions.is_drained(&key(0)));
    assert_eq!(offsets(&subscriptions.processed(|k| *k == key(0))), [(0, 4)]);
}

#[test]
fn committed_offsets_go_back_only_after_a_seek() {
    let mut subscriptions = with(1, Some(50));
    let serial = subscriptions.serial(&key(0)).unwrap();
    assert_eq!(subscriptions.explicit(&key(0), serial, Offset(40), ""), None);
    assert_eq!(subscriptions.explicit(&key(0), serial, Offset(50), ""), None);
    assert!(subscriptions.explicit(&key(0), serial, Offset(51), "").is_some());
    assert!(subscriptions.seek(&key(0), Position::Offset(Offset(10))));
    assert_eq!(offsets(&subscriptions.processed(|_| true)), [(0, 10)]);
    subscriptions.stored(&subscriptions.processed(|_| true)[0].clone());
    assert_eq!(subscriptions.committed(&key(0)), Some(Offset(10)));
    assert_eq!(
        subscriptions.explicit(&key(0), serial, Offset(9), ""),
        None,
        "the seek allowed one step back"
    );
}

#[test]
fn an_answer_that_comes_after_a_seek_does_not_undo_it() {
    let mut subscriptions = with(1, Some(0));
    hand_out(&mut subscriptions, 0, 20);
    subscriptions.all_processed();
    let on_its_way = subscriptions.processed(|_| true);
    let old = reading(&subscriptions, 0);
    subscriptions.seek(&key(0), Position::Offset(Offset(5)));
    assert!(!subscriptions.hand_out(&key(0), old, Offset(30), Term(1)), "fetched for the place before");
    subscriptions.stored(&on_its_way[0]);
    assert_eq!(offsets(&subscriptions.processed(|_| true)), [(0, 5)]);
}

#[test]
fn an_answer_that_comes_after_a_seek_to_the_start_does_not_undo_it() {
    let mut subscriptions = with(1, Some(0));
    hand_out(&mut subscriptions, 0, 20);
    subscriptions.all_processed();
    let on_its_way = subscriptions.processed(|_| true);
    subscriptions.seek(&key(0), Position::Start);
    subscriptions.stored(&on_its_way[0]);
    hand_out(&mut subscriptions, 0, 5);
    subscriptions.all_processed();
    assert_eq!(offsets(&subscriptions.processed(|_| true)), [(0, 5)]);
}

#[test]
fn the_place_of_a_seek_does_not_undo_what_was_committed_after_it() {
    let mut subscriptions = with(1, Some(50));
    subscriptions.seek(&key(0), Position::Offset(Offset(10)));
    hand_out(&mut subscriptions, 0, 20);
    let serial = subscriptions.serial(&key(0)).unwrap();
    let by_hand = subscriptions.explicit(&key(0), serial, Offset(15), "").unwrap();
    subscriptions.stored(&by_hand);
    assert_eq!(subscriptions.processed(|_| true), []);
}

#[test]
fn an_answer_for_an_earlier_holding_is_forgotten() {
    let mut subscriptions = with(1, Some(0));
    hand_out(&mut subscriptions, 0, 20);
    subscriptions.all_processed();
    let late = subscriptions.processed(|_| true);
    subscriptions.assign(key(0), begin(Some(7)));
    subscriptions.activate(|_| true);
    subscriptions.stored(&late[0]);
    assert_eq!(subscriptions.committed(&key(0)), Some(Offset(7)));
    assert_eq!(subscriptions.explicit(&key(0), late[0].serial, Offset(30), ""), None);
}

#[test]
fn a_start_at_the_end_is_kept_so_that_the_next_owner_leaves_nothing_out() {
    let mut subscriptions = SubscriptionState::default();
    subscriptions.assign(key(0), Begin { otherwise: Some(Position::End), ..begin(None) });
    subscriptions.activate(|_| true);
    subscriptions.began(&key(0), reading(&subscriptions, 0), Offset(100));
    assert_eq!(offsets(&subscriptions.processed(|_| true)), [(0, 100)]);
}

#[test]
fn a_pause_lasts_over_a_seek() {
    let mut subscriptions = with(1, Some(0));
    assert!(subscriptions.pause(&key(0), true));
    subscriptions.seek(&key(0), Position::Offset(Offset(9)));
    assert!(subscriptions.readable()[&key(0)].paused);
    assert!(!subscriptions.pause(&key(7), true), "not held");
}

#[test]
fn a_truncation_is_committed_although_a_commit_of_the_lost_position_was_in_flight() {
    let mut subscriptions = with(1, Some(5));
    hand_out(&mut subscriptions, 0, 30);
    subscriptions.all_processed();
    let in_flight = subscriptions.processed(|_| true);
    subscriptions.truncate(&key(0), reading(&subscriptions, 0), Offset(10), Some(Term(1)));
    subscriptions.stored(&in_flight[0]);
    assert_eq!(offsets(&subscriptions.processed(|_| true)), [(0, 10)]);
    let Reading { start, epoch, .. } = subscriptions.readable()[&key(0)];
    assert_eq!((start, epoch), (Some(Position::Offset(Offset(10))), Some(Term(1))));
}

#[test]
fn a_truncation_does_not_mark_records_as_processed() {
    let mut subscriptions = with(1, Some(5));
    hand_out(&mut subscriptions, 0, 30);
    subscriptions.truncate(&key(0), reading(&subscriptions, 0), Offset(10), Some(Term(1)));
    assert_eq!(subscriptions.processed(|_| true), []);
    assert_eq!(offsets(&subscriptions.handed()), [(0, 10)]);
}

#[test]
fn the_committed_epoch_applies_until_a_seek() {
    let mut subscriptions = SubscriptionState::default();
    subscriptions.assign(key(0), Begin { leader_epoch: Some(Term(3)), ..begin(Some(5)) });
    subscriptions.activate(|_| true);
    assert_eq!(subscriptions.readable()[&key(0)].epoch, Some(Term(3)));
    subscriptions.pass(&key(0), reading(&subscriptions, 0), Offset(7), Some(Term(4)));
    assert_eq!(subscriptions.processed(|_| true)[0].leader_epoch, Some(Term(4)));
    subscriptions.seek(&key(0), Position::Offset(Offset(9)));
    assert_eq!(subscriptions.readable()[&key(0)].epoch, None);
}
