//! The totals that `flotilla produce` prints when it exits.

use crate::output::{Column, Shape};
use flotilla_client::Delivered;
use flotilla_types::PartitionId;
use flotilla_types::plural::counted;
use serde_json::json;
use std::collections::BTreeMap;
use std::time::Duration;

pub(crate) const SUMMARY: Shape = Shape {
    what: "a summary of the produced records (not printed with the default -o table)",
    columns: &[
        Column::new("topic", "topic name"),
        Column::new("records", "number of acknowledged records"),
        Column::new("bytes", "total size of their keys and values"),
        Column::new("duplicates", "number of records that were already stored"),
        Column::new("transactions", "number of committed transactions; empty without --transactional-id"),
        Column::new("elapsed_ms", "elapsed time in milliseconds"),
        Column::wide("partitions", "record count, first offset and last offset of each partition"),
    ],
};

/// What was acknowledged.
#[derive(Clone, Debug, Default)]
pub(super) struct Summary {
    pub records: u64,
    pub bytes: u64,
    duplicates: u64,
    pub transactions: Option<u64>,
    /// Records, first and last offset.
    partitions: BTreeMap<PartitionId, (u64, u64, u64)>,
}

impl Summary {
    pub fn count(&mut self, bytes: usize, stored: &Delivered) {
        self.records += 1;
        self.bytes += bytes as u64;
        self.duplicates += u64::from(stored.duplicate);
        let offset = stored.offset.get();
        let (records, first, last) = self.partitions.entry(stored.partition).or_insert((0, offset, offset));
        *records += 1;
        *first = offset.min(*first);
        *last = offset.max(*last);
    }

    /// The end of the last progress line.
    pub fn detail(&self) -> String {
        let partitions = counted(self.partitions.len(), "partition");
        match self.duplicates {
            0 => format!(", {partitions}"),
            count => format!(", {partitions}, {count} already stored"),
        }
    }

    pub fn to_json(&self, topic: &str, elapsed: Duration) -> serde_json::Value {
        let partitions = self.partitions.iter().map(|(partition, (records, first, last))| {
            json!({ "partition": partition, "records": records, "first_offset": first, "last_offset": last })
        });
        json!({
            "topic": topic, "records": self.records, "bytes": self.bytes, "duplicates": self.duplicates,
            "transactions": self.transactions, "elapsed_ms": elapsed.as_millis() as u64, "partitions": partitions.collect::<Vec<_>>(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_line_reports_duplicates() {
        let mut summary = Summary { partitions: [(PartitionId(0), (3, 0, 2))].into(), ..Summary::default() };
        assert_eq!(summary.detail(), ", 1 partition");
        summary.duplicates = 2;
        assert_eq!(summary.detail(), ", 1 partition, 2 already stored");
    }
}
