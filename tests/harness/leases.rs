//! The rules of a queue group, checked on what its workers received, how they settled it, and what is there in the end.
//!
//! The rules hold for every delivery, including those of a leader that is cut off. Only exclusive leases are checked
//! within one [`Delivery::term`]. The simulation of jobs checks them across leaders.

use crate::queue::Place;
use bytes::Bytes;
use flotilla_types::Term;
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};

/// What came of a record, as its worker says.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
pub enum Outcome {
    /// It is done.
    Acknowledge,
    /// Another worker is to have it, and this was no attempt.
    Release,
    /// The attempt failed.
    Retry,
    /// No attempt will do.
    Reject,
    /// The worker needs more time.
    Extend,
}

/// What the worker was told.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
pub enum Answer {
    /// The settlement counts.
    Accepted,
    /// The settlement does not count.
    Refused,
    /// Nothing, or that the outcome is unknown.
    Unknown,
}

/// One call about a delivery. A call that is repeated is another one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
pub struct Settlement {
    /// What came of the record.
    pub outcome: Outcome,
    /// When the worker sent the settlement. All times are nanoseconds since the run began.
    pub asked: u64,
    /// When the answer came, or the worker stopped waiting.
    pub answered: u64,
    /// What the worker was told.
    pub answer: Answer,
}

/// A record that came to a worker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Delivery {
    /// Which record.
    pub place: Place,
    /// The number that its value stands for.
    pub value: u64,
    /// The delivery id.
    pub id: Bytes,
    /// Number of the attempt, from 1, as the delivery says.
    pub delivery_count: u32,
    /// Number of the hand-out, from 1, as the delivery says.
    pub acquire_count: u32,
    /// When the worker asked for records.
    pub asked: u64,
    /// When the records came.
    pub received: u64,
    /// The term of the partition's leader, if no other node took itself for the leader between the two.
    pub term: Option<Term>,
    /// If that leader stays, no other worker gets the record before this time: the lease lasts, and the worker has not
    /// begun to settle the record.
    pub until: u64,
    /// The worker's settlements of the record, in their order.
    pub settlements: Vec<Settlement>,
}

impl Delivery {
    /// Settlements that ended the delivery. A repeated acknowledgement also succeeds, so it counts from its first request.
    fn ends(&self) -> impl Iterator<Item = Settlement> {
        let may_count =
            |said: &&Settlement| said.outcome == Outcome::Acknowledge && said.answer != Answer::Refused;
        let first = self.settlements.iter().find(may_count).map(|said| said.asked);
        let ends = self
            .settlements
            .iter()
            .filter(|said| said.answer == Answer::Accepted && said.outcome != Outcome::Extend);
        ends.map(move |said| Settlement {
            asked: first.filter(|_| said.outcome == Outcome::Acknowledge).unwrap_or(said.asked),
            ..*said
        })
    }

    /// Whether the worker sent such a settlement and was told one of these answers.
    fn has(&self, outcome: Outcome, answers: &[Answer]) -> bool {
        self.settlements.iter().any(|said| said.outcome == outcome && answers.contains(&said.answer))
    }
}

/// A dead letter, as it is listed.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct DeadLetter {
    /// Which record.
    pub place: Place,
    /// The number that the copy's value stands for.
    pub value: u64,
    /// Why the record was given up, as the letter's header says.
    pub cause: String,
    /// Attempts that failed.
    pub attempts: u32,
}

/// What is known after the workers have settled everything.
#[derive(Clone, Debug, Default)]
pub struct Facts {
    /// Every record that there is, and its value.
    pub records: BTreeMap<Place, u64>,
    /// The records' keys, if the group wants order by key.
    pub keys: BTreeMap<Place, u64>,
    /// The group's limit of failed attempts.
    pub max_deliveries: u32,
    /// Everything that came to workers.
    pub deliveries: Vec<Delivery>,
    /// Every dead letter of the group.
    pub dead_letters: Vec<DeadLetter>,
}

