//! Creates a recovery plan from the surveys and the contents of the surviving replicas. It changes nothing.

use super::amend::Amendment;
use super::contents::{Contents, Ends, Evidence, FindEvidence, ReadContents, Selection};
use super::lost_chunks::CollectChunk;
use super::outcomes::Affected;
use super::report::{GroupRewind, PartitionLoss, RecoveryPlan, ShardRecovery, SkippedShard};
use super::sources::{Source, Sources, best, has_majority, running_logs};
use super::survey::{ReadTopology, ReplicaLog, Survey, Topology};
use super::{RecoveryManager, STEP_TIMEOUT};
use crate::archive::retention::{Kept, recovery_notes};
use crate::context::Context;
use crate::core::control::Error;
use crate::forward::Component;
use crate::membership::nodes::{check_count, unknown_node};
use flotilla_types::{Mutant, NodeId, ShardId, Term, TimestampMs, planted};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use xxhash_rust::xxh3::Xxh3;

/// How long a plan waits for the leaders of the shards that are not forced.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(15);
const ELECTION_BACKOFF: Duration = Duration::from_millis(500);
/// Shards that are read in one round of requests, so that the timeout of a request holds for any number of partitions.
pub(super) const SHARDS_PER_ROUND: usize = 32;

/// A plan, with everything that is needed to apply it.
#[derive(Debug, Default)]
pub(super) struct Plan {
    pub report: RecoveryPlan,
    pub surveys: BTreeMap<NodeId, Survey>,
    pub topology: Topology,
    /// `None` if the controller has a majority.
    pub controller: Option<Source>,
    pub sources: Sources,
    pub amendments: BTreeMap<ShardId, Amendment>,
    /// The chunks that forced replicas copy from other survivors, each with the node that receives it.
    pub copies: Vec<(NodeId, CollectChunk)>,
}

impl RecoveryManager {
    pub async fn plan_recovery(
        &self,
        _context: &Context,
        lost: &BTreeSet<NodeId>,
    ) -> Result<RecoveryPlan, Error> {
        self.core.counted(self.create_plan(lost).await).map(|plan| plan.report)
    }

    pub(super) async fn create_plan(&self, lost: &BTreeSet<NodeId>) -> Result<Plan, Error> {
        if !lost.is_empty() {
            check_count(lost)?;
        }
        let started = self.core.clock.monotonic();
        let mut plan = self.select_sources(lost).await?;
        while !plan.leaderless().is_empty() && self.core.clock.monotonic().since(started) < ELECTION_TIMEOUT {
            tokio::time::sleep(ELECTION_BACKOFF).await;
            plan = self.select_sources(lost).await?;
        }
        plan.sources.skip_unelectable(&plan.topology, &plan.surveys);
        plan.check_leaders()?;
        let (contents, evidence) = if plan.sources.forced.is_empty() {
            <(Contents, Evidence)>::default()
        } else {
            self.find_effects(&mut plan).await?
        };
        plan.describe(&contents, &evidence, self.core.clock.wall());
        let known = plan.topology.shards.keys().copied().collect();
        let kept = |loss: &PartitionLoss| Kept {
            end_offset: loss.end_offset,
            gaps: loss.lost_ranges.iter().map(|gap| gap.end.get() - gap.start.get()).sum(),
        };
        let forced =
            plan.report.shards.iter().map(|of| (of.shard, of.partition.as_ref().map(kept))).collect();
        plan.report.archive_notes = Box::pin(recovery_notes(&self.core, &forced, &known)).await;
        Ok(plan)
    }

    async fn select_sources(&self, lost: &BTreeSet<NodeId>) -> Result<Plan, Error> {
        let mut plan = Plan { surveys: self.survey(lost).await?, ..Plan::default() };
        plan.report.lost_nodes.clone_from(lost);
        plan.controller = controller_source(&plan.surveys)?;
        plan.topology = if let Some(source) = plan.controller {
            self.send_within(source.node, ReadTopology, STEP_TIMEOUT).await?
        } else {
            self.core.freshen().await?;
            self.core.read_controller(Topology::of)?
        };
        plan.check_nodes(self.core.info.id)?;
        plan.sources = Sources::select(&plan.topology, &plan.surveys);
        Ok(plan)
    }

