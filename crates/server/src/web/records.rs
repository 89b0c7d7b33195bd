//! Renders a response with records, for the HTTP API and for SQS.

use bytes::Bytes;
use flotilla_broker::admin::Error;
use flotilla_broker::browse::{Converter, Record};
use flotilla_broker::queue::Delivery;
use flotilla_broker::{Broker, Context};
use flotilla_types::TopicName;

/// A response of up to this size is rendered in place, unless it needs a schema. The pool would cost more than the work.
const INLINE_MAX_BYTES: usize = 64 << 10;

pub(super) fn of_delivery(delivery: &Delivery) -> Record {
    let Delivery { partition, offset, timestamp, schema_id, .. } = *delivery;
    Record { partition, offset, timestamp, schema_id, ..Record::parse_shared(&delivery.record, 0) }
}

/// `write` gets a converter if a record may have a schema. Its result counts as a reader's memory until it is sent.
pub(super) async fn render(
    broker: &Broker,
    context: &Context,
    topic: &TopicName,
    records: Vec<Record>,
    write: impl FnOnce(Option<&Converter>, &[Record]) -> Vec<u8> + Send + 'static,
) -> Result<Bytes, Error> {
    let has_subject = broker.routes().topics.get(topic).is_some_and(|topic| topic.resolved.schema_subject);
    let is_cheap = !has_subject
        && records.iter().map(Record::weight).sum::<usize>() <= INLINE_MAX_BYTES
        && !records.iter().any(Record::may_name_schema);
    let memory = broker.read_memory().clone();
    let write = move |converter: Option<&Converter>| memory.track(write(converter, &records).into());
    if is_cheap {
        return Ok(write(None));
    }
    broker.with_converter(context, topic, move |converter| write(Some(converter))).await
}
