//! Whether the cluster is well, check by check, as this node sees it.

mod access;
mod addresses;
mod archive;
mod backlog;
mod clock;
mod commits;
mod damage;
mod export;
mod fsync;
mod heal_request;
mod healing;
mod isolation;
pub(crate) mod limit_usage;
mod limits;
mod links;
mod moves;
mod nodes;
mod queues;
mod racks;
mod redundancy;
mod refusals;
mod restart;
mod retention;
mod retirement;
mod schedules;
mod settings;

pub(crate) use export::export;
pub use flotilla_types::api::HealthStatus as Status;
pub use heal_request::HealError;
pub(crate) use heal_request::check_heal_request;
pub use isolation::ISOLATION;

use crate::admin::Admin;
use crate::admin::partitions::{PartitionState, states_from_reports};
use crate::context::Context;
use crate::core::Core;
use crate::core::control::reports::NodeReport;
use crate::core::disk::{self, DiskState};
use crate::membership::layout::Layout;
use crate::queue::LETTERS_GROUP;
use crate::routes::{PartitionRoute, Routes};
use flotilla_raft::Fault;
use flotilla_types::bytesize::ByteSize;
use flotilla_types::{NodeId, PartitionId, ShardId, TopicName};
use nodes::{check_nodes, note_faults};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Most shards that the detail of a check names.
const LISTED_MAX: usize = 20;
const NO_PARTITIONS: &str = "there are no partitions";

/// The constant parts of a [`Check`], declared next to the function that runs it.
#[derive(Clone, Copy, Debug)]
pub struct Kind {
    name: &'static str,
    remedy: &'static str,
}

/// One check.
#[derive(Clone, Debug, PartialEq)]
pub struct Check {
    /// `nodes`, `controller`, `coordinators`, `leaders`, `under_replicated`, `disk`, `raft_backlog`,
    /// `broken_shards`, `orphans`, `quarantine`, `healing`, `moves`, `access`, `upgrade`, `clock`, `queues`, `addresses`,
    /// `retention`, `redundancy`, `limits`, `links`, `backlog`, `archive`, `commits`, `fsync_latency`, `schedules`,
    /// `racks`, `restart`, `refusals`.
    /// An isolated node adds `isolation`, and a retired cluster `retirement`.
    pub name: &'static str,
    /// General advice for a failure. The detail may add specific steps. Commands are in backticks.
    pub remedy: &'static str,
    /// How well.
    pub status: Status,
    /// One line for people.
    pub detail: String,
    /// Which partitions, at most [`Check::PARTITIONS_MAX`].
    pub partitions: Vec<(TopicName, PartitionId)>,
    /// For `access`, the nodes that accept anonymous clients. For `quarantine`, the quarantined nodes.
    pub nodes: Vec<NodeId>,
    /// Whether it concerns the groups, schedules, restored topics or connections of applications. Maintenance does not wait
    /// for those.
    pub is_of_applications: bool,
}

impl Check {
    /// More are counted in the detail only.
    pub const PARTITIONS_MAX: usize = 100;

    fn of_applications(self) -> Self {
        Self { is_of_applications: true, ..self }
    }
}

/// All checks.
#[derive(Clone, Debug, PartialEq)]
pub struct Health {
    /// The worst of them.
    pub status: Status,
    /// In the order they should be read.
    pub checks: Vec<Check>,
}

impl Health {
    /// The worst check decides.
    pub fn of(checks: Vec<Check>) -> Self {
        let status = checks.iter().map(|check| check.status).max().unwrap_or(Status::Healthy);
        Self { status, checks }
    }

    /// Whether this check has found a problem.
    pub fn fails(&self, kind: Kind) -> bool {
        self.checks.iter().any(|check| check.name == kind.name && check.status != Status::Healthy)
    }
}

