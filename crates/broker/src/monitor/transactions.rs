//! The open transactions, and the records that they block. The view is not cached, so an abort is visible immediately.

use super::{MissingNodes, Monitor, NODE_TIMEOUT};
use crate::forward::{Wire, declare_request};
use crate::transactions::Transaction;
use crate::transactions::lead::show;
use flotilla_types::{PartitionId, TopicName, TransactionalId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::ops::Range;

/// A coordinator reports its oldest transactions, until they have this many partitions and groups.
const PARTICIPANTS_MAX: usize = 1_000;
/// A node reports no further partitions after this many pairs of transaction and partition.
const RANGES_MAX: usize = 4_000;

/// For each partition, the offsets from a transaction's first record to the end of the log.
pub type BlockedRanges = BTreeMap<(TopicName, PartitionId), Range<u64>>;

/// The transactions that are ongoing, or whose markers are still being written.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct OpenTransactions {
    /// As their coordinators describe them.
    pub transactions: BTreeMap<TransactionalId, Transaction>,
    /// What read-committed consumers cannot read until each transaction ends.
    pub blocked: BTreeMap<TransactionalId, BlockedRanges>,
    /// Whether a coordinator or partition was not reported completely.
    pub is_partial: bool,
    /// The nodes that did not report.
    pub missing: MissingNodes,
}

declare_request! {
    /// Reports on the shards that the node leads, for one transactional id or for all.
    struct GetTransactionReport { id: Option<TransactionalId> }
    wire: Wire::new("TransactionReport", "TransactionReport"),
    handle: |request, monitor: &Monitor| -> TransactionReport {
        let mut report = TransactionReport::default();
        monitor.add_transactions(&mut report, request.id.as_ref());
        monitor.add_blocked(&mut report, request.id.as_ref());
        Ok(report)
    }
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct TransactionReport {
    /// The number of coordinators and partitions that the report covers completely.
    shards: usize,
    transactions: Vec<Transaction>,
    blocked: Vec<(TransactionalId, TopicName, PartitionId, Range<u64>)>,
}

impl Monitor {
    pub async fn open_transactions(&self, only: Option<&TransactionalId>) -> OpenTransactions {
        let routes = self.routes();
        let request = GetTransactionReport { id: only.cloned() };
        let (reports, missing) = self.gather_all(self, NODE_TIMEOUT, request).await.partial();
        let shards: usize = reports.values().map(|report| report.shards).sum();
        let is_partial = shards < routes.coordinators.len() + routes.partition_count();
        let mut open = OpenTransactions { is_partial, missing, ..OpenTransactions::default() };
        for report in reports.into_values() {
            open.transactions.extend(report.transactions.into_iter().map(|found| (found.id.clone(), found)));
            for (id, topic, partition, range) in report.blocked {
                open.blocked.entry(id).or_default().insert((topic, partition), range);
            }
        }
        open
    }

    fn add_transactions(&self, report: &mut TransactionReport, only: Option<&TransactionalId>) {
        let routes = self.routes();
        for shard in routes.coordinators.iter().filter_map(|route| self.led(route.shard)) {
            shard.read(|state| {
                let Some(coordinator) = state.coordinator() else { return };
                let all = coordinator.transactions();
                let mut open: Vec<_> = all.ongoing().chain(all.ending()).collect();
                open.retain(|&(id, _)| only.is_none_or(|only| only == id));
                open.sort_by_key(|(_, found)| found.started_at());
                let mut participants = 0;
                for (id, found) in open {
                    if participants >= PARTICIPANTS_MAX {
                        return;
                    }
                    participants += found.partitions().len() + found.groups().len();
                    report.transactions.push(show(&routes, self.info.id, id, found));
                }
                report.shards += 1;
            });
        }
    }

    fn add_blocked(&self, report: &mut TransactionReport, only: Option<&TransactionalId>) {
        let routes = self.routes();
        for (topic, number, route) in routes.partitions() {
            let Some(shard) = self.led(route.shard) else { continue };
            if report.blocked.len() >= RANGES_MAX {
                break;
            }
            report.shards += 1;
            shard.read(|state| {
                let Some(partition) = state.partition() else { return };
                for (_, open) in partition.transactions().open() {
                    if let Some(first) = open.first_offset
                        && only.is_none_or(|only| *only == open.id)
                    {
                        let range = first.get()..partition.next_offset().get();
                        report.blocked.push((open.id.clone(), topic.name.clone(), number, range));
                    }
                }
            });
        }
    }
}
