//! Sends a query to the leaders of its partitions, and combines their pages.

use super::scan::{self, Browse};
use super::{
    Browser, Converter, Cursor, Direction, Page, Query, SCAN_MAX_BYTES, Selection, Unavailable, failed,
};
use crate::admin::Error;
use crate::context::Context;
use crate::forward::Component;
use flotilla_types::error::Describe;
use flotilla_types::{Failure, NodeId, Reason, duration};
use futures::future::join_all;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The maximum wait for a leader that is connected but does not respond.
const LEADER_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a query waits for partitions without a leader.
const ELECTION_TIMEOUT: Duration = Duration::from_millis(1500);
const BACKOFF: Duration = Duration::from_millis(50);

impl Browser {
    pub async fn browse(&self, context: &Context, query: &Query) -> Result<Page, Error> {
        scan::compile(query)?;
        let schemas = if query.search.is_some() {
            self.with_converter(context, &query.topic, Converter::readable_ids).await?
        } else {
            BTreeSet::new()
        };
        let started = self.clock.monotonic();
        let (mut pending, mut pages, mut silent) = (query.partitions.clone(), Vec::new(), BTreeSet::new());
        loop {
            let is_last_attempt = self.clock.monotonic().since(started) >= ELECTION_TIMEOUT;
            let mut requests = Vec::new();
            for (leader, partitions) in self.group_by_leader(query, &pending)? {
                let scan_bytes =
                    query.scan_bytes.min(SCAN_MAX_BYTES) * partitions.len() / query.partitions.len();
                let query = Query { partitions, scan_bytes, ..query.clone() };
                let request = Browse { query, schemas: schemas.clone() };
                requests.push(self.query_leader(leader, request, silent.contains(&leader)));
            }
            let mut retried = BTreeSet::new();
            for (leader, mut page) in join_all(requests).await {
                for missing in &page.unavailable {
                    if missing.failure.reason == Reason::RequestTimedOut {
                        silent.insert(leader);
                    }
                    if !is_last_attempt && is_transient(&missing.failure) {
                        retried.insert(missing.partition);
                    }
                }
                page.unavailable.retain(|missing| !retried.contains(&missing.partition));
                pages.push(page);
            }
            pending.retain(|selection| retried.contains(&selection.partition));
            if pending.is_empty() {
                let has_several_leaders = pages.len() > 1;
                let mut page = combine(pages, query);
                if let Some(next) = page.next.filter(|_| has_several_leaders && query.is_search()) {
                    let remaining = self.count_remaining(query, &page, next).await?;
                    page.remaining = page.remaining.max(remaining);
                }
                return Ok(page);
            }
            tokio::time::sleep(BACKOFF).await;
        }
    }

    /// Counts the offsets that follow `next`, by reading one record from each leader. The counts in the leaders' pages
    /// omit what they scanned beyond the end of the combined page.
    async fn count_remaining(&self, query: &Query, page: &Page, next: Cursor) -> Result<u64, Error> {
        let mut rest = Query { filter: None, search: None, limit: 1, scan_bytes: 1, ..query.clone() };
        rest.partitions.retain(|selection| page.extents.contains_key(&selection.partition));
        match query.direction {
            Direction::Older => rest.before = Some(next),
            Direction::Newer => rest.after = Some(next),
        }
        let mut requests = Vec::new();
        for (leader, partitions) in self.group_by_leader(&rest, &rest.partitions)? {
            let request = Browse { query: Query { partitions, ..rest.clone() }, schemas: BTreeSet::new() };
            requests.push(self.query_leader(leader, request, false));
        }
        let pages = join_all(requests).await;
        Ok(pages.iter().map(|(_, page)| page.remaining + page.records.len() as u64).sum())
    }

    fn group_by_leader(
        &self,
        query: &Query,
        partitions: &[Selection],
    ) -> Result<BTreeMap<Option<NodeId>, Vec<Selection>>, Error> {
        let routes = self.serving_routes().map_err(failed)?;
        let mut groups: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for selection in partitions {
            let (_, route) =
                routes.find(&query.topic, selection.partition, query.topic_id).map_err(failed)?;
            groups
                .entry(self.who_leads(route).filter(|node| self.is_online(*node)))
                .or_default()
                .push(*selection);
        }
        Ok(groups)
    }

    /// `is_silent` is set if an earlier request to this leader has timed out.
    async fn query_leader(
        &self,
        leader: Option<NodeId>,
        request: Browse,
        is_silent: bool,
    ) -> (Option<NodeId>, Page) {
        let partitions: Vec<_> =
            request.query.partitions.iter().map(|selection| selection.partition).collect();
        let failure = match leader {
            None => Failure::new(Reason::LeaderNotAvailable, "no leader is available"),
            Some(node) if is_silent => timed_out(node),
            Some(node) => match self.send_within(node, request, LEADER_TIMEOUT).await {
                Ok(page) if node == self.info.id => return (leader, page),
                Ok(mut page) => {
                    let buffers = page.records.iter_mut().flat_map(super::Record::buffers).collect();
                    let Err(bytes) = self.memory.adopt(buffers) else { return (leader, page) };
                    drop(page);
                    self.memory.await_capacity(bytes).await.ok();
                    self.memory.exhausted().describe()
                }
                Err(error) => leader_failure(node, &error),
            },
        };
        let unavailable =
            partitions.into_iter().map(|partition| Unavailable { partition, failure: failure.clone() });
        (leader, Page { unavailable: unavailable.collect(), ..Page::default() })
    }
}

fn leader_failure(node: NodeId, error: &Error) -> Failure {
    match error.describe() {
        _ if matches!(error, Error::Unavailable(_)) => {
            Failure::new(Reason::LeaderNotAvailable, format!("node {node} is unreachable"))
        }
        failure if failure.outcome_unknown => timed_out(node),
        failure => failure,
    }
}

fn timed_out(node: NodeId) -> Failure {
    let limit = duration::format(LEADER_TIMEOUT);
    Failure::new(Reason::RequestTimedOut, format!("node {node} did not respond within {limit}"))
}

/// Whether a retry may succeed after an election or an update of the routing tables.
fn is_transient(failure: &Failure) -> bool {
    matches!(
        failure.reason,
        Reason::NotLeader
            | Reason::LeaderNotAvailable
            | Reason::RequestTimedOut
            | Reason::UnknownTopicOrPartition
    )
}

/// The result ends where the first leader stopped, because that leader's later records are unknown.
fn combine(pages: Vec<Page>, query: &Query) -> Page {
    let is_backward = query.direction == Direction::Older;
    let stops = pages.iter().filter_map(|page| page.next);
    let next = if is_backward { stops.max() } else { stops.min() };
    let mut all = Page { next, ..Page::default() };
    for page in pages {
        all.records.extend(page.records);
        all.extents.extend(page.extents);
        all.unavailable.extend(page.unavailable);
        all.remaining += page.remaining;
        all.scanned_bytes += page.scanned_bytes;
        all.stored_bytes += page.stored_bytes;
    }
    all.unavailable.sort_by_key(|missing| missing.partition);
    all.unavailable.dedup_by_key(|missing| missing.partition);
    all.records.retain(|record| next.is_none_or(|next| (record.before() >= next) == is_backward));
    all.records.sort_by_key(|record| record.before());
    if is_backward {
        all.records.reverse();
    }
    if all.records.len() > query.limit {
        all.records.truncate(query.limit);
        all.next = all.records.last().map(|last| if is_backward { last.before() } else { last.after() });
    }
    all
}