/// What the checks are evaluated on.
#[derive(Debug)]
pub(crate) struct Inputs {
    pub routes: Arc<Routes>,
    pub reports: BTreeMap<NodeId, NodeReport>,
    /// The reasons of the nodes that run but stay out of consensus.
    pub out_of_service: BTreeMap<NodeId, String>,
    /// Of all partitions.
    pub states: Vec<PartitionState>,
    /// Of the nodes that have sent neither a report nor a reason.
    pub faults: BTreeMap<NodeId, Fault>,
}

impl Inputs {
    /// Completes one round of reports on all shards.
    pub async fn complete(
        core: &Core,
        routes: Arc<Routes>,
        mut reports: BTreeMap<NodeId, NodeReport>,
        out_of_service: BTreeMap<NodeId, String>,
    ) -> Self {
        core.await_transfers(&mut reports).await;
        let states = states_from_reports(&routes, routes.partitions().collect(), &reports);
        let mut faults = core.faults();
        faults.retain(|node, _| !reports.contains_key(node) && !out_of_service.contains_key(node));
        Self { routes, reports, out_of_service, states, faults }
    }
}

/// Collects a report from every node, and evaluates the checks for `viewer`.
pub(crate) async fn health(admin: &Admin, viewer: &Context) -> Health {
    if let Some(health) = of_quarantined(admin) {
        return health;
    }
    let routes = admin.routes();
    let online: Vec<NodeId> = routes.nodes.iter().filter(|(_, n)| n.online).map(|(id, _)| *id).collect();
    let offline: Vec<NodeId> = routes.nodes.keys().copied().filter(|id| !admin.is_connected(*id)).collect();
    let (reports, out_of_service) =
        tokio::join!(admin.summaries(online), admin.peers.out_of_service(offline));
    evaluate(admin, viewer, &Inputs::complete(admin, routes, reports, out_of_service).await)
}

/// `None` unless this node is quarantined.
fn of_quarantined(core: &Core) -> Option<Health> {
    let detail = format!("this node serves no data: {}", core.quarantined()?);
    Some(Health::of(vec![check(QUARANTINE, Status::Unhealthy, detail)]))
}

/// Runs the checks. The statuses cover the whole cluster, but only topics and groups that `viewer` may describe are named.
pub(crate) fn evaluate(admin: &Admin, viewer: &Context, inputs: &Inputs) -> Health {
    if let Some(health) = of_quarantined(admin) {
        return health;
    }
    let Inputs { reports, out_of_service, states, faults, .. } = inputs;
    let routes = &*admin.visible(viewer, &inputs.routes);
    let voters = admin.shard(ShardId::CONTROLLER).map(|shard| shard.leadership().voters).unwrap_or_default();
    let unchecked: Vec<NodeId> =
        routes.nodes.keys().copied().filter(|id| !reports.contains_key(id)).collect();
    let partial = |check| note_unchecked(check, &unchecked);
    let layout = admin.membership.layout().map(|mut layout| {
        layout.set_room(|id| reports.get(&id).map(NodeReport::has_room));
        layout
    });
    let with_layout = |kind, run: &dyn Fn(&Layout) -> Check| match &layout {
        Ok(layout) => run(layout),
        Err(error) => check(kind, Status::Degraded, error.to_string()),
    };
    let advertised = routes.nodes.iter().map(|(id, node)| (*id, node.client.as_str(), node.peer.as_str()));
    let members: Vec<NodeId> = routes.nodes.keys().copied().collect();
    let mut checks = match isolation::check_isolation(admin.info.id, &voters, inputs) {
        Some(isolation) => {
            let unknown = [nodes::NODES, CONTROLLER, COORDINATORS, LEADERS, UNDER_REPLICATED];
            std::iter::once(isolation).chain(unknown.map(isolation::unknown)).collect()
        }
        None => vec![
            note_faults(check_nodes(&members, &voters, reports, out_of_service), faults),
            check_controller(admin),
            check_coordinators(admin, reports),
            check_leaders(routes, states),
            check_replicas(routes, states),
        ],
    };
    checks.extend([
        partial(check_disks(reports)),
        partial(check_backlog(reports, admin.config.produce_in_flight_bytes.0)),
        partial(check_broken(reports)),
        partial(check_orphans(reports)),
        partial(check_quarantine(reports, out_of_service)),
        healing::check_healing(routes),
        with_layout(moves::MOVES, &|layout| moves::check_moves(layout, routes)),
        partial(access::check_access(reports)),
        check_upgrade(admin),
        partial(clock::check_clocks(routes, reports)),
        partial(queues::check_queues(&inputs.routes, reports, |group, topic| {
            routes.topics.contains_key(topic)
                && (group.as_str() == LETTERS_GROUP || admin.may_see_reader(viewer, group, topic))
        }))
        .of_applications(),
        addresses::check_addresses(advertised, &inputs.routes.kafka_addresses, reports),
        partial(retention::check_retention(routes, reports)),
        with_layout(redundancy::REDUNDANCY, &|layout| redundancy::check_redundancy(admin, layout, reports)),
        partial(limits::check_limits(routes, reports, admin.may_use_archive(viewer))),
        partial(links::check_links(reports)),
        partial(backlog::check_backlog(routes, reports, |group, topic| {
            admin.may_see_reader(viewer, group, topic)
        }))
        .of_applications(),
        archive::check_archive(admin, routes, reports, admin.may_use_archive(viewer)),
        partial(commits::check_commits(routes, reports)),
        partial(fsync::check_fsync(reports)),
        schedules::check_schedules(admin, routes).of_applications(),
        with_layout(racks::RACKS, &|layout| racks::check_racks(admin, layout)),
        partial(restart::check_restart(reports)),
        partial(refusals::check_refusals(reports)).of_applications(),
    ]);
    checks.extend(routes.retirement.map(retirement::check_retirement));
    Health::of(checks)
}

