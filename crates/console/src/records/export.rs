//! Downloads a selection in the CLI's formats, oldest record first. An export is either complete or an error.

use super::selection::{PARAMETERS, Selection};
use crate::error::Error;
use crate::params::Params;
use crate::request::Request;
use crate::response::Response;
use crate::{topic_page, ui};
use flotilla_broker::browse::{self, Converter, Direction, Page, Query, Record};
use flotilla_export::{Fields, csv, json};
use flotilla_types::format::size;
use flotilla_types::position::Point;
use flotilla_types::{Failure, TopicName};
use maud::{Markup, html};

pub(crate) const PATH: &str = "/console/topics/export";

/// The file is built in memory, so that a failure cannot leave the user with a part of it.
pub(crate) const FILE_MAX_BYTES: usize = 32 << 20;
const SCANNED_MAX_BYTES: usize = 512 << 20;
const STEP_RECORDS: usize = 10_000;
const CSV: csv::Layout = csv::Layout { encodes_unsafe_text: true };

/// `records` are those of the current page.
pub(super) fn menu(params: &Params, records: &[Record]) -> Markup {
    let range = records.iter().map(Record::before).min().zip(records.iter().map(Record::after).max());
    let Some((after, before)) = range else { return Markup::default() };
    let page =
        html! { (ui::hidden("after", &after.to_string())) (ui::hidden("before", &before.to_string())) };
    let scopes = [("This page", page), ("All pages", Markup::default())];
    html! {
        details.export {
            summary.button { "Export" }
            div {
                @for (label, bounds) in scopes {
                    form.inline method="get" action=(PATH) aria-label=(label) {
                        @for name in PARAMETERS { @if let Some(value) = params.text(name) { (ui::hidden(name, value)) } }
                        (bounds)
                        span { (label) }
                        button.button name="format" value="jsonl" { "JSON Lines" }
                        button.button name="format" value="csv" { "CSV" }
                    }
                }
                p.detail { "Up to " (FILE_MAX_BYTES >> 20) " MiB, oldest first. " code { "flotilla produce" } " reads both formats." }
            }
        }
    }
}

pub(crate) async fn download(request: &Request) -> Result<Response, Error> {
    let topic = topic_page::load(request)?;
    let selection = Selection::parse(request, &topic)?;
    let is_csv = request.params.choice("format", &[("jsonl", false), ("csv", true)])?;
    let extension = if is_csv { "csv" } else { "jsonl" };
    let too_large = |what: &str, limit: usize| {
        // `grep` would remove the header row of CSV.
        let format = if selection.query.search.is_some() { "jsonl" } else { extension };
        let command = selection.command(&request.params, ":end", Some(format));
        Error::invalid(format!("{what} exceeds {}; this command has no limit: {command}", size(limit as u64)))
            .with_remedy("Select a smaller range, or use the command.")
    };
    let mut query = Query { direction: Direction::Newer, limit: STEP_RECORDS, ..selection.query.clone() };
    let (mut bytes, mut scanned_bytes) = (Vec::new(), 0);
    if is_csv {
        CSV.write_header(&mut bytes);
    }
    let follows_compaction = topic.resolved.cleanup.is_compacted()
        && query.before.is_none()
        && query.partitions.iter().all(|selection| selection.to == Point::End);
    // The ranges that were read completely, before the query continued after them.
    let mut finished: Option<Vec<browse::Selection>> = None;
    loop {
        let page = request.broker.browse(&request.context, &query).await?;
        check_complete(&page)?;
        if finished.take().is_some_and(|ranges| !was_compacted(&ranges, &page)) {
            break;
        }
        advance(&mut query, &page);
        scanned_bytes += page.scanned_bytes;
        let (name, records) = (topic.name.clone(), page.records);
        let write = move |converter: &Converter| append(bytes, &name, &records, converter, is_csv);
        bytes = request.broker.with_converter(&request.context, &topic.name, write).await?;
        if bytes.len() > FILE_MAX_BYTES {
            return Err(too_large("the export", FILE_MAX_BYTES));
        }
        if page.next.is_none() {
            if !follows_compaction {
                break;
            }
            finished = Some(continue_to_end(&mut query));
        }
        if scanned_bytes > SCANNED_MAX_BYTES {
            return Err(too_large("the range to search", SCANNED_MAX_BYTES));
        }
    }
    Ok(Response::Download { name: format!("{}.{extension}", topic.name), bytes })
}