    /// Adds the amendments to the plan.
    async fn find_effects(&self, plan: &mut Plan) -> Result<(Contents, Evidence), Error> {
        let Plan { report, surveys, topology, sources, amendments, copies, .. } = plan;
        let (rounds, mut contents) = (read_rounds(sources), Contents::default());
        for selections in &rounds {
            let mut requests = Vec::new();
            for (node, shards) in selections {
                requests.push((*node, ReadContents { shards: shards.clone() }));
            }
            for part in self.core.gather(self, STEP_TIMEOUT, requests).await.complete()? {
                contents.extents.extend(part.extents);
                contents.open.extend(part.open);
                contents.ongoing.extend(part.ongoing);
                contents.sealed.extend(part.sealed);
            }
        }

        for (&shard, source) in &sources.forced {
            let Some(&extent) = contents.sealed.get(&shard) else { continue };
            let logs = running_logs(shard, &topology.shards[&shard], surveys);
            let others: Vec<NodeId> =
                logs.iter().map(|log| log.id.node).filter(|node| *node != source.node).collect();
            let lost = self.find_lost_ranges(shard, extent, source.node, &others, copies).await?;
            amendments.entry(shard).or_default().lost_ranges = lost;
        }

        let mut ends = Ends::new();
        for shard in sources.forced.keys() {
            if let Some((_, topic, partition)) =
                topology.shards.get(shard).and_then(|placed| placed.partition.as_ref())
            {
                let end = contents.extents.get(shard).copied().unwrap_or_default().end;
                ends.entry(*topic).or_default().insert(*partition, end);
            }
        }
        let affected = Affected::find(&contents, topology, sources);
        let mut evidence = Evidence::default();
        for selections in rounds {
            let mut requests = Vec::new();
            for (node, shards) in selections {
                let has_groups = shards.keys().any(|shard| shard.is_coordinator());
                let ends = if has_groups { ends.clone() } else { Ends::new() };
                let request = FindEvidence { shards, transactions: affected.undecided(), ends };
                requests.push((node, request));
            }
            for part in self.core.gather(self, STEP_TIMEOUT, requests).await.complete()? {
                evidence.outcomes.extend(part.outcomes);
                evidence.decisions.extend(part.decisions);
                evidence.beyond.extend(part.beyond);
            }
        }
        let marked: BTreeSet<_> = evidence.outcomes.iter().map(|(key, _)| key.clone()).collect();
        evidence.outcomes.extend(evidence.decisions.drain(..).filter(|(key, _)| !marked.contains(key)));

        report.transactions = affected.decide(&evidence.outcomes, topology, amendments);
        for (group, ..) in &evidence.beyond {
            amendments
                .entry(group.coordinator(topology.coordinator_count()).unwrap_or_default())
                .or_default();
        }
        // A marker can commit further offsets.
        for (shard, amendment) in amendments {
            if shard.is_coordinator() && !planted(Mutant::RecoveryKeepsOffsets) {
                amendment.ends.clone_from(&ends);
            }
        }
        Ok((contents, evidence))
    }
}

/// The shards with entries, in rounds that have one request per node.
pub(super) fn read_rounds(sources: &Sources) -> Vec<BTreeMap<NodeId, Selection>> {
    let all = sources.available.iter().chain(&sources.forced);
    let with_entries: Vec<_> = all.filter(|(_, source)| source.last.is_some()).collect();
    let mut rounds = Vec::new();
    for chunk in with_entries.chunks(SHARDS_PER_ROUND) {
        let mut selections: BTreeMap<NodeId, Selection> = BTreeMap::new();
        for &(shard, source) in chunk {
            selections.entry(source.node).or_default().insert(*shard, sources.forced.contains_key(shard));
        }
        rounds.push(selections);
    }
    rounds
}