/// A check that is based on reports has passed only on the nodes that have sent one.
fn note_unchecked(mut check: Check, unchecked: &[NodeId]) -> Check {
    if check.status == Status::Healthy && !unchecked.is_empty() {
        check.detail += &format!("; not checked on {}", node_list(unchecked));
    }
    check
}

/// `node 1` or `nodes 1, 2`.
fn node_list(nodes: &[NodeId]) -> String {
    let ids: Vec<String> = nodes.iter().map(ToString::to_string).collect();
    format!("{} {}", if ids.len() == 1 { "node" } else { "nodes" }, listed(&ids, ", "))
}

/// The first of them, and how many more there are: a disk that fails may have thousands of shards.
fn listed(all: &[String], separator: &str) -> String {
    let (first, more) = all.split_at(all.len().min(LISTED_MAX));
    let shown = first.join(separator);
    if more.is_empty() { shown } else { format!("{shown}{separator}and {} more", more.len()) }
}

const CONTROLLER: Kind = Kind {
    name: "controller",
    remedy: "Start a majority of the controller's voters. `flotilla cluster nodes` lists them.",
};

fn check_controller(core: &Core) -> Check {
    match core.routes().controller.filter(|(node, _)| core.is_online(*node)) {
        Some((node, term)) => {
            check(CONTROLLER, Status::Healthy, format!("led by node {node} in term {term}"))
        }
        None => check(
            CONTROLLER,
            Status::Unhealthy,
            "it has no leader: topics cannot be created or changed; producing and consuming continue; if a \
             majority of its voters has lost its data, the last resort is `flotilla cluster recover`"
                .to_owned(),
        ),
    }
}

const COORDINATORS: Kind = Kind {
    name: "coordinators",
    remedy: "Groups and transactions resume when a majority of each coordinator's nodes is running.",
};

fn check_coordinators(core: &Core, reports: &BTreeMap<NodeId, NodeReport>) -> Check {
    let led = |shard: ShardId| reports.values().any(|r| r.led.iter().any(|led| led.shard == shard));
    match coordinators_without(core, |placed| led(placed.shard)) {
        Some((status, why)) => check(COORDINATORS, status, why),
        None => {
            let count = core.routes().coordinators.len();
            check(COORDINATORS, Status::Healthy, format!("all {count} have a leader"))
        }
    }
}

