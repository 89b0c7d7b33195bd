//! The audit of [`crate::processors`]: each selected input record has exactly one result or dead letter.

use crate::audit::scan;
use crate::batches::key;
use crate::calls::Caller;
use crate::filters;
use crate::leases::dead_letters;
use crate::processors::{Pipeline, is_poison};
use crate::workers::MAX_DELIVERIES;
use flotilla_broker::fetch::Isolation;
use flotilla_tests::queue::Place;
use flotilla_types::PartitionId;
use std::collections::BTreeMap;

/// Returns the violations, once everything is settled. `inputs` are all records of the input topic.
pub async fn audit(
    admin: &Caller,
    pipeline: &Pipeline,
    inputs: &BTreeMap<Place, u64>,
) -> Result<Vec<String>, String> {
    let params = &admin.cluster.params;
    let mut found = Vec::new();
    let mut outcomes: BTreeMap<Place, Vec<&str>> = BTreeMap::new();
    for partition in 0..params.partitions {
        let (_, _, results) =
            scan(admin, &pipeline.output, PartitionId(partition), Isolation::ReadCommitted).await?;
        let mut last_of_key = BTreeMap::new();
        // A result's value is the offset of its input.
        for offset in results.into_values() {
            let place = (partition, offset);
            outcomes.entry(place).or_default().push("result");
            let previous =
                inputs.get(&place).and_then(|value| last_of_key.insert(key(*value, params.keys), offset));
            if params.order_by_key && previous > Some(offset) {
                found.push(format!("{place:?} was processed after {previous:?}, which has the same key"));
            }
        }
    }
    let letters = dead_letters(admin, &pipeline.group, &pipeline.input).await;
    let letters = letters.map_err(|why| format!("the dead letters cannot be listed: {why}"))?;
    println!(
        "processors: {} records, {} results, {} dead letters",
        inputs.len(),
        outcomes.len(),
        letters.len()
    );
    if outcomes.is_empty() {
        found.push("no transaction committed a result".to_owned());
    }
    for letter in letters {
        outcomes.entry(letter.place).or_default().push("dead letter");
        if !is_poison(letter.value) && letter.attempts < MAX_DELIVERIES {
            found.push(format!("{letter:?} had attempts left"));
        }
    }
    for (place, value) in inputs {
        let expected = usize::from(!params.has_filter || filters::matches(*value, params.keys));
        let actual = outcomes.remove(place).unwrap_or_default();
        if actual.len() != expected {
            found.push(format!("{place:?} has the outcomes {actual:?}, expected {expected}"));
        }
    }
    found.extend(outcomes.keys().map(|place| format!("{place:?} has an outcome, but is not in the input")));
    Ok(found)
}