/// Deliveries, by record.
type ByRecord<'a> = BTreeMap<Place, Vec<&'a Delivery>>;

/// Finds something that must not happen in the deliveries of one record.
type Finds = fn(&[&Delivery]) -> bool;

/// What must never happen to a record: in words, and as a test of its deliveries.
const NEVER: &[(&str, Finds)] = &[
    ("was settled again after its settlement had counted", settled_again),
    ("came to a worker after it had been settled for good", delivered_again),
    ("was settled by a worker after the next one had it", settled_late),
    ("came to a worker while another one had the lease", leased_twice),
    ("came with a wrong number of attempts", miscounted),
];

/// Findings that are told: one cause often has many.
const SHOWN: usize = 20;

/// What is wrong, in words.
pub fn check(facts: &Facts) -> Vec<String> {
    let mut found = Vec::new();
    let mut ids = BTreeSet::new();
    let mut by_record: ByRecord<'_> = facts.records.keys().map(|place| (*place, Vec::new())).collect();
    for delivery in &facts.deliveries {
        let Delivery { place, value, delivery_count, .. } = delivery;
        if !ids.insert(&delivery.id) {
            found.push(format!("record {place:?} was delivered twice under one delivery id"));
        }
        if *delivery_count > facts.max_deliveries {
            found.push(format!(
                "record {place:?} came for attempt {delivery_count} of {}",
                facts.max_deliveries
            ));
        }
        if facts.records.get(place) != Some(value) {
            found.push(format!("record {place:?} came with value {value:x}, which is not there"));
        }
        by_record.entry(*place).or_default().push(delivery);
    }
    for (place, deliveries) in &by_record {
        let wrong = NEVER.iter().filter(|(_, is_shown)| is_shown(deliveries.as_slice()));
        found.extend(wrong.map(|(what, _)| format!("record {place:?} {what}")));
    }
    found.extend(out_of_order(facts, &by_record));
    found.extend(wrong_ends(facts, &by_record));
    let count = found.len();
    if count > SHOWN {
        found.truncate(SHOWN);
        found.push(format!("and {} more", count - SHOWN));
    }
    found
}

/// When a worker was first told that nothing is left to do with the record.
fn finished_at(deliveries: &[&Delivery]) -> Option<u64> {
    let ends = deliveries.iter().flat_map(|delivery| delivery.ends());
    ends.filter(|said| matches!(said.outcome, Outcome::Acknowledge | Outcome::Reject))
        .map(|said| said.answered)
        .min()
}

/// Each delivery ends once, and a record is settled for good once.
fn settled_again(deliveries: &[&Delivery]) -> bool {
    let ends = || deliveries.iter().flat_map(|delivery| delivery.ends());
    let for_good =
        ends().filter(|said| matches!(said.outcome, Outcome::Acknowledge | Outcome::Reject)).count();
    let finished = finished_at(deliveries);
    for_good > 1
        || deliveries.iter().any(|delivery| delivery.ends().count() > 1)
        || ends().any(|said| finished.is_some_and(|at| said.asked > at))
}

fn delivered_again(deliveries: &[&Delivery]) -> bool {
    let Some(finished) = finished_at(deliveries) else { return false };
    deliveries.iter().any(|delivery| delivery.asked > finished)
}

/// Pairs of deliveries of which the second one was certainly made later.
fn successions<'a>(deliveries: &'a [&'a Delivery]) -> impl Iterator<Item = (&'a Delivery, &'a Delivery)> {
    let pairs =
        deliveries.iter().flat_map(move |first| deliveries.iter().map(move |second| (*first, *second)));
    pairs.filter(|(first, second)| first.received < second.asked)
}

fn settled_late(deliveries: &[&Delivery]) -> bool {
    successions(deliveries).any(|(first, second)| first.ends().any(|said| said.asked > second.received))
}