/// What is wrong with coordinators, as far as this node knows by itself: groups that cannot be used. `None` =
/// nothing.
pub(crate) fn groups_away(core: &Core) -> Option<String> {
    let led = |placed: &PartitionRoute| placed.leader.is_some_and(|(node, _)| core.is_online(node));
    coordinators_without(core, led).map(|(_, why)| why)
}

fn coordinators_without(core: &Core, led: impl Fn(&PartitionRoute) -> bool) -> Option<(Status, String)> {
    let routes = core.routes();
    if routes.coordinators.is_empty() {
        let why = "not assigned to nodes yet: groups become available once the controller has a leader \
            and the nodes have registered";
        return Some((Status::Degraded, why.to_owned()));
    }
    let away: Vec<&PartitionRoute> = routes.coordinators.iter().filter(|placed| !led(placed)).collect();
    if away.is_empty() {
        return None;
    }
    let shards: Vec<String> = away.iter().map(|placed| placed.shard.to_string()).collect();
    let silent: BTreeSet<NodeId> = away.iter().flat_map(|placed| placed.replicas.iter().copied()).collect();
    let silent: Vec<String> =
        silent.into_iter().filter(|node| !core.is_online(*node)).map(|node| node.to_string()).collect();
    let advice = match silent.is_empty() {
        true => {
            "a majority of their nodes is online: wait for an election, then check broken_shards".to_owned()
        }
        false => format!("start the unreachable nodes that host them: {}", silent.join(", ")),
    };
    let (away, all, shards) = (away.len(), routes.coordinators.len(), shards.join(", "));
    let why = format!(
        "{away} of {all} have no reachable leader (shards {shards}): members of their groups keep \
         consuming, but no member can join and offsets cannot be committed; {advice}"
    );
    Some((Status::Unhealthy, why))
}

fn check(Kind { name, remedy }: Kind, status: Status, detail: String) -> Check {
    Check {
        name,
        remedy,
        status,
        detail,
        partitions: Vec::new(),
        nodes: Vec::new(),
        is_of_applications: false,
    }
}

fn check_partitions<'a>(
    (kind, visible): (Kind, &Routes),
    bad: impl Iterator<Item = &'a PartitionState>,
    status: Status,
    (well, ill): (&str, &str),
) -> Check {
    let bad: Vec<_> = bad.map(|state| (state.topic.clone(), state.partition)).collect();
    if bad.is_empty() {
        return check(kind, Status::Healthy, well.to_owned());
    }
    let detail = format!("{} partitions {ill}", bad.len());
    let listed = bad.into_iter().filter(|(topic, _)| visible.topics.contains_key(topic));
    Check { partitions: listed.take(Check::PARTITIONS_MAX).collect(), ..check(kind, status, detail) }
}

/// Fails if a partition has no leader.
pub const LEADERS: Kind = Kind {
    name: "leaders",
    remedy: "Start a majority of each partition's nodes. `flotilla cluster partitions --leaderless` lists them.",
};

fn check_leaders(visible: &Routes, states: &[PartitionState]) -> Check {
    let bad = states.iter().filter(|state| state.is_leaderless());
    check_partitions(
        (LEADERS, visible),
        bad,
        Status::Unhealthy,
        (
            if states.is_empty() { NO_PARTITIONS } else { "every partition has a leader" },
            "have no reachable leader",
        ),
    )
}

const UNDER_REPLICATED: Kind = Kind {
    name: "under_replicated",
    remedy: "Start the nodes that are down, and stop no others until they have caught up. \
             `flotilla cluster partitions --under-replicated` lists the replicas.",
};

fn check_replicas(visible: &Routes, states: &[PartitionState]) -> Check {
    let bad = states.iter().filter(|state| state.is_under_replicated());
    let count = |matches: fn(&PartitionState) -> bool| states.iter().filter(|state| matches(state)).count();
    let (all, single, unknown) =
        (states.len(), count(|state| state.replication_factor == 1), count(|state| !state.known));
    let mut well = match (all, unknown) {
        (0, _) => NO_PARTITIONS.to_owned(),
        (_, 0) => "all replicas are online and in sync".to_owned(),
        _ => format!("all replicas are online; lag not checked for {unknown} of {all} partitions"),
    };
    if single > 0 {
        well += &format!("; replication factor 1 for {single} of {all} partitions");
    }
    let words = (well.as_str(), "have a replica that is missing, offline or out of sync");
    check_partitions((UNDER_REPLICATED, visible), bad, Status::Degraded, words)
}

