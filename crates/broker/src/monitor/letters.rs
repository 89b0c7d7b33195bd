//! The number of each queue's dead letters in a topic that several queues may use.
//!
//! The replicated state has only the topic's total, so its leader reads the dead letters that a list would return. It keeps
//! the counts until a dead letter is removed, and until then reads only the new ones.

use super::{Monitor, NODE_TIMEOUT};
use crate::fetch::{Isolation, bound};
use crate::forward::{Wire, declare_request};
use crate::queue::ListLetters;
use crate::queue::dead_letters::list::PAGE_MAX;
use crate::queue::dead_letters::owner::letter_count;
use flotilla_types::{GroupId, NodeId, Offset, ShardId, TopicName};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// A topic's dead letters of further pairs of group and source topic remain uncounted.
const QUEUES_MAX: usize = 5_000;

/// The dead letters of several topics.
pub(super) struct Letters {
    totals: BTreeMap<TopicName, u64>,
    /// Those of the topics that have dead letters, and that a policy names.
    tallies: BTreeMap<TopicName, Tally>,
}

/// The dead letters of one topic.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Tally {
    /// Ordered by group and source topic.
    counts: Vec<((GroupId, TopicName), u64)>,
    /// Those that may belong to any queue, because they have not been read.
    uncounted: u64,
}

/// The scans of the dead-letter topics that this node leads. The next request removes those of the others.
pub(super) type Scans = Mutex<BTreeMap<ShardId, Scan>>;

#[derive(Clone, Debug, Default)]
pub(super) struct Scan {
    /// The number of handled offsets, and the log start. An append changes neither.
    version: (u64, Offset),
    /// The counts cover the offsets below this one.
    next: Offset,
    counts: BTreeMap<(GroupId, TopicName), u64>,
    is_truncated: bool,
}

/// A scan, and the current state of its topic.
struct Target {
    topic: TopicName,
    shard: ShardId,
    end: Offset,
    total: u64,
    scan: Scan,
}

declare_request! {
    /// Counts the dead letters in those of the topics that the node leads.
    struct CountLetters { topics: BTreeSet<TopicName> }
    wire: Wire::new("CountLetters", "LetterTallies"),
    handle: |request, monitor: &Monitor| -> BTreeMap<TopicName, Tally> {
        Ok(monitor.tally_here(request.topics).await)
    }
}

impl Letters {
    /// The dead letters of a group and its source topic, or `None` if the leader of their topic did not report.
    pub fn count(&self, stored_in: &TopicName, group: &GroupId, source: &TopicName) -> Option<u64> {
        let Some(tally) = self.tallies.get(stored_in) else { return self.totals.get(stored_in).copied() };
        let found = tally.counts.binary_search_by(|((of, topic), _)| (of, topic).cmp(&(group, source)));
        Some(found.map_or(0, |index| tally.counts[index].1) + tally.uncounted)
    }

    /// Whether the counts in a topic are not only upper bounds.
    pub fn is_exact(&self, stored_in: &TopicName) -> bool {
        self.tallies.get(stored_in).is_none_or(|tally| tally.uncounted == 0)
    }
}

impl Monitor {
    /// Divides the totals of dead-letter topics among their queues. A topic that no policy names has only one.
    #[crate::boxed]
    pub(super) async fn letters_by_queue(&self, totals: BTreeMap<TopicName, u64>) -> Letters {
        let named = self.read_controller(|state| {
            let records = state.queue_groups().all().values();
            records.filter_map(|of| of.definition.policy.dead_letter_topic.clone()).collect::<BTreeSet<_>>()
        });
        let (routes, mut tallies) = (self.routes(), BTreeMap::new());
        let mut by_leader: BTreeMap<NodeId, BTreeSet<TopicName>> = BTreeMap::new();
        for name in named.unwrap_or_default() {
            let Some(total) = totals.get(&name).copied().filter(|total| *total > 0) else { continue };
            let placed = routes.topics.get(&name).and_then(|topic| topic.partitions.first());
            if let Some(node) = placed.and_then(|placed| self.who_leads(placed)) {
                by_leader.entry(node).or_default().insert(name.clone());
            }
            tallies.insert(name, Tally { counts: Vec::new(), uncounted: total });
        }
        let requests: Vec<_> =
            by_leader.into_iter().map(|(node, topics)| (node, CountLetters { topics })).collect();
        let (reports, _) = self.gather(self, NODE_TIMEOUT, requests).await.partial();
        tallies.extend(reports.into_values().flatten());
        Letters { totals, tallies }
    }

    /// Reads for a limited time. The next request continues.
    #[crate::boxed]
    async fn tally_here(&self, topics: BTreeSet<TopicName>) -> BTreeMap<TopicName, Tally> {
        self.letter_scans.lock().retain(|shard, _| self.led(*shard).is_some());
        let mut targets: Vec<Target> =
            topics.into_iter().filter_map(|topic| self.scan_target(topic)).collect();
        // A large topic must not use up the time of the others.
        targets.sort_by_key(|target| target.total);
        let scan_all = async {
            for target in &mut targets {
                self.advance_scan(target).await;
            }
        };
        _ = tokio::time::timeout(NODE_TIMEOUT / 2, scan_all).await;
        let mut tallies = BTreeMap::new();
        for Target { topic, shard, end, total, scan } in targets {
            let is_complete = scan.next >= end && !scan.is_truncated;
            let uncounted = if is_complete { 0 } else { total.saturating_sub(scan.counts.values().sum()) };
            tallies.insert(topic, Tally { counts: scan.counts.clone().into_iter().collect(), uncounted });
            self.letter_scans.lock().insert(shard, scan);
        }
        tallies
    }

    fn scan_target(&self, topic: TopicName) -> Option<Target> {
        let id = self.routes().topics.get(&topic)?.partitions.first()?.shard;
        let shard = self.led(id)?;
        let progress = shard.progress();
        let end = bound(Isolation::ReadCommitted, &progress);
        let total = letter_count(&shard, &topic, end)?;
        let version = (end.get().saturating_sub(total), progress.log_start);
        let known = self.letter_scans.lock().get(&id).filter(|scan| scan.version == version).cloned();
        let scan = known.unwrap_or_else(|| Scan { version, ..Scan::default() });
        Some(Target { topic, shard: id, end, total, scan })
    }

    /// After an error, the remaining dead letters stay uncounted.
    async fn advance_scan(&self, target: &mut Target) {
        let (shard, end, scan) = (target.shard, target.end, &mut target.scan);
        while scan.next < end {
            let list = ListLetters {
                from: scan.next,
                below: Some(end),
                page_size: PAGE_MAX,
                ..ListLetters::default()
            };
            let Ok(page) = self.queues.letters_here(shard, &list).await else { return };
            for letter in page.letters {
                let queue = (letter.group, letter.topic);
                if scan.counts.len() < QUEUES_MAX || scan.counts.contains_key(&queue) {
                    *scan.counts.entry(queue).or_default() += 1;
                } else {
                    scan.is_truncated = true;
                }
            }
            scan.next = page.next.unwrap_or(end);
            // Cached pages are read without a wait, at which the time limit could apply.
            tokio::task::yield_now().await;
        }
    }
}
