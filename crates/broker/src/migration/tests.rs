//! Old queue state, built by proposing the commands of earlier releases directly to a partition.

use super::QUEUE_MIGRATION;
use super::queues::{RELEASES_MAX, is_migrated};
use crate::Broker;
use crate::admin::CreateTopic;
use crate::groups::ListGroups;
use crate::produce::NewRecord;
use crate::queue::{
    Delivery, JobState, LETTERS_GROUP, ListJobs, ListLetters, Pull, QueueChange, Side, read_queue,
};
use crate::retention::retain_once;
use crate::testing::{Cluster, Node, config, context, create, create_on};
use bytes::Bytes;
use flotilla_machine::partitions::Marker;
use flotilla_machine::queue::{
    Cause, Command, Definition, End, Lease, OldCommand, Outcome, Policy, Queue, Refusal, Setting, Settings,
    Settlement, Stage, Staged,
};
use flotilla_machine::{Command as Entry, Outcome as Applied, controller};
use flotilla_raft::Shard;
use flotilla_testkit::until;
use flotilla_types::topic::{Retention, TopicSettings};
use flotilla_types::{
    FeatureLevel, GroupId, LevelRange, LogIndex, NodeId, Offset, ProducerEpoch, ProducerId, Selector,
    TopicName, TransactionalId,
};
use futures::future::join_all;
use std::sync::Arc;
use std::time::Duration;

const HOUR: Duration = Duration::from_hours(1);
const HOUR_MS: u64 = HOUR.as_millis() as u64;
/// The log index in the id of a job's first delivery.
const FIRST: LogIndex = LogIndex(0);

fn topic() -> TopicName {
    TopicName::new("orders").unwrap()
}

fn group() -> GroupId {
    GroupId::new("workers").unwrap()
}

fn policy() -> Policy {
    Policy { max_deliveries: 9, lease_ms: 12 * HOUR_MS, ..Policy::default() }
}

/// The first partition of a topic, if this node leads it.
fn led(broker: &Broker, topic: &TopicName) -> Option<Arc<Shard>> {
    broker.core.led(broker.routes().topics.get(topic)?.partitions[0].shard)
}

async fn send(broker: &Broker, jobs: usize, job: NewRecord) -> Arc<Shard> {
    let shard = until("a leader", async || led(broker, &topic())).await;
    broker.send_records(&context(), &topic(), &vec![job; jobs]).await.unwrap();
    shard
}

async fn node_with(jobs: usize) -> (Node, Arc<Shard>) {
    let node = Node::start(config()).await;
    node.topic("orders", 1, TopicSettings::default()).await;
    let shard = send(&node.broker, jobs, NewRecord::default()).await;
    (node, shard)
}

/// Proposes all commands at once, so that no step of the migration comes between them.
async fn store(shard: &Shard, commands: Vec<Command>) -> Vec<Outcome> {
    let proposals: Vec<_> =
        commands.into_iter().map(|command| shard.propose(Entry::Queue(command), Bytes::new())).collect();
    let outcome = |applied| match applied {
        Ok(Applied::Queue(outcome)) if !matches!(*outcome, Outcome::Refused(_)) => *outcome,
        other => panic!("{other:?}"),
    };
    join_all(proposals).await.into_iter().map(outcome).collect()
}

fn configure(group: GroupId) -> Command {
    Command::Old(OldCommand::Configure { group, policy: Some(policy()), now: 0 })
}

fn settle(reach: usize, settlements: Vec<Settlement>) -> Command {
    Command::Settle { group: group(), settlements, reach: Offset(reach as u64), now: 0 }
}

fn end(offset: u64, how: End) -> Settlement {
    Settlement::End { offset: Offset(offset), since: FIRST, how }
}

fn failed(delay_ms: u64) -> End {
    End::Failed { delay_ms, reason: "boom".to_owned(), delivered_at: 0 }
}

/// The results of release 0.2.0 for seven jobs. Job 0 is finished, 1 is leased, 2 is in its backoff, 3 is in its second
/// attempt, and 4 is dead. The last two have not been delivered.
fn old_results() -> Command {
    let rejected = End::Rejected { cause: Cause::Rejected, reason: "bad".to_owned(), delivered_at: Some(0) };
    settle(5, vec![end(0, End::Acknowledged), end(2, failed(HOUR_MS)), end(3, failed(0)), end(4, rejected)])
}

async fn pull(broker: &Broker, max_wait: Duration) -> Option<Vec<Delivery>> {
    let pull = Pull {
        group: group(),
        topic: topic(),
        max_records: 1_000,
        max_wait,
        side: Side::Stable,
        lease: None,
    };
    broker.pull(&context(), pull).await.ok()
}