/// Fails if a disk is nearly full or cannot be measured.
pub const DISK: Kind =
    Kind { name: "disk", remedy: "Free or add disk space. If a node reports an error, check its disk." };

fn check_disks(reports: &BTreeMap<NodeId, NodeReport>) -> Check {
    let worst = reports.values().map(|report| report.disk).max().unwrap_or(DiskState::Normal);
    // A quarantined node has not measured its disk.
    let error = |r: &NodeReport| {
        r.disk_error.clone().or_else(|| (r.disk_total == 0).then(|| "free space is unknown".to_owned()))
    };
    let errors: Vec<String> =
        reports.values().filter_map(|r| Some(format!("node {}: {}", r.node, error(r)?))).collect();
    let status = match worst {
        DiskState::Normal if !errors.is_empty() => Status::Degraded,
        DiskState::Normal => Status::Healthy,
        DiskState::NearlyFull => Status::Degraded,
        DiskState::Full => Status::Unhealthy,
    };
    let full =
        reports.values().filter(|report| status == Status::Healthy || report.disk != DiskState::Normal);
    let lines: Vec<String> = full
        .map(|r| {
            let mib = |bytes: u64| ByteSize(bytes >> 20 << 20);
            let free = format!("node {}: {} of {} free", r.node, mib(r.disk_free), mib(r.disk_total));
            match r.disk {
                DiskState::Normal => free,
                DiskState::NearlyFull | DiskState::Full => {
                    let resume = r.disk_resume_free.unwrap_or_default();
                    format!(
                        "{free}, writes resume at {} free: {}",
                        mib(resume),
                        disk::remedy(resume, r.disk_total)
                    )
                }
            }
        })
        .chain(errors)
        .collect();
    check(DISK, status, lines.join(", "))
}

const RAFT_BACKLOG: Kind = Kind {
    name: "raft_backlog",
    remedy: "Check the latency of the disks and the network, or limit producers with `flotilla quota set`.",
};

fn check_backlog(reports: &BTreeMap<NodeId, NodeReport>, limit: u64) -> Check {
    let busy: Vec<String> = reports
        .values()
        .filter(|report| report.in_flight_bytes * 10 >= limit * 9)
        .map(|report| format!("node {}: {} bytes in flight", report.node, report.in_flight_bytes))
        .collect();
    match busy.is_empty() {
        true => {
            check(RAFT_BACKLOG, Status::Healthy, "no node is near broker.produce_in_flight_bytes".to_owned())
        }
        false => check(RAFT_BACKLOG, Status::Degraded, busy.join(", ")),
    }
}

const BROKEN_SHARDS: Kind = Kind {
    name: "broken_shards",
    remedy: "Check the node's log and disk. `flotilla cluster scrub` repairs damaged entries from other replicas.",
};

fn check_broken(reports: &BTreeMap<NodeId, NodeReport>) -> Check {
    let mut lines = damage::controller_remedies(reports);
    for report in reports.values() {
        let node = report.node;
        for (shard, why) in report.broken.iter().chain(&report.suspect) {
            lines.push(format!("shard {shard} on node {node}: {why}"));
        }
        for (shard, peer, why) in &report.reverted {
            lines.push(format!("shard {shard} on node {peer}, as reported by node {node}: {why}"));
        }
    }
    match lines.is_empty() {
        true => {
            check(BROKEN_SHARDS, Status::Healthy, "no shard is stopped or known to be damaged".to_owned())
        }
        false => check(BROKEN_SHARDS, Status::Degraded, listed(&lines, "; ")),
    }
}

