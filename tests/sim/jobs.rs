//! Jobs with priorities, tenants, keys, delays and transactions, which are extended, snoozed and cancelled under the faults
//! of the nemesis. Key order excludes a ranking by header, so two groups consume the same topic. A third one has only streams,
//! whose leases are committed ahead, and a filter that comes and goes.
//!
//! The groups are created at the latest feature level. [`crate::workers`] also runs during upgrades.
//!
//! No job or ordered key may have two live leases, and no later request may deliver a cancelled job. Clocks jump in every
//! fourth seed; leases are then compared only within one term.

mod history;
mod producers;
mod workers;

use crate::calls::{Caller, context};
use crate::cluster::Cluster;
use crate::nemesis::Nemesis;
use crate::params::Params;
use crate::record::Record;
use crate::run::{create, name, summarize};
use crate::trace::Trace;
use crate::workers::{MAX_DELIVERIES, create_group};
use crate::{audit, flips, operator};
use flotilla_broker::queue::{
    Backoff, JobSelection, JobSelector, JobState, ListJobs, Policy, Setting, UpdateQueue,
};
use flotilla_filter::Filter;
use flotilla_types::error::Describe;
use flotilla_types::{FeatureLevel, GroupId, TopicName};
use history::{History, Position};
use parking_lot::Mutex;
use producers::Jobs;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinSet;
use workers::Worker;

/// The events that the seeds of the test must reach together.
pub const PROBES: &[&str] = &[
    audit::PARKED,
    LEASED_AHEAD,
    UNUSED_AHEAD,
    "jobs: a batch was a duplicate",
    "jobs: a batch was refused",
    "jobs: a filter was set",
    "jobs: a job was settled in a transaction",
    "jobs: a job was snoozed",
    "jobs: a lease was extended",
    "jobs: a leased job was cancelled",
    "jobs: a later leader accepted an acknowledgement",
    "jobs: a stream was reopened without its jobs",
    "jobs: a waiting job was cancelled",
];

pub const LEASED_AHEAD: &str = "jobs: a lease was committed in the round of its job";
pub const UNUSED_AHEAD: &str = "jobs: a lease in the round of its job was released unused";

/// Longer than an election and the grace period together.
const LEASE: Duration = Duration::from_secs(8);
const BACKOFF: Duration = Duration::from_millis(300);
/// Late requests arrive within this time.
const LATE: Duration = Duration::from_secs(6);
/// Limit for each step that runs without faults.
const TIMEOUT: Duration = Duration::from_secs(120);

struct Group {
    id: GroupId,
    is_ordered: bool,
    history: Mutex<History>,
}

/// Runs a seed, prints its report and returns the violations.
pub async fn run(params: Params, is_traced: bool) -> Vec<String> {
    let cluster = Cluster::start(params, Arc::new(Trace::new(is_traced))).await;
    Box::pin(run_steps(&cluster)).await;
    let mut found: Vec<String> = std::mem::take(&mut *cluster.findings.lock()).into_iter().collect();
    found.extend(cluster.ledger.violations());
    summarize(&cluster.trace, &found);
    found
}

async fn run_steps(cluster: &Arc<Cluster>) {
    let admin = Caller::new(cluster, 1);
    let has_level =
        |id| cluster.running(id).is_some_and(|(broker, _)| broker.has_level(FeatureLevel::LATEST));
    assert!(
        cluster.until(TIMEOUT, || cluster.ids().into_iter().all(has_level)).await,
        "the feature level rises"
    );
    create(&admin, &topic(), cluster.params.partitions, 3, None).await;
    crate::run::allow_keys_everywhere(Caller::new(cluster, 1), topic()).await;
    let plain = add_group(&admin, "plain", Vec::new()).await;
    let groups = [draw_group(&admin, false).await, draw_group(&admin, true).await, plain.clone()];

    let (jobs, mut writers, mut workers) = (Jobs::default(), JoinSet::new(), JoinSet::new());
    let (stop_writing, stop_working) = (watch::Sender::new(false), watch::Sender::new(false));
    for is_transactional in [false, true] {
        writers.spawn(producers::run(
            cluster.clone(),
            is_transactional,
            jobs.clone(),
            stop_writing.subscribe(),
        ));
    }
    writers.spawn(switch_filter(Caller::new(cluster, 428), plain.clone(), stop_writing.subscribe()));
    for (first, group) in [400, 410, 420].into_iter().zip(&groups) {
        writers.spawn(cancel(
            Caller::new(cluster, first + 9),
            group.clone(),
            jobs.clone(),
            stop_writing.subscribe(),
        ));
        let is_plain = group.id == plain.id;
        for number in 0..cluster.params.workers - u32::from(is_plain) {
            let has_streams = is_plain || number % 2 == 1;
            let worker = Worker::new(Caller::new(cluster, first + number), group.clone(), has_streams);
            workers.spawn(worker.run(stop_working.subscribe()));
        }
    }
    let _flips = flips::start(cluster);
    let nemesis = Nemesis::new(cluster.clone(), Arc::new(Record::new(cluster.trace.clone())), topic());
    nemesis.run(cluster.params.unsafe_for).await;
    operator::unblock_drains(&admin).await;
    tokio::time::sleep(cluster.params.healed_for).await;

    stop_writing.send_replace(true);
    in_time(cluster, "the producers", writers.join_all()).await;
    tokio::time::sleep(LATE).await;
    stop_working.send_replace(true);
    in_time(cluster, "the workers", workers.join_all()).await;
    for group in groups {
        let states = in_time(cluster, "the list of jobs", list_states(&admin, &group.id)).await;
        let history = group.history.lock();
        println!("group {}: {} deliveries of {} jobs", group.id, history.leases.len(), states.len());
        for what in history.check(group.is_ordered, &jobs.lock(), &states) {
            cluster.find(format!("jobs: group {}: {what}", group.id));
        }
    }
    audit::cluster(&admin).await;
}

