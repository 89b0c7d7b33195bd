//! The audit of the queue group: collects its dead letters, and has the rules checked.

use crate::batches::{key, value};
use crate::calls::{Caller, context};
use crate::workers::MAX_DELIVERIES;
use flotilla_broker::queue::{LetterPage, ListLetters};
use flotilla_tests::leases::{DeadLetter, Delivery, Facts, check};
use flotilla_tests::queue::Place;
use flotilla_types::error::Describe;
use flotilla_types::{GroupId, Offset, TopicName};
use std::collections::BTreeMap;
use std::time::Duration;

/// What is wrong, once everything is settled. `records` are all records of the topic.
pub async fn audit(
    admin: &Caller,
    (group, topic): (&GroupId, &TopicName),
    records: BTreeMap<Place, u64>,
    deliveries: Vec<Delivery>,
) -> Vec<String> {
    let params = &admin.cluster.params;
    let dead_letters = match dead_letters(admin, group, topic).await {
        Ok(letters) => letters,
        Err(why) => return vec![format!("the dead letters cannot be listed: {why}")],
    };
    println!(
        "queue: {} deliveries of {} records, {} dead letters",
        deliveries.len(),
        records.len(),
        dead_letters.len()
    );
    let keyed = records.iter().filter(|_| params.order_by_key);
    let keys = keyed.map(|(place, value)| (*place, key(*value, params.keys))).collect();
    let facts = Facts { records, keys, max_deliveries: MAX_DELIVERIES, deliveries, dead_letters };
    check(&facts).into_iter().map(|what| format!("queue: {what}")).collect()
}

/// Lists all dead letters of a group.
pub async fn dead_letters(
    admin: &Caller,
    group: &GroupId,
    topic: &TopicName,
) -> Result<Vec<DeadLetter>, String> {
    let mut letters = Vec::new();
    let mut next = Some(Offset(0));
    while let Some(from) = next {
        let page = page(admin, group, topic, from).await?;
        letters.extend(page.letters.into_iter().map(|letter| DeadLetter {
            place: (letter.partition.get(), letter.offset.get()),
            value: value(&letter.record),
            cause: letter.cause,
            attempts: letter.attempts,
        }));
        next = page.next;
    }
    Ok(letters)
}

async fn page(
    admin: &Caller,
    group: &GroupId,
    topic: &TopicName,
    from: Offset,
) -> Result<LetterPage, String> {
    let mut why = String::new();
    for _ in 0..200 {
        let (group, topic) = (group.clone(), topic.clone());
        let list = ListLetters { from, ..ListLetters::default() };
        let page = admin.ask_any(|broker| async move {
            broker.list_dead_letters(&context(), &group, &topic, list).await.map_err(|error| error.describe())
        });
        match page.await {
            Ok(page) => return Ok(page),
            Err(error) => why = error.to_string(),
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    Err(why)
}
