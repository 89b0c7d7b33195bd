//! The table of records.

use crate::error::Error;
use crate::request::Request;
use crate::ui::{self, Column};
use crate::{record_view, topic_page, trace_link};
use flotilla_broker::browse::{Converter, Record, SCAN_MAX_BYTES};
use flotilla_types::TopicName;
use flotilla_types::format::size;
use maud::{Markup, html};

pub(super) const COLUMNS: [Column; 7] = [
    Column::number("Offset"),
    Column::number("Partition"),
    Column::text("Appended (UTC)"),
    Column::text("Key"),
    Column::text("Value"),
    Column::number("Size"),
    Column::number("Trace"),
];

/// Decodes the values on the pool.
pub(super) async fn rows(
    request: &Request,
    topic: &TopicName,
    records: Vec<Record>,
) -> Result<Markup, Error> {
    let (name, links_traces) = (topic.clone(), trace_link::is_allowed(request));
    let render = move |converter: &Converter| {
        // A value can be much larger as JSON.
        let mut decoded_bytes = 0;
        let rows = records.iter().map(|record| {
            let decoded = if decoded_bytes < SCAN_MAX_BYTES { converter.decode(record) } else { None };
            let json = decoded.and_then(Result::ok).map(|decoded| decoded.json);
            decoded_bytes += json.as_ref().map_or(0, String::len);
            row(&name, record, json.as_deref(), links_traces)
        });
        html! { @for row in rows { (row) } }
    };
    Ok(request.broker.with_converter(&request.context, topic, render).await?)
}

pub(super) fn render(rows: Markup) -> Markup {
    ui::table("Records", &COLUMNS, rows)
}

fn row(topic: &TopicName, record: &Record, json: Option<&str>, links_traces: bool) -> Markup {
    let url = topic_page::record_url(topic_page::RECORD, topic, record.partition, record.offset);
    let (partition, offset) = (record.partition.get(), record.offset.get());
    let is_sampled = trace_link::context(record).is_some_and(|context| context.sampled);
    html! {
        tr.record data-key={ (partition) "@" (offset) } {
            th.number scope="row" { a href=(url) { (offset) } }
            td.number { (partition) }
            td.record-time { (record_view::time(record.append_time)) }
            td.record-key { (record_view::preview(record.key.as_deref())) }
            td.record-value { (record_view::value_preview(json.map(str::as_bytes).or(record.value.as_deref()))) }
            td.number.muted {
                @if let Some(value) = &record.value { (size(value.len() as u64)) } @else { (ui::missing()) }
            }
            (trace_link::cell(links_traces.then(|| trace_link::of_record(topic, record)), is_sampled))
        }
    }
}