const ORPHANS: Kind = Kind {
    name: "orphans",
    remedy: "Check whether the data directory was restored from a backup or belongs to another cluster.",
};

fn check_orphans(reports: &BTreeMap<NodeId, NodeReport>) -> Check {
    let with = reports.values().filter(|report| !report.orphans.is_empty());
    let lines: Vec<String> = with
        .map(|r| {
            let shards: Vec<String> = r.orphans.iter().map(ToString::to_string).collect();
            let shards = listed(&shards, ", ");
            format!("node {}: shards [{shards}] belong to no topic and are not deleted automatically", r.node)
        })
        .collect();
    match lines.is_empty() {
        true => check(ORPHANS, Status::Healthy, "no shard without a topic is on disk".to_owned()),
        false => check(ORPHANS, Status::Degraded, lines.join("; ")),
    }
}

const QUARANTINE: Kind = Kind {
    name: "quarantine",
    remedy: "Restore the node's data directory, or rebuild it from its peers with `flotilla node heal`.",
};

fn check_quarantine(
    reports: &BTreeMap<NodeId, NodeReport>,
    out_of_service: &BTreeMap<NodeId, String>,
) -> Check {
    let with = reports.values().filter_map(|report| Some((report.node, report.quarantine.as_ref()?)));
    let with = with.chain(out_of_service.iter().map(|(node, why)| (*node, why)));
    let (nodes, lines): (_, Vec<String>) =
        with.map(|(node, why)| (node, format!("node {node}: {why}"))).unzip();
    match lines.is_empty() {
        true => check(QUARANTINE, Status::Healthy, "no node is quarantined".to_owned()),
        false => Check { nodes, ..check(QUARANTINE, Status::Degraded, lines.join("; ")) },
    }
}

const UPGRADE: Kind =
    Kind { name: "upgrade", remedy: "Upgrade the outdated nodes. `flotilla cluster upgrade` lists them." };