fn leased_twice(deliveries: &[&Delivery]) -> bool {
    successions(deliveries).any(|(first, second)| {
        first.term.is_some() && first.term == second.term && second.received < first.until
    })
}

/// A failure that counted is an attempt, a release is none, and the number of attempts never goes back.
fn miscounted(deliveries: &[&Delivery]) -> bool {
    let before = |outcome: Outcome, at: u64| {
        let ends = deliveries.iter().flat_map(|delivery| delivery.ends());
        ends.filter(|said| said.outcome == outcome && said.answered < at).count() as u32
    };
    let is_wrong = |delivery: &&Delivery| {
        let (failures, releases) =
            (before(Outcome::Retry, delivery.asked), before(Outcome::Release, delivery.asked));
        delivery.delivery_count <= failures || delivery.acquire_count < delivery.delivery_count + releases
    };
    deliveries.iter().any(is_wrong)
        || successions(deliveries).any(|(first, second)| second.delivery_count < first.delivery_count)
}

/// With order by key, a record comes to a worker once those before it of its key are settled.
fn out_of_order(facts: &Facts, by_record: &ByRecord<'_>) -> Vec<String> {
    let mut found = Vec::new();
    // By partition and key: of the records that were looked at, the one that came first, and when.
    let mut later: BTreeMap<(u32, u64), (u64, Place)> = BTreeMap::new();
    for (place, key) in facts.keys.iter().rev() {
        let deliveries = by_record.get(place).map(Vec::as_slice).unwrap_or_default();
        let known = deliveries.iter().map(|delivery| delivery.asked);
        let settled = deliveries.iter().flat_map(|delivery| delivery.ends()).map(|said| said.asked);
        let open_at = known.chain(settled).max();
        let came = deliveries.iter().map(|delivery| (delivery.received, *place)).min();
        let first = later.get(&(place.0, *key)).copied();
        if let (Some(open_at), Some((at, next))) = (open_at, first)
            && open_at > at
        {
            found.push(format!("record {next:?} came to a worker before {place:?} of its key was settled"));
        }
        if let Some(first) = first.into_iter().chain(came).min() {
            later.insert((place.0, *key), first);
        }
    }
    found
}

