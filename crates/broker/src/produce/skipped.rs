//! Finds the jobs that their queue's filter would skip. Invalid records do not count, because they are refused later.

use super::{Error, NewRecord, Request, Writer, check, max_record_bytes};
use crate::core::admission::{OVERLOADED_BACKOFF, Overloaded};
use crate::routes::TopicRoute;
use flotilla_filter::Filter;
use flotilla_types::{TimestampMs, limits, record};

/// The records of a request.
#[derive(Clone, Copy)]
pub(crate) enum Jobs<'a> {
    Batch(&'a Request),
    Records(&'a [NewRecord]),
}

impl Writer {
    /// The indexes of the jobs that do not match the filter, which is evaluated on the work pool.
    #[crate::boxed]
    pub(crate) async fn find_skipped<'a>(
        &'a self,
        jobs: Jobs<'a>,
        topic: &'a TopicRoute,
        filter: Filter,
    ) -> Result<Vec<u32>, Error> {
        let max_bytes = max_record_bytes(topic);
        let skipped = match jobs {
            Jobs::Batch(request) => {
                if request.header.is_kafka()
                    || check::before(request, topic.resolved.max_batch_bytes).is_err()
                {
                    return Ok(Vec::new());
                }
                let _memory = self.expansions.reserve(check::expansion_bound(request) as u64).await;
                let request = request.clone();
                self.pool.run(move || of_batch(&request, &filter, max_bytes).unwrap_or_default()).await
            }
            Jobs::Records(records) => {
                // A filter does not read the value.
                let without_value = |NewRecord { key, headers, timestamp, .. }: &NewRecord| NewRecord {
                    key: key.clone(),
                    headers: headers.clone(),
                    timestamp: *timestamp,
                    ..NewRecord::default()
                };
                let records: Vec<NewRecord> =
                    records.iter().take(limits::BATCH_MAX_RECORDS as usize).map(without_value).collect();
                let now = self.clock.wall();
                self.pool.run(move || of_records(&records, &filter, now, max_bytes)).await
            }
        };
        skipped.map_err(|full| {
            Overloaded { what: "work pool", limit: full.0.to_string(), retry_after: OVERLOADED_BACKOFF }
                .into()
        })
    }
}

/// `None` if the batch is invalid.
fn of_batch(request: &Request, filter: &Filter, max_bytes: usize) -> Option<Vec<u32>> {
    let (header, mut scratch) = (request.header, Vec::new());
    if request.has_checksum && header.crc32c != header.checksum(&request.body) {
        return None;
    }
    let body = check::decompressed(request, max_bytes, &mut scratch).ok()?;
    record::walk_within(body, header.record_count, max_bytes, &mut |_: u32, _: &[u8]| {}).ok()?;
    of_body(body, filter, header.base_timestamp)
}

fn of_records(records: &[NewRecord], filter: &Filter, now: TimestampMs, max_bytes: usize) -> Vec<u32> {
    let is_skipped = |record: &NewRecord| {
        let body = record.to_body(&[], now, max_bytes, max_bytes).ok();
        body.and_then(|body| of_body(&body, filter, now)).is_some_and(|skipped| !skipped.is_empty())
    };
    (0..).zip(records).filter(|(_, record)| is_skipped(record)).map(|(index, _)| index).collect()
}

fn of_body(body: &[u8], filter: &Filter, base_timestamp: TimestampMs) -> Option<Vec<u32>> {
    let records = (0..).zip(record::places(body).ok()?);
    let skipped = records.filter(|(_, place)| !filter.matches(&body[place.clone()], base_timestamp));
    Some(skipped.map(|(index, _)| index).collect())
}