/// Mixed builds are healthy, because a rolling upgrade waits for that after each node.
fn check_upgrade(admin: &Admin) -> Check {
    match admin.membership.features() {
        Ok(features) if features.outdated().next().is_none() => {
            check(UPGRADE, Status::Healthy, features.detail())
        }
        Ok(features) => check(UPGRADE, Status::Degraded, features.detail()),
        Err(error) => check(UPGRADE, Status::Degraded, error.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(disk: DiskState, disk_free: u64) -> BTreeMap<NodeId, NodeReport> {
        let report = NodeReport {
            node: NodeId(2),
            led: Vec::new(),
            disk,
            disk_free,
            disk_total: 100 << 30,
            disk_error: None,
            broken: (0..5000).map(|shard| (ShardId(shard), "why".to_owned())).collect(),
            suspect: BTreeMap::new(),
            reverted: Vec::new(),
            orphans: (1..=21).map(ShardId).collect(),
            quarantine: None,
            in_flight_bytes: 0,
            is_exposed: false,
            is_unoptimized: false,
            allows_anonymous: false,
            applies_anonymous_acls: false,
            auth_error: None,
            security: None,
            shared_settings: None,
            address_error: None,
            non_members: Vec::new(),
            clock: None,
            logs_ahead: Vec::new(),
            past_retention: Vec::new(),
            unconfirmed_retention: None,
            archive_url: None,
            archive_retention_ms: None,
            remote_topics: BTreeSet::new(),
            archive_problems: BTreeMap::new(),
            version: String::new(),
            incomplete: BTreeSet::new(),
            disk_resume_free: Some(12 << 30),
            controller: None,
            near_limits: Vec::new(),
            stalled_groups: Vec::new(),
            is_controller_damaged: None,
            replicas_max: None,
            unreachable: None,
            cut_links: BTreeSet::new(),
            stalled_links: BTreeSet::new(),
            link_delays_ms: BTreeMap::new(),
            stalled_shards: BTreeSet::new(),
            sync_latency_ms: None,
            restart_error: None,
            refusals: BTreeMap::new(),
        };
        BTreeMap::from([(report.node, report)])
    }

    #[test]
    fn a_full_disk_is_told_with_what_it_takes_to_be_used_again() {
        let told = |disk, free: u64| check_disks(&report(disk, free << 30));
        let normal = told(DiskState::Normal, 50);
        assert_eq!(
            (normal.status, normal.detail.as_str()),
            (Status::Healthy, "node 2: 50GiB of 100GiB free")
        );
        let nearly = told(DiskState::NearlyFull, 11);
        assert_eq!(nearly.status, Status::Degraded);
        assert!(nearly.detail.contains("11GiB of 100GiB free, writes resume at 12GiB free"), "{nearly:?}");
        let mut small = report(DiskState::NearlyFull, 1 << 30);
        small.values_mut().for_each(|of| (of.disk_total, of.disk_resume_free) = (2 << 30, Some(4 << 30)));
        let detail = check_disks(&small).detail;
        assert!(
            detail.contains("resume at 4GiB free") && detail.contains("broker.disk.soft_free_bytes"),
            "{detail}"
        );
    }

    #[tokio::test(start_paused = true)]
    async fn a_disk_that_cannot_be_measured_is_not_healthy() {
        let node = crate::testing::Node::start(crate::testing::config()).await;
        for (error, status) in [(Some("Input/output error"), Status::Degraded), (None, Status::Healthy)] {
            node.store.fail_reads(error);
            node.broker.core.check_disk().await;
            let checks = node.broker.health(&crate::testing::context()).await.unwrap().checks;
            let disk = checks.iter().find(|check| check.name == "disk").unwrap();
            assert_eq!(disk.status, status);
            assert!(disk.detail.contains(error.unwrap_or(" free")), "{disk:?}");
            assert_eq!(node.broker.core.metrics.disk_measurement_failed.get(), i64::from(error.is_some()));
        }
        let mut unmeasured = report(DiskState::Normal, 0);
        unmeasured.values_mut().for_each(|report| report.disk_total = 0);
        assert_eq!(check_disks(&unmeasured).detail, "node 2: free space is unknown");
    }

    #[test]
    fn nodes_that_are_out_of_service_or_not_members_are_named() {
        let mut reports = report(DiskState::Normal, 0);
        let out = BTreeMap::from([(NodeId(3), "an old copy".to_owned())]);
        let nodes = check_nodes(&[1, 2, 3].map(NodeId), &[1, 2, 3].map(NodeId).into(), &reports, &out);
        assert_eq!(nodes.status, Status::Unhealthy);
        assert_eq!(nodes.detail, "of 3 nodes, no response from: 1; out of service (see quarantine): 3");
        assert_eq!(check_quarantine(&reports, &out).detail, "node 3: an old copy");
        reports.values_mut().for_each(|report| report.non_members = vec![NodeId(4)]);
        let nodes = check_nodes(&[NodeId(2)], &[NodeId(2)].into(), &reports, &BTreeMap::new());
        assert_eq!(nodes.status, Status::Degraded);
        assert!(
            nodes.detail.ends_with("not a member (start it with `join` and an empty data directory): 4"),
            "{nodes:?}"
        );
    }

    #[test]
    fn a_status_states_what_was_checked() {
        use Status::{Degraded, Healthy};
        let reports = report(DiskState::Normal, 0);
        let mut mixed = reports.clone();
        let security = Some("authentication is off; TLS is off".to_owned());
        mixed.insert(NodeId(1), NodeReport { node: NodeId(1), security, ..reports[&NodeId(2)].clone() });
        let advertised = |all: &[&str]| {
            let nodes = (1..).map(NodeId).zip(all).map(|(node, client)| (node, *client, ""));
            addresses::check_addresses(nodes, &BTreeMap::new(), &reports)
        };
        for (check, status, expected) in [
            (
                check_nodes(&[NodeId(2)], &[NodeId(2)].into(), &reports, &BTreeMap::new()),
                Healthy,
                "no redundancy",
            ),
            (check_leaders(&Routes::default(), &[]), Healthy, NO_PARTITIONS),
            (check_replicas(&Routes::default(), &[]), Healthy, NO_PARTITIONS),
            (
                note_unchecked(check_backlog(&reports, 1), &[1, 3].map(NodeId)),
                Healthy,
                "not checked on nodes 1, 3",
            ),
            (
                access::check_access(&mixed),
                Healthy,
                "node 1: authentication is off, TLS is off; node 2: settings not",
            ),
            (advertised(&["a:1", "b:1"]), Healthy, "reachability from clients is not checked"),
            (advertised(&["lb:1", "b:1", "LB:1"]), Degraded, "nodes 1, 3 advertise lb:1"),
            (advertised(&["0.0.0.0:1"]), Healthy, "node 1: 0.0.0.0:1 works only on the same host"),
        ] {
            assert!(check.status == status && check.detail.contains(expected), "{check:?}");
        }
    }

    #[test]
    fn access_settings_may_differ_only_during_a_rolling_change() {
        let template = report(DiskState::Normal, 0).remove(&NodeId(2)).unwrap();
        for (other, minutes, status, is_named) in [
            (Some(("auth.rules", "a")), 600, Status::Healthy, false),
            (Some(("auth.rules", "b")), 1, Status::Healthy, true),
            (Some(("auth.rules", "b")), 600, Status::Degraded, true),
            (Some(("kafka.listener", "b")), 600, Status::Healthy, false),
            (None, 600, Status::Healthy, false),
        ] {
            let nodes = [(NodeId(1), Some(("auth.rules", "a")), 600), (NodeId(2), other, minutes)];
            let reports = nodes.map(|(node, setting, minutes): (_, Option<(&str, &str)>, u64)| {
                let age = std::time::Duration::from_secs(60 * minutes);
                let shared_settings =
                    setting.map(|(name, value)| ([(name.into(), value.into())].into(), age));
                (node, NodeReport { node, shared_settings, ..template.clone() })
            });
            let check = access::check_access(&reports.into());
            let named = check.detail.contains(r#"rules differs: "a" on node 1, "b" on node 2"#);
            assert_eq!((check.status, named), (status, is_named), "{check:?}");
        }
    }

    #[test]
    fn only_a_node_that_is_much_slower_than_the_others_is_named() {
        // Each node's latency in milliseconds, and whether `links` and `fsync_latency` name node 2.
        for (latencies, expected) in [
            (vec![2, 500, 2], [true, true]),
            (vec![0, 90, 0], [false, false]),
            (vec![300, 700, 400], [false, false]),
            (vec![2, 500], [false, true]),
            (vec![9_000, 9_000, 9_000], [false, true]),
        ] {
            let nodes = || (1..).map(NodeId).zip(latencies.iter().copied());
            let mut reports = BTreeMap::new();
            for (node, own) in nodes() {
                let delays =
                    nodes().filter(|(peer, _)| *peer != node).map(|(peer, ms)| (peer, u64::max(ms, own)));
                let base = report(DiskState::Normal, 0).remove(&NodeId(2)).unwrap();
                reports.insert(
                    node,
                    NodeReport { node, link_delays_ms: delays.collect(), sync_latency_ms: Some(own), ..base },
                );
            }
            let checks = [links::check_links(&reports), fsync::check_fsync(&reports)];
            for (check, is_named) in checks.iter().zip(expected) {
                let found = (check.status == Status::Degraded, check.detail.contains("node 2"));
                assert_eq!(found, (is_named, is_named), "{latencies:?}: {check:?}");
            }
        }
    }

    #[test]
    fn thousands_of_shards_are_counted_and_not_all_named() {
        let reports = report(DiskState::Normal, 0);
        let broken = check_broken(&reports).detail;
        assert!(
            broken.starts_with("shard 0 on node 2: why; ") && broken.ends_with("; and 4980 more"),
            "{broken}"
        );
        let orphans = check_orphans(&reports).detail;
        assert!(orphans.contains("[1, 2, ") && orphans.contains(", 20, and 1 more]"), "{orphans}");
    }
}
