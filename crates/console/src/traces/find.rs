//! Loads the spans of a trace or a record.

use crate::error::Error;
use crate::request::Request;
use crate::trace_link::{self, CREATED_IN};
use flotilla_broker::browse::Record;
use flotilla_broker::monitor::{RecordLocation, TraceSpans};
use flotilla_input::trace_target::{RecordPosition, Target};
use flotilla_types::trace::TraceId;

pub(super) struct Found {
    /// A record has two traces if it was created in one and appended, with the rest of its batch, in another.
    pub traces: Vec<TraceId>,
    pub collected: TraceSpans,
    /// `None` unless the target is a record.
    pub record: Option<Result<Record, Error>>,
}

pub(super) async fn find(request: &Request, target: &Target) -> Result<Found, Error> {
    match target {
        Target::Trace(trace) => {
            let traces = vec![*trace];
            let collected = request.broker.trace_spans(&request.context, &traces, None).await?;
            Ok(Found { traces, collected, record: None })
        }
        Target::Record(position) => find_record(request, position).await,
    }
}

async fn find_record(request: &Request, position: &RecordPosition) -> Result<Found, Error> {
    let Request { broker, context, params, .. } = request;
    let created_in =
        params.optional_with(CREATED_IN, |text| TraceId::parse(text).ok_or("expected a trace ID"))?;
    let RecordPosition { topic, partition, offset } = position.clone();
    let location = RecordLocation { topic, partition, offset };
    let read = broker.read_record(context, &position.topic, partition, offset);
    let (append, record) = futures::future::join(broker.find_append(context, &location), read).await;
    let (appended_in, missing) = append?;
    let record = record.map(|(record, _)| record).map_err(|error| Error::of_read(&error));
    let in_header = record.as_ref().ok().and_then(trace_link::context).map(|context| context.trace);
    let mut traces: Vec<_> = in_header.or(created_in).into_iter().chain(appended_in).collect();
    traces.dedup();
    let mut collected = broker.trace_spans(context, &traces, Some(&location)).await?;
    collected.missing.extend(missing);
    Ok(Found { traces, collected, record: Some(record) })
}