/// The offset and the attempt of each job that is ready.
async fn take(broker: &Broker) -> Vec<(u64, u32)> {
    let taken = until("a response", async || pull(broker, Duration::from_secs(1)).await).await;
    taken.iter().map(|job| (job.offset.get(), job.delivery_count)).collect()
}

async fn await_letters(broker: &Broker, offsets: &[u64]) {
    let listed = async || {
        let page = broker.list_dead_letters(&context(), &group(), &topic(), ListLetters::default()).await;
        page.ok().filter(|page| page.letters.len() >= offsets.len())
    };
    let letters = until("the dead letters", listed).await.letters;
    assert_eq!(letters.iter().map(|letter| letter.offset.get()).collect::<Vec<_>>(), offsets);
}

async fn start_migration(broker: &Broker) {
    let (name, value) = (QUEUE_MIGRATION.to_owned(), Some(String::new()));
    broker.core.command(controller::Command::SetSetting { name, value }).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_group_keeps_its_definition_its_pause_and_the_state_of_each_job() {
    let (node, shard) = node_with(7).await;
    let broker = &node.broker;
    let settings = Settings::default().with(&[Setting::FairBy(Some(Selector::Key))]);
    let paused_until = Some(broker.core.clock.wall() + HOUR_MS as i64);
    let create = OldCommand::Create {
        group: group(),
        settings: settings.clone(),
        policy: policy(),
        paused_until,
        now: 0,
    };
    store(&shard, vec![Command::Old(create), old_results()]).await;
    start_migration(broker).await;
    let is_complete = async || {
        let found = broker.get_queue_group(&context(), &group()).await.unwrap().unwrap();
        assert_eq!(
            (&found.policy, &found.settings, found.paused_until()),
            (&policy(), &settings, paused_until)
        );
        let listed = broker.list_queue_groups(&context(), ListGroups::default()).await.unwrap();
        assert_eq!(listed.groups.len(), 1);
        match broker.list_queues(&context(), crate::ListQueues::default()).await {
            Ok(listed) => assert_eq!(listed.queues.len(), 1),
            Err(error) => assert!(error.to_string().contains("are being migrated"), "{error}"),
        }
        broker.core.has_queue_records()
    };
    until("the migration", is_complete).await;
    assert!(is_migrated(&shard, &group()));
    assert_eq!(
        broker.core.queue_record(&group()).definition,
        Definition { policy: policy(), settings, paused_until }
    );

    await_letters(broker, &[4]).await;
    let jobs = broker.list_jobs(&context(), &group(), &topic(), &ListJobs::default()).await.unwrap().jobs;
    use JobState::{Dead, Retrying, Settled, Waiting};
    let states: Vec<_> = jobs.iter().map(|job| job.state).collect();
    assert_eq!(states, [Settled, Waiting, Retrying, Retrying, Dead, Waiting, Waiting]);
    assert_eq!(take(broker).await, []);
    broker.queues.pause_queue_group(&context(), &group(), None).await.unwrap();
    assert_eq!(take(broker).await, [(1, 1), (3, 2), (5, 1), (6, 1)]);

    let late = store(&shard, vec![settle(0, vec![end(1, End::Acknowledged)])]).await;
    assert_eq!(late, [Outcome::Settled(vec![Err(Refusal::Stale { offset: Offset(1) })])]);
    node.skip(HOUR);
    assert_eq!(take(broker).await, [(2, 2)]);
}

#[tokio::test(start_paused = true)]
async fn a_large_backlog_is_released_once_although_its_callers_time_out() {
    const JOBS: usize = 2 * RELEASES_MAX + 1;
    let (node, shard) = node_with(JOBS + 1).await;
    store(&shard, vec![configure(group()), settle(JOBS, Vec::new())]).await;
    let (mut progress, group) = (shard.watch_progress(), group());
    while !is_migrated(&shard, &group) {
        tokio::select! {
            result = node.broker.queues.migrate_group(&shard, &group) => result.unwrap(),
            _ = progress.changed() => {}
        }
    }
    let mut delivered = Vec::new();
    while delivered.len() <= JOBS {
        let taken =
            until("jobs", async || pull(&node.broker, HOUR).await.filter(|jobs| !jobs.is_empty())).await;
        let acknowledge = |job: &Delivery| crate::queue::Settlement {
            id: job.id.clone(),
            outcome: crate::queue::Outcome::Acknowledge,
            delay: None,
            reason: String::new(),
            unprocessed: false,
        };
        let results = node.broker.settle(&context(), &group, taken.iter().map(acknowledge).collect()).await;
        assert!(results.unwrap().iter().all(Option::is_none));
        delivered.extend(
            taken.iter().map(|job| (job.offset.get() as usize, job.delivery_count, job.acquire_count)),
        );
    }
    assert!(delivered.into_iter().eq((0..=JOBS).map(|offset| (
        offset,
        1,
        if offset < JOBS { 2 } else { 1 }
    ))));
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_completes_the_migration_after_any_command() {
    for commands in 0..=3 {
        let mut cluster = Cluster::start(3, |config| config.balance_moves = 0).await;
        let orders = CreateTopic { replication_factor: 3, ..create("orders") };
        cluster.broker(NodeId(1)).create_topic(&context(), orders).await.unwrap();
        let leader = async || cluster.brokers().find(|broker| led(broker, &topic()).is_some()).cloned();
        let leader = until("a leader", leader).await;
        let shard = send(&leader, 7, NewRecord::default()).await;
        store(&shard, vec![configure(group()), old_results()]).await;
        let applied = |progress: &flotilla_raft::Progress| progress.applied.unwrap().index.get();
        let (last, mut progress, group) =
            (applied(&shard.progress()) + commands, shard.watch_progress(), group());
        tokio::select! {
            biased;
            _ = progress.wait_for(|progress| applied(progress) >= last) => {}
            result = leader.queues.migrate_group(&shard, &group) => result.unwrap(),
        }
        cluster.restart(leader.node(), LevelRange::SUPPORTED).await;

        let other = cluster.brokers().find(|broker| broker.node() != leader.node()).unwrap();
        let taken = until("jobs", async || Some(take(other).await).filter(|jobs| !jobs.is_empty())).await;
        assert_eq!(taken, [(1, 1), (3, 2), (5, 1), (6, 1)], "after {commands} commands");
        await_letters(other, &[4]).await;
        assert_eq!(take(other).await, [], "after {commands} commands");
        until("the record", async || other.core.queue_record(&group).definition.policy == policy()).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_group_without_a_record_delivers_without_a_controller() {
    let mut cluster = Cluster::start(3, |_| ()).await;
    let broker = Arc::clone(cluster.broker(NodeId(1)));
    for name in ["orders", "orders.workers.dlq"] {
        create_on(&broker, create(name), vec![NodeId(1)]).await;
    }
    let shard = send(&broker, 7, NewRecord::default()).await;
    cluster.kill(NodeId(2));
    cluster.kill(NodeId(3));
    until("no controller", async || !broker.core.refresh_queue_records().await).await;
    store(&shard, vec![configure(group()), old_results()]).await;
    assert_eq!(take(&broker).await, [(1, 1), (3, 2), (5, 1), (6, 1)]);
    assert!(broker.core.queue_record(&group()).topics.is_empty());

    cluster.restart(NodeId(2), LevelRange::SUPPORTED).await;
    until("the record", async || broker.core.queue_record(&group()).definition.policy == policy()).await;
    await_letters(&broker, &[4]).await;
    assert_eq!(take(&broker).await, []);
}

#[tokio::test(start_paused = true)]
async fn a_change_of_the_group_does_not_skip_its_releases() {
    let (node, shard) = node_with(7).await;
    store(&shard, vec![configure(group()), old_results()]).await;
    start_migration(&node.broker).await;
    let change =
        QueueChange { settings: vec![Setting::FairBy(Some(Selector::Key))], ..QueueChange::new(group()) };
    let changed = node.broker.queues.change_queue(&context(), &change, false).await.unwrap();
    assert_eq!((changed.policy, changed.settings.entries()), (policy(), change.settings));
    assert_eq!(pull(&node.broker, HOUR).await.unwrap()[0].acquire_count, 2);
}

#[tokio::test(start_paused = true)]
async fn a_settlement_in_an_open_transaction_is_kept() {
    let (node, shard) = node_with(2).await;
    let created = shard.progress().applied.unwrap().index.next();
    let (id, producer, epoch) = (TransactionalId::new("t").unwrap(), ProducerId(7), ProducerEpoch(0));
    let staged = Staged {
        offset: Offset(0),
        since: FIRST,
        on_commit: End::Acknowledged,
        abort_delay_ms: 0,
        delivered_at: 0,
    };
    let now = node.broker.core.clock.wall();
    let stage = Stage { id, producer, epoch, group: group(), created, settlements: vec![staged], now };
    let outcomes =
        store(&shard, vec![configure(group()), settle(2, Vec::new()), Command::Stage(Box::new(stage))]).await;
    assert_eq!(outcomes[2], Outcome::Staged(vec![Ok(true)]));
    assert_eq!(take(&node.broker).await, [(1, 1)]);
    let commit = Entry::EndTransaction(Marker { producer, epoch, commit: true, now });
    shard.propose(commit, Bytes::new()).await.unwrap();
    assert_eq!(
        (read_queue(&shard, &group(), Queue::start), take(&node.broker).await),
        (Some(Offset(1)), vec![])
    );
}

/// The state of release 0.3.0, and that of 0.4.0 in a partition that has not adopted its level yet.
#[tokio::test(start_paused = true)]
async fn a_defined_group_keeps_its_leases_and_parks_its_waiting_jobs() {
    const DELAYED: usize = 5_000;
    let (node, shard) = node_with(3).await;
    let (broker, now) = (&node.broker, node.broker.core.clock.wall());
    send(broker, DELAYED, NewRecord { deliver_at: Some(now + HOUR_MS as i64), ..NewRecord::default() }).await;
    let definition = Box::new(Definition { policy: policy(), ..Definition::default() });
    let lease = Arc::new(Lease {
        term: shard.leadership().term,
        holder: 7,
        worker: "old".to_owned(),
        delivered_at: now,
        until: now + HOUR_MS as i64,
        duration_ms: HOUR_MS,
        is_unconfirmed: false,
        sequence: 0,
    });
    let results =
        vec![Settlement::Lease { records: vec![(Offset(0), FIRST)], lease }, end(1, failed(HOUR_MS))];
    assert!(shard.read(flotilla_machine::Shard::level) < FeatureLevel::OLDEST);
    store(
        &shard,
        vec![Command::Define { group: group(), definition, start: Offset(0), now }, settle(1_024, results)],
    )
    .await;

    let taken = pull(broker, HOUR).await.unwrap();
    assert_eq!(taken.iter().map(|job| (job.offset, job.acquire_count)).collect::<Vec<_>>(), [(Offset(2), 1)]);
    assert_eq!(shard.read(flotilla_machine::Shard::level), FeatureLevel::V0_5);
    let parked = || read_queue(&shard, &group(), |queue| queue.parking().totals().delayed);
    until("the parked jobs", async || parked() == Some(DELAYED as u64 + 1)).await;
    let late = store(&shard, vec![settle(0, vec![end(0, End::Acknowledged)])]).await;
    assert_eq!(late, [Outcome::Settled(vec![Ok(flotilla_machine::queue::Settled::Done)])]);
}

/// Release 0.4.0 still created the internal group of a dead-letter topic with the old command.
#[tokio::test(start_paused = true)]
async fn the_internal_group_of_a_dead_letter_topic_is_defined_without_releases() {
    let (node, shard) = node_with(3).await;
    let group = GroupId::new(LETTERS_GROUP).unwrap();
    let settlements = vec![Settlement::Finish { from: Offset(1), to: Offset(2) }];
    let handled = Command::Settle { group: group.clone(), settlements, reach: Offset(1_024), now: 0 };
    store(&shard, vec![configure(group.clone()), handled]).await;
    node.broker.queues.migrate_group(&shard, &group).await.unwrap();
    assert!(is_migrated(&shard, &group));
    assert_eq!(
        read_queue(&shard, &group, |queue| (queue.open(Offset(3)), queue.returned_count())),
        Some((2, 0))
    );
    assert!(node.broker.core.queue_record(&group).topics.is_empty());
}

/// An added partition of release 0.2.0 lacked the groups of its topic until a worker used it.
#[tokio::test(start_paused = true)]
async fn retention_waits_until_every_partition_has_the_groups_of_its_topic() {
    let node = Node::start(config()).await;
    let settings = TopicSettings { retention: Some(Retention::For(HOUR)), ..TopicSettings::default() };
    node.topic("orders", 2, settings).await;
    let broker = &node.broker;
    let job = NewRecord { partition: Some(flotilla_types::PartitionId(1)), ..NewRecord::default() };
    let first = send(broker, 1, job).await;
    let added = broker.core.shard(broker.routes().topics[&topic()].partitions[1].shard).unwrap();
    store(&first, vec![configure(group())]).await;
    start_migration(broker).await;
    node.skip(2 * HOUR);
    retain_once(&broker.queues).await;
    until("the migration", async || broker.core.has_queue_records()).await;
    retain_once(&broker.queues).await;
    assert_eq!((added.progress().log_start, take(broker).await), (Offset(0), vec![(0, 1)]));
}
