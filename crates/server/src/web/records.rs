//! Renders a response with records, for the HTTP API and for SQS.

use bytes::Bytes;
use flotilla_broker::admin::Error;
use flotilla_broker::browse::{Converter, Record};
use flotilla_broker::queue::Delivery;
use flotilla_broker::{Broker, Context};
use flotilla_types::TopicName;
use std::sync::Arc;

/// A response of up to this size is rendered in place, unless it needs a schema. The pool would cost more than the work.
const INLINE_MAX_BYTES: usize = 64 << 10;

/// Consecutive records of one topic, each with the further data that its JSON needs.
pub(super) type Run<T> = (TopicName, Vec<(Record, T)>);

pub(super) fn of_deliveries(deliveries: Vec<Delivery>) -> Vec<Run<Delivery>> {
    let mut runs: Vec<Run<Delivery>> = Vec::new();
    for delivery in deliveries {
        let Delivery { partition, offset, timestamp, schema_id, .. } = delivery;
        let record =
            Record { partition, offset, timestamp, schema_id, ..Record::parse_shared(&delivery.record, 0) };
        match runs.last_mut() {
            Some((topic, items)) if *topic == delivery.topic => items.push((record, delivery)),
            _ => runs.push((delivery.topic.clone(), vec![(record, delivery)])),
        }
    }
    runs
}

/// A JSON object with an array of records, followed by the fields in `rest`. `write` converts one record, and gets a converter
/// if that may have a schema. The result counts as a reader's memory until it is sent.
pub(super) async fn render<T: Send + 'static>(
    broker: &Broker,
    context: &Context,
    (field, runs): (&str, Vec<Run<T>>),
    rest: &str,
    write: impl Fn(Option<&Converter>, &TopicName, &Record, &T) -> String + Send + Sync + 'static,
) -> Result<Bytes, Error> {
    let (head, tail) = (format!("{{\"{field}\":["), format!("]{rest}}}\n"));
    if runs.iter().all(|(_, items)| items.is_empty()) {
        return Ok([head, tail].concat().into());
    }
    let (write, last, mut parts) = (Arc::new(write), runs.len() - 1, Vec::with_capacity(runs.len()));
    for (index, (topic, items)) in runs.into_iter().enumerate() {
        let has_subject =
            broker.routes().topics.get(&topic).is_some_and(|topic| topic.resolved.schema_subject);
        let is_cheap = !has_subject
            && items.iter().map(|(record, _)| record.weight()).sum::<usize>() <= INLINE_MAX_BYTES
            && !items.iter().any(|(record, _)| record.may_name_schema());
        let before = if index == 0 { head.clone() } else { ",".to_owned() };
        let after = if index == last { tail.clone() } else { String::new() };
        let (write, name, memory) = (Arc::clone(&write), topic.clone(), broker.read_memory().clone());
        let write_run = move |converter: Option<&Converter>| {
            let mut lines = items.iter().map(|(record, more)| write(converter, &name, record, more));
            // The first line is extended in place, because only a single record can be large.
            let mut json = lines.next().unwrap_or_default();
            json.insert_str(0, &before);
            lines.for_each(|line| json.extend([",", &line]));
            json.push_str(&after);
            memory.track(json.into())
        };
        parts.push(match is_cheap {
            true => write_run(None),
            false => {
                broker.with_converter(context, &topic, move |converter| write_run(Some(converter))).await?
            }
        });
    }
    Ok(if last == 0 { parts.remove(0) } else { broker.read_memory().track(parts.concat().into()) })
}