/// The replica that the controller continues from. `None` if it has a majority.
fn controller_source(surveys: &BTreeMap<NodeId, Survey>) -> Result<Option<Source>, Error> {
    let mut logs: Vec<&ReplicaLog> = Vec::new();
    for (node, survey) in surveys {
        if let Some(why) = survey.broken.get(&ShardId::CONTROLLER) {
            return Err(Error::Refused(format!(
                "the controller's replica on node {node} has stopped: {why}; restart the node, or stop it and list it as lost"
            )));
        }
        if survey.not_started.contains(&ShardId::CONTROLLER) {
            return Err(Error::Refused(format!(
                "the controller's replica on node {node} has not started yet; create another plan later"
            )));
        }
        logs.extend(survey.replicas.get(&ShardId::CONTROLLER));
    }
    if has_majority(&logs) {
        return Ok(None);
    }
    best(&logs).map(Some).ok_or_else(no_metadata)
}

fn no_metadata() -> Error {
    Error::Refused(
        "no surviving node has the cluster's metadata: restore a data directory, or create a new cluster"
            .to_owned(),
    )
}

impl Plan {
    /// The term of the forced replicas. It is far above any term that the lost replicas can have reached.
    pub fn term(&self) -> Term {
        let replicas = self.surveys.values().flat_map(|survey| survey.replicas.values());
        replicas.map(|log| log.term).max().unwrap_or_default().after_recovery()
    }

    fn leaderless(&self) -> Vec<ShardId> {
        self.sources.leaderless(&self.topology, &self.surveys)
    }

    /// Without a leader, a shard's transactions and offsets may be outdated, and it cannot be amended.
    fn check_leaders(&self) -> Result<(), Error> {
        let leaderless = self.leaderless();
        let Some((first, others)) = leaderless.split_first() else { return Ok(()) };
        let more = if others.is_empty() { String::new() } else { format!(" and {} more", others.len()) };
        Err(Error::Unavailable(format!(
            "the plan requires a leader for {}{more}; retry, and if the election does not complete, check the \
             connections between the surviving nodes or restart them",
            self.topology.log_name(*first)
        )))
    }

    /// Every node must be either lost or a survivor that the metadata knows.
    fn check_nodes(&self, own: NodeId) -> Result<(), Error> {
        let (Topology { nodes, removed, .. }, lost) = (&self.topology, &self.report.lost_nodes);
        if nodes.is_empty() {
            return Err(no_metadata());
        }
        let peers =
            self.surveys.values().flat_map(|survey| &survey.peers).filter(|node| !removed.contains(node));
        // Only lost commands can have added a node that the metadata does not know.
        let known: BTreeSet<NodeId> =
            nodes.keys().chain(peers.filter(|_| self.controller.is_some())).copied().collect();
        if let Some(node) = lost.iter().find(|node| !known.contains(node) && !removed.contains(node)) {
            return Err(unknown_node(*node, &nodes.keys().copied().collect::<Vec<_>>()));
        }
        let missing = known.iter().filter(|node| !lost.contains(node) && !self.surveys.contains_key(node));
        let missing: Vec<String> = missing.map(ToString::to_string).collect();
        if !missing.is_empty() {
            let (subject, object) = if missing.len() == 1 { ("node", "it") } else { ("nodes", "them") };
            return Err(Error::Refused(format!(
                "node {own} cannot reach {subject} {}: start {object} with the existing data, or list {object} as lost",
                missing.join(", ")
            )));
        }
        for (node, survey) in &self.surveys {
            if nodes.get(node).is_none_or(|member| member.epoch != survey.epoch) {
                return Err(Error::Refused(format!(
                    "the surviving metadata does not include the data directory of node {node}: stop the node and list it as lost"
                )));
            }
        }
        Ok(())
    }