/// Selects the records after the current ranges, and returns those ranges.
fn continue_to_end(query: &mut Query) -> Vec<browse::Selection> {
    let ranges = query.partitions.clone();
    for selection in &mut query.partitions {
        (selection.from, selection.to) = (selection.to, Point::End);
    }
    ranges
}

/// Whether compaction may have removed a record from one of the ranges. Its key's latest record can then be after the range.
fn was_compacted(ranges: &[browse::Selection], later: &Page) -> bool {
    ranges.iter().filter(|range| range.from != range.to).any(|range| {
        let compacted_to = later.extents.get(&range.partition).map_or(0, |extent| extent.compacted_to.get());
        matches!(range.from, Point::At(from) if from < compacted_to)
    })
}

fn check_complete(page: &Page) -> Result<(), Error> {
    if let Some(missing) = page.unavailable.first() {
        let message =
            format!("partition {} cannot be exported: {}", missing.partition, missing.failure.message);
        return Err(Error::of(Failure { message, ..missing.failure.clone() }));
    }
    if let Some(Record { partition, offset, .. }) = page.records.iter().find(|record| record.is_malformed) {
        return Err(Error::invalid(format!(
            "the record at offset {offset} of partition {partition} is malformed"
        ))
        .with_remedy("Select a range without it."));
    }
    Ok(())
}

/// Also fixes each partition's range, so that an export ends although producers continue.
fn advance(query: &mut Query, page: &Page) {
    query.after = page.next;
    for selection in &mut query.partitions {
        if let Some(extent) = page.extents.get(&selection.partition) {
            selection.from = Point::At(extent.selected.start.get());
            selection.to = Point::At(extent.selected.end.get());
        }
    }
}

fn append(
    mut file: Vec<u8>,
    topic: &TopicName,
    records: &[Record],
    converter: &Converter,
    is_csv: bool,
) -> Vec<u8> {
    for record in records {
        if file.len() > FILE_MAX_BYTES {
            break;
        }
        let decoded = converter.decode_for_export(record).and_then(Result::ok).map(|decoded| decoded.json);
        if is_csv {
            CSV.write(&record_fields(topic, record), decoded.as_deref(), &mut file);
        } else {
            let mut line = json::to_json(&record_fields(topic, record)).to_string();
            if let Some(decoded) = &decoded {
                json::append_decoded(&mut line, decoded);
            }
            file.extend_from_slice(line.as_bytes());
            file.push(b'\n');
        }
    }
    file
}

/// A record as the CLI's formats write it.
pub fn record_fields<'a>(topic: &'a TopicName, record: &'a Record) -> Fields<'a> {
    Fields {
        topic: topic.as_str(),
        partition: record.partition,
        offset: record.offset,
        leader_epoch: record.leader_epoch,
        timestamp: record.timestamp,
        key: record.key.as_deref(),
        value: record.value.as_deref(),
        headers: record.headers.iter().map(|header| (header.key.as_str(), &header.value[..])).collect(),
        message_id: record.message_id.as_deref(),
        producer: record.producer,
        deliver_at: record.deliver_at,
        expire_at: record.expire_at,
        schema_id: record.schema_id,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use flotilla_types::{Offset, PartitionId};

    #[test]
    fn an_export_continues_while_compaction_has_reached_the_last_range() {
        let partition = PartitionId(0);
        for (from, to, compacted_to, continues) in [
            (0, 100, 0, false),
            (0, 100, 1, true),
            (100, 150, 100, false),
            (100, 150, 200, true),
            (150, 150, 200, false),
        ] {
            let range = browse::Selection { partition, from: Point::At(from), to: Point::At(to) };
            let mut query = Query::new(TopicName::new("prices").unwrap(), vec![range], 10);
            let ranges = continue_to_end(&mut query);
            assert_eq!((query.partitions[0].from, query.partitions[0].to), (Point::At(to), Point::End));
            let extent = browse::Extent {
                visible: Offset(0)..Offset(200),
                selected: Offset(to)..Offset(200),
                high_watermark: Offset(200),
                compacted_to: Offset(compacted_to),
                is_trimmed: false,
            };
            let page = Page { extents: [(partition, extent)].into(), ..Page::default() };
            assert_eq!(was_compacted(&ranges, &page), continues, "{from}..{to}, compacted to {compacted_to}");
        }
    }
}