/// In the end each record is done, or a dead letter for a reason.
fn wrong_ends(facts: &Facts, by_record: &ByRecord<'_>) -> Vec<String> {
    let mut found = Vec::new();
    let mut letters: BTreeMap<Place, u32> = BTreeMap::new();
    for DeadLetter { place, value, cause, attempts } in &facts.dead_letters {
        *letters.entry(*place).or_default() += 1;
        if facts.records.get(place) != Some(value) {
            found.push(format!("the dead letter of {place:?} has value {value:x}, which is not there"));
        }
        let deliveries = by_record.get(place).map(Vec::as_slice).unwrap_or_default();
        let rejects = [Answer::Accepted, Answer::Unknown];
        let is_right = match cause.as_str() {
            "MAX_DELIVERIES" => *attempts == facts.max_deliveries,
            "REJECTED" => deliveries.iter().any(|delivery| delivery.has(Outcome::Reject, &rejects)),
            _ => false,
        };
        if !is_right {
            found.push(format!("record {place:?} was given up after {attempts} attempts: {cause}"));
        }
    }
    for (place, deliveries) in by_record {
        let says =
            |outcome, answers: &[Answer]| deliveries.iter().any(|delivery| delivery.has(outcome, answers));
        let is_done = says(Outcome::Acknowledge, &[Answer::Accepted]);
        let may_be_done = says(Outcome::Acknowledge, &[Answer::Unknown]);
        match letters.get(place).copied().unwrap_or(0) {
            0 if !is_done && !may_be_done => {
                found.push(format!("record {place:?} is neither done nor a dead letter"));
            }
            0 => {}
            1 if !is_done => {}
            1 => found.push(format!("record {place:?} was acknowledged and is a dead letter")),
            count => found.push(format!("record {place:?} has {count} dead letters")),
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A delivery by the partition's first leader, whose leases last 100.
    fn delivery(offset: u64, attempt: u32, asked: u64) -> Delivery {
        Delivery {
            place: (0, offset),
            value: offset,
            id: Bytes::from(format!("{offset} at {asked}")),
            delivery_count: attempt,
            acquire_count: attempt,
            asked,
            received: asked + 1,
            term: Some(Term(1)),
            until: asked + 100,
            settlements: Vec::new(),
        }
    }

    /// The same, settled by its worker 10 later and answered at once.
    fn settled(delivery: Delivery, outcome: Outcome, answer: Answer) -> Delivery {
        let asked = delivery.received + 10;
        let settlements = vec![Settlement { outcome, asked, answered: asked + 1, answer }];
        Delivery { until: asked, settlements, ..delivery }
    }

    /// Record 0 is done at the second attempt, then 1 of its key, and 2 is rejected.
    fn good() -> Facts {
        let deliveries = vec![
            settled(delivery(0, 1, 0), Outcome::Retry, Answer::Accepted),
            settled(delivery(0, 2, 20), Outcome::Acknowledge, Answer::Accepted),
            settled(delivery(1, 1, 40), Outcome::Acknowledge, Answer::Accepted),
            settled(delivery(2, 1, 0), Outcome::Reject, Answer::Accepted),
        ];
        let letter = DeadLetter { place: (0, 2), value: 2, cause: "REJECTED".to_owned(), attempts: 1 };
        Facts {
            records: (0..3).map(|offset| ((0, offset), offset)).collect(),
            keys: [((0, 0), 7), ((0, 1), 7), ((0, 2), 8)].into(),
            max_deliveries: 3,
            deliveries,
            dead_letters: vec![letter],
        }
    }

    fn finding(change: impl FnOnce(&mut Facts)) -> String {
        crate::finding(good(), check, change)
    }

    #[test]
    fn records_that_are_neither_done_nor_dead_are_found() {
        let lost = "record (0, 1) is neither done nor a dead letter";
        assert_eq!(finding(|facts| facts.deliveries[2].settlements.clear()), lost);
        assert_eq!(finding(|facts| facts.deliveries[2].settlements[0].answer = Answer::Refused), lost);
        let never_delivered = finding(|facts| _ = facts.records.insert((1, 0), 9));
        assert_eq!(never_delivered, "record (1, 0) is neither done nor a dead letter");
        let without_an_answer = finding(|facts| facts.deliveries[2].settlements[0].answer = Answer::Unknown);
        assert_eq!(without_an_answer, "", "it may have counted");
    }

    #[test]
    fn dead_letters_that_should_not_be_are_found() {
        let letter = |offset, cause: &str, attempts| DeadLetter {
            place: (0, offset),
            value: offset,
            cause: cause.to_owned(),
            attempts,
        };
        let told = finding(|facts| facts.dead_letters.push(letter(2, "REJECTED", 1)));
        assert_eq!(told, "record (0, 2) has 2 dead letters");
        let told = finding(|facts| facts.dead_letters.push(letter(1, "MAX_DELIVERIES", 3)));
        assert_eq!(told, "record (0, 1) was acknowledged and is a dead letter");
        for (cause, attempts) in [("MAX_DELIVERIES", 2), ("EXPIRED", 1)] {
            let told = finding(|facts| facts.dead_letters[0] = letter(2, cause, attempts));
            assert_eq!(told, format!("record (0, 2) was given up after {attempts} attempts: {cause}"));
        }
        let told = finding(|facts| facts.deliveries[3].settlements[0].answer = Answer::Refused);
        assert_eq!(told, "record (0, 2) was given up after 1 attempts: REJECTED");
        let told = finding(|facts| facts.dead_letters[0].value = 0xab);
        assert_eq!(told, "the dead letter of (0, 2) has value ab, which is not there");
    }

    #[test]
    fn settlements_that_count_twice_are_found() {
        let again = "record (0, 1) was settled again after its settlement had counted";
        let told = finding(|facts| {
            let said = facts.deliveries[2].settlements[0];
            facts.deliveries[2].settlements.push(said);
        });
        assert_eq!(told, again);
        let by_an_outdated_leader = |outcome| {
            let outdated = Delivery { term: None, ..delivery(1, 1, 60) };
            finding(|facts| facts.deliveries.push(settled(outdated, outcome, Answer::Accepted)))
        };
        let redelivered = "record (0, 1) came to a worker after it had been settled for good";
        assert_eq!(by_an_outdated_leader(Outcome::Acknowledge), format!("{again}; {redelivered}"));
        assert_eq!(by_an_outdated_leader(Outcome::Release), format!("{again}; {redelivered}"));
        assert_eq!(by_an_outdated_leader(Outcome::Extend), redelivered);
    }

    #[test]
    fn a_record_that_comes_again_after_its_end_is_found_whichever_leader_sent_it() {
        let told = finding(|facts| facts.deliveries.push(delivery(1, 1, 60)));
        assert_eq!(told, "record (0, 1) came to a worker after it had been settled for good");
        let outdated = Delivery { term: None, ..delivery(1, 1, 60) };
        assert_eq!(finding(|facts| facts.deliveries.push(outdated)), told);
    }

    /// A worker gets record 1 at 15, before the one that settles it, under a leader of this term.
    fn earlier(term: u64) -> Delivery {
        Delivery { term: Some(Term(term)), ..delivery(1, 1, 14) }
    }

    #[test]
    fn two_workers_with_one_lease_are_found() {
        let without_order = |delivery: Delivery| {
            finding(|facts| {
                facts.keys.clear();
                facts.deliveries.push(delivery);
            })
        };
        assert_eq!(
            without_order(earlier(1)),
            "record (0, 1) came to a worker while another one had the lease"
        );
        assert_eq!(without_order(earlier(0)), "", "leases end with their leader");
        let over = Delivery { until: 41, ..earlier(1) };
        assert_eq!(without_order(over), "");
        let said = Settlement { outcome: Outcome::Retry, asked: 42, answered: 43, answer: Answer::Accepted };
        let late = Delivery { settlements: vec![said], ..earlier(0) };
        assert_eq!(without_order(late), "record (0, 1) was settled by a worker after the next one had it");
    }

    #[test]
    fn wrong_counts_are_found() {
        let wrong = "record (0, 0) came with a wrong number of attempts";
        assert_eq!(finding(|facts| facts.deliveries[1].delivery_count = 1), wrong);
        assert_eq!(finding(|facts| facts.deliveries[0].settlements[0].outcome = Outcome::Release), wrong);
        let told = finding(|facts| facts.max_deliveries = 1);
        assert_eq!(told, "record (0, 0) came for attempt 2 of 1");
    }

    #[test]
    fn records_that_overtake_others_of_their_key_are_found() {
        let too_soon = |facts: &mut Facts| {
            facts.deliveries[2].asked = 18;
            facts.deliveries[2].received = 19;
        };
        let told = finding(too_soon);
        assert_eq!(told, "record (0, 1) came to a worker before (0, 0) of its key was settled");
        let of_another_key = finding(|facts| {
            too_soon(facts);
            facts.keys.insert((0, 1), 9);
        });
        assert_eq!(of_another_key, "");
    }

    #[test]
    fn deliveries_that_cannot_be_told_apart_and_records_from_nowhere_are_found() {
        let told = finding(|facts| facts.deliveries[1].id = facts.deliveries[0].id.clone());
        assert_eq!(told, "record (0, 0) was delivered twice under one delivery id");
        let told = finding(|facts| facts.deliveries[2].value = 0xab);
        assert_eq!(told, "record (0, 1) came with value ab, which is not there");
    }
}
