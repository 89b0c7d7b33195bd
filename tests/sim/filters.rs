//! The filter of a run, and readers that must receive exactly the records that match it.

use crate::audit::scan;
use crate::batches::{key, records_from};
use crate::calls::Caller;
use crate::readers::fetch_matching;
use flotilla_broker::fetch::Isolation::ReadCommitted;
use flotilla_filter::Filter;
use flotilla_types::{PartitionId, TopicName};
use std::time::Duration;
use tokio::sync::watch;

/// The keys that match. Consecutive values have consecutive keys, so batches match fully, partly or not at all.
const KEYS: [u8; 6] = [0, 1, 2, 3, 5, 7];
const INTERVAL: Duration = Duration::from_millis(500);

/// The filter.
pub fn filter() -> Filter {
    Filter::keys(KEYS.map(|key| [key])).expect("it is within the limits")
}

/// Whether the filter selects the record of a value.
pub fn matches(value: u64, keys: u64) -> bool {
    KEYS.contains(&(key(value, keys) as u8))
}

/// Reads with the filter until it is stopped and has reached the end. Returns the violations.
pub async fn read(
    caller: Caller,
    topic: TopicName,
    partition: PartitionId,
    stopped: watch::Receiver<bool>,
) -> Vec<String> {
    let (mut next, mut received) = (0, Vec::new());
    loop {
        caller.pause(INTERVAL).await;
        let fetched =
            fetch_matching(&caller, &topic, partition, next, INTERVAL, ReadCommitted, Some(filter()));
        let Ok(fetched) = fetched.await else { continue };
        received.extend(records_from(&fetched.batches, next));
        next = fetched.next_offset.get();
        if *stopped.borrow() && next >= fetched.last_stable.get() {
            break;
        }
    }
    let mut expected = match scan(&caller, &topic, partition, ReadCommitted).await {
        Ok((_, _, records)) => Vec::from_iter(records),
        Err(why) => return vec![why],
    };
    expected.retain(|(_, value)| matches(*value, caller.cluster.params.keys));
    if received == expected {
        return Vec::new();
    }
    let equal = received.iter().zip(&expected).take_while(|(a, b)| a == b).count();
    vec![format!(
        "filter: {topic}/{partition} returned {:?} instead of {:?}",
        received.get(equal),
        expected.get(equal)
    )]
}