    fn describe(&mut self, contents: &Contents, evidence: &Evidence, now: TimestampMs) {
        let mut beyond: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (group, topic, partition, offset) in &evidence.beyond {
            beyond.entry((*topic, *partition)).or_default().push((group, *offset));
        }
        let controller = self.controller.map(|source| (ShardId::CONTROLLER, source));
        let mut digest = Xxh3::new();
        for (shard, source) in
            controller.into_iter().chain(self.sources.forced.iter().map(|(shard, source)| (*shard, *source)))
        {
            let last = source.last.map(|last| last.to_string()).unwrap_or_default();
            digest.update(format!("{shard} {} {last}\n", source.node).as_bytes());
            let extent = contents.extents.get(&shard).copied().unwrap_or_default();
            let lost_ranges = self
                .amendments
                .get(&shard)
                .map(|amendment| amendment.lost_ranges.clone())
                .unwrap_or_default();
            // A further loss invalidates the plan that the operator has accepted.
            for range in &lost_ranges {
                digest.update(format!("{}..{}\n", range.start, range.end).as_bytes());
            }
            let mut loss = None;
            if let Some((topic, id, partition)) =
                self.topology.shards.get(&shard).and_then(|placed| placed.partition.clone())
            {
                let groups = beyond.remove(&(id, partition)).unwrap_or_default();
                self.report.groups.extend(groups.iter().map(|(group, from)| GroupRewind {
                    group: (*group).clone(),
                    topic: topic.clone(),
                    partition,
                    from: *from,
                    to: extent.end,
                }));
                loss = Some(PartitionLoss {
                    topic,
                    partition,
                    first_missing_offset: extent.committed,
                    end_offset: extent.end,
                    known_lost_end: groups.iter().map(|(_, offset)| *offset).max(),
                    last_record_at: extent.last_record_at,
                    lost_ranges,
                });
            }
            let last_contact_at =
                self.silence_ms(shard, source.node).map(|ms| now.saturating_sub_unsigned(ms));
            self.report.shards.push(ShardRecovery {
                shard,
                log: self.topology.log_name(shard),
                node: source.node,
                is_empty: source.last.is_none(),
                last_contact_at,
                partition: loss,
            });
        }
        for (shard, reason) in &self.sources.skipped {
            self.report
                .skipped
                .push(SkippedShard { log: self.topology.log_name(*shard), reason: reason.clone() });
        }
        if !self.report.shards.is_empty() {
            self.report.id = plan_id(&self.report.lost_nodes, digest.digest());
        }
    }

    /// The longest time for which `node` has not heard a lost node with a replica of the shard.
    fn silence_ms(&self, shard: ShardId, node: NodeId) -> Option<u64> {
        let placed = self.topology.shards.get(&shard);
        let hosts = |lost: &&NodeId| {
            placed.is_none_or(|placed| placed.replicas.iter().any(|replica| replica.node == **lost))
        };
        let silent_ms = &self.surveys.get(&node)?.silent_ms;
        let silences = self.report.lost_nodes.iter().filter(hosts).map(|lost| silent_ms.get(lost).copied());
        silences.collect::<Option<Vec<u64>>>()?.into_iter().max()
    }
}

/// The lost nodes and the digest, such as `2-3-9f3c5a7be0d14c26`. Any survivor can recreate the plan from it.
fn plan_id(lost: &BTreeSet<NodeId>, digest: u64) -> String {
    lost.iter().map(ToString::to_string).chain([format!("{digest:016x}")]).collect::<Vec<_>>().join("-")
}

/// The lost nodes of a plan id.
pub(super) fn lost_nodes(id: &str) -> Result<BTreeSet<NodeId>, Error> {
    let mut parts = id.rsplit('-');
    let has_digest =
        parts.next().is_some_and(|digest| digest.len() == 16 && u64::from_str_radix(digest, 16).is_ok());
    let nodes: Option<BTreeSet<NodeId>> = parts.map(|node| node.parse().ok().map(NodeId)).collect();
    nodes.filter(|_| has_digest).ok_or_else(|| {
        let shown: String = id.chars().take(80).collect();
        Error::invalid("plan_id", shown, "expected the id of a recovery plan, such as 2-3-9f3c5a7be0d14c26")
    })
}