fn topic() -> TopicName {
    name("jobs")
}

async fn in_time<T: Default>(cluster: &Cluster, what: &str, step: impl Future<Output = T>) -> T {
    tokio::time::timeout(TIMEOUT, step).await.unwrap_or_else(|_| {
        cluster.find(format!("liveness: {what} did not finish within {TIMEOUT:?}"));
        T::default()
    })
}

async fn draw_group(admin: &Caller, is_ordered: bool) -> Arc<Group> {
    let (id, tenant) = if is_ordered { ("ordered", "key") } else { ("ranked", "header:tenant") };
    let mut settings = vec![("fair_by", tenant), ("max_in_flight_per_tenant", "4")];
    settings.truncate(admin.below(4) as usize);
    settings.extend((!is_ordered).then_some(("priority_by", "header:priority")));
    add_group(admin, id, settings).await
}

async fn add_group(admin: &Caller, id: &str, settings: Vec<(&str, &str)>) -> Arc<Group> {
    println!("group {id}: {settings:?}");
    let is_ordered = id == "ordered";
    let changes = settings
        .into_iter()
        .map(|(name, value)| Setting::parse(name, Some(value)).expect("a setting"))
        .collect();
    let policy = Policy {
        lease_ms: LEASE.as_millis() as u64,
        max_deliveries: MAX_DELIVERIES,
        order_by_key: is_ordered,
        backoff: Backoff { initial_ms: 200, max_ms: 1000, ..Backoff::default() },
        ..Policy::default()
    };
    let id = GroupId::new(id).expect("a name");
    create_group(admin, UpdateQueue { group: id.clone(), topics: vec![topic()], changes, policy }).await;
    Arc::new(Group { id, is_ordered, history: Mutex::default() })
}

/// Excludes the jobs of one key for a fifth of the time.
async fn switch_filter(caller: Caller, group: Arc<Group>, stopped: watch::Receiver<bool>) {
    let keys = 1..caller.cluster.params.keys as u8;
    let filter = Filter::keys(keys.map(|key| [key])).expect("it is within the limits").to_string();
    group.history.lock().excluded_key = Some(0);
    while !*stopped.borrow() {
        caller.pause(Duration::from_secs(4)).await;
        let is_set = caller.below(5) == 0;
        let (group, changes) = (group.id.clone(), vec![Setting::Filter(is_set.then(|| filter.clone()))]);
        let response = caller.ask_any(|broker| async move {
            broker.change_queue_settings(&context(), &group, changes).await.map_err(|error| error.describe())
        });
        let is_changed = response.await.is_ok();
        caller.cluster.trace.note(format_args!("filter set: {is_set}, confirmed: {is_changed}"));
        caller.cluster.trace.sometimes("jobs: a filter was set", u64::from(is_set && is_changed));
    }
}

/// Cancels the jobs of a key, the newest job or the job that was delivered last.
async fn cancel(caller: Caller, group: Arc<Group>, jobs: Jobs, stopped: watch::Receiver<bool>) {
    let trace = &caller.cluster.trace;
    while !*stopped.borrow() {
        caller.pause(Duration::from_secs(3)).await;
        let (target, positions) = if caller.below(3) == 0 {
            let key = caller.below(caller.cluster.params.keys) as u8;
            group.history.lock().targeted_keys.insert(key);
            // A cancellation does not select what the filter excludes, and a later filter may deliver that.
            let is_job = group.history.lock().excluded_key != Some(key);
            let positions: Vec<Position> =
                jobs.lock().iter().filter(|job| job.key == key && is_job).map(|job| job.position).collect();
            (JobSelector::Key(vec![key]), positions)
        } else {
            let delivered = group.history.lock().leases.last().map(|lease| lease.position);
            let newest = jobs.lock().last().map(|job| job.position);
            let Some(position) = delivered.filter(|_| caller.below(2) == 0).or(newest) else { continue };
            group.history.lock().targeted.insert(position);
            (JobSelector::Offsets(vec![position]), vec![position])
        };
        let request = JobSelection {
            group: group.id.clone(),
            topic: topic(),
            target,
            validate_only: false,
            revoke_leases: false,
            page_token: String::new(),
        };
        let response = caller.ask_any(|broker| async move {
            broker.cancel_records(&context(), &request).await.map_err(|error| error.describe())
        });
        let Ok(page) = response.await else { continue };
        trace.note(format_args!("group {}: cancelled {positions:?}: {page:?}", group.id));
        trace.sometimes("jobs: a waiting job was cancelled", page.counts.cancelled);
        trace.sometimes("jobs: a leased job was cancelled", page.counts.leased);
        if page.next_page_token.is_empty() {
            for position in positions {
                group.history.lock().cancelled.entry(position).or_insert(trace.at());
            }
        }
    }
}

async fn list_states(admin: &Caller, group: &GroupId) -> BTreeMap<Position, JobState> {
    let (mut states, mut list) = (BTreeMap::new(), ListJobs::default());
    loop {
        let (group, request) = (group.clone(), list.clone());
        let response = admin.ask_any(|broker| async move {
            broker.list_jobs(&context(), &group, &topic(), &request).await.map_err(|error| error.describe())
        });
        if let Ok(page) = response.await {
            states.extend(page.jobs.iter().map(|job| ((job.partition, job.offset), job.state)));
            if page.next_page_token.is_empty() {
                return states;
            }
            list.page_token = page.next_page_token;
        }
        admin.pause(BACKOFF).await;
    }
}
