//! The retry rule of every request. A node that leads no shard sends each request into a scripted network, and the
//! number of attempts and the result are compared with a table. Requests and responses come from the golden file.

use super::super::events::PollEvents;
use super::{GOLDEN, assert_covers_all_requests};
use crate::admin::{self, CreateTopic, controller};
use crate::core::control;
use crate::forward::wire::encode_failure;
use crate::forward::{Component, LeaderRequest, Message, Request, RequestError, Wire};
use crate::recovery::{amend, apply, contents, survey};
use crate::testing::{Cluster, Script, context, create};
use crate::transactions::{self, InitProducer, lead};
use crate::{Config, ForwardError, archive, gateway, groups, membership, queue, schemas};
use bytes::Bytes;
use flotilla_types::Reason::{CoordinatorLoading, LeaderNotAvailable, NotCoordinator, NotFound, NotLeader};
use flotilla_types::error::Describe;
use flotilla_types::{Failure, NodeId, Offset, Reason, ShardId, Term};
use std::time::Duration;

const CALLER: NodeId = NodeId(2);
const TIMEOUT_MS: usize = 1000;

/// What happens to one attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Reply {
    Success,
    /// The leader returns `NOT_FOUND`.
    Refusal,
    Redirect,
    /// The node has lost its leadership, or cannot use it, and names no other leader.
    Unavailable,
    /// The request is not sent.
    Unreachable,
    /// The connection breaks after the request was sent.
    Lost,
    /// The leader never responds.
    Silence,
    /// The leader never responds, and another node takes over.
    Deposed,
}

/// The columns of the table: the replies to successive attempts. The last reply repeats.
const SCENARIOS: [&[Reply]; 10] = [
    &[Reply::Lost, Reply::Success],
    &[Reply::Lost, Reply::Refusal],
    &[Reply::Lost, Reply::Redirect],
    &[Reply::Lost],
    &[Reply::Redirect, Reply::Success],
    &[Reply::Redirect, Reply::Refusal],
    &[Reply::Unreachable],
    &[Reply::Silence],
    &[Reply::Deposed, Reply::Success],
    &[Reply::Unavailable, Reply::Success],
];

/// The number of attempts and, for a failure, its reason and whether its outcome is unknown.
type Expected = (usize, Option<(Reason, bool)>);

/// Stands for as many attempts as the backoff allows until the timeout.
const MANY: usize = usize::MAX;
const RETRIED: Expected = (2, None);
const UNKNOWN: Expected = unknown(1, Reason::RequestTimedOut);
const TIMED_OUT: Expected = unknown(MANY, Reason::RequestTimedOut);
const REFUSED: Expected = not_applied(2, NotFound);
const IN_DOUBT: Expected = unknown(2, NotFound);
const NO_LEADER: Expected = not_applied(MANY, LeaderNotAvailable);
const LOADING: Expected = not_applied(MANY, CoordinatorLoading);
const LOADING_AT_ONCE: Expected = not_applied(1, CoordinatorLoading);
const MOVED: Expected = not_applied(MANY, NotCoordinator);
const MOVED_AT_ONCE: Expected = not_applied(1, NotCoordinator);

const fn unknown(attempts: usize, reason: Reason) -> Expected {
    (attempts, Some((reason, true)))
}

const fn not_applied(attempts: usize, reason: Reason) -> Expected {
    (attempts, Some((reason, false)))
}

/// The backoff in milliseconds, the reason of a redirect, and the result of each scenario.
struct Rule(usize, Reason, [Expected; 10]);

const CONTROLLER_READ: Rule = Rule(
    50,
    NotLeader,
    [RETRIED, REFUSED, TIMED_OUT, TIMED_OUT, RETRIED, REFUSED, NO_LEADER, UNKNOWN, UNKNOWN, RETRIED],
);
const CONTROLLER_WRITE: Rule = Rule(
    50,
    NotLeader,
    [RETRIED, IN_DOUBT, TIMED_OUT, TIMED_OUT, RETRIED, REFUSED, NO_LEADER, UNKNOWN, UNKNOWN, RETRIED],
);
const DELETE_BY_ID: Rule = Rule(
    50,
    NotLeader,
    [RETRIED, RETRIED, TIMED_OUT, TIMED_OUT, RETRIED, REFUSED, NO_LEADER, UNKNOWN, UNKNOWN, RETRIED],
);
const DELETE_BY_NAME: Rule = Rule(
    50,
    NotLeader,
    [UNKNOWN, UNKNOWN, UNKNOWN, UNKNOWN, RETRIED, REFUSED, NO_LEADER, UNKNOWN, UNKNOWN, RETRIED],
);
const TRIM: Rule = Rule(
    50,
    NotLeader,
    [
        RETRIED,
        IN_DOUBT,
        unknown(MANY, NotLeader),
        TIMED_OUT,
        RETRIED,
        REFUSED,
        NO_LEADER,
        UNKNOWN,
        UNKNOWN,
        RETRIED,
    ],
);
const PARTITION_READ: Rule = {
    let mut results = TRIM.2;
    results[1] = REFUSED;
    Rule(50, NotLeader, results)
};
const COORDINATOR_ONCE: Rule = Rule(
    20,
    NotCoordinator,
    [UNKNOWN, UNKNOWN, UNKNOWN, UNKNOWN, RETRIED, REFUSED, LOADING, UNKNOWN, UNKNOWN, RETRIED],
);
const GROUP_IDEMPOTENT: Rule = Rule(
    20,
    NotCoordinator,
    [RETRIED, REFUSED, MOVED, LOADING, RETRIED, REFUSED, LOADING, LOADING_AT_ONCE, RETRIED, RETRIED],
);
const GROUP_POLL: Rule = {
    let (loading, moved) = (LOADING_AT_ONCE, MOVED_AT_ONCE);
    Rule(
        20,
        NotCoordinator,
        [loading, loading, loading, loading, moved, moved, loading, loading, moved, loading],
    )
};
const TRANSACTION_IDEMPOTENT: Rule = Rule(
    20,
    NotCoordinator,
    [RETRIED, REFUSED, TIMED_OUT, TIMED_OUT, RETRIED, REFUSED, LOADING, UNKNOWN, RETRIED, RETRIED],
);
const TRANSACTION_END: Rule = Rule(
    20,
    NotCoordinator,
    [RETRIED, IN_DOUBT, TIMED_OUT, TIMED_OUT, RETRIED, REFUSED, LOADING, UNKNOWN, RETRIED, RETRIED],
);
const QUEUE_IDEMPOTENT: Rule = Rule(20, NotLeader, CONTROLLER_READ.2);
const QUEUE: Rule = Rule(
    20,
    NotLeader,
    [UNKNOWN, UNKNOWN, UNKNOWN, UNKNOWN, RETRIED, REFUSED, NO_LEADER, UNKNOWN, UNKNOWN, RETRIED],
);

#[tokio::test(start_paused = true)]
async fn every_request_follows_its_retry_rule() {
    let mut table = Table::start().await;
    let broker = table.cluster.broker(CALLER).clone();

    let (admin, core, recovery) = (&*broker.admin, &*broker.core, &*broker.recovery);
    let (membership, schemas) = (&*broker.membership, &*broker.schemas);
    for (validate_only, rule) in [(true, &CONTROLLER_READ), (false, &CONTROLLER_WRITE)] {
        table.row(admin, controller::CreateTopicRequest { validate_only, ..sample() }, rule).await;
        table.row(admin, controller::UpdateTopicRequest { validate_only, ..sample() }, rule).await;
        let update = controller::UpdateTopicRequest { validate_only, ..sample() };
        table.row(admin, admin::edit::UpdateTopicIf { update, ..sample() }, rule).await;
        let create = controller::CreateTopicRequest { validate_only, ..sample() };
        table.row(admin, admin::assigned::CreateTopicOn { create, ..sample() }, rule).await;
        let update = controller::UpdateTopicRequest { validate_only, ..sample() };
        table.row(admin, admin::assigned::UpdateTopicOn { update, ..sample() }, rule).await;
        table.row(schemas, schemas::RegisterSchema { validate_only, ..sample() }, rule).await;
        table.row(membership, membership::ChangeNodes { validate_only, ..sample() }, rule).await;
        table.row(membership, membership::MovePartition { validate_only, ..sample() }, rule).await;
        table.row(membership, membership::UpdateBalancer { validate_only, ..sample() }, rule).await;
    }
    table.row(admin, sample::<controller::DeleteTopic>(), &DELETE_BY_ID).await;
    table.row(admin, controller::DeleteTopic { id: None, ..sample() }, &DELETE_BY_NAME).await;
    table.row(admin, sample::<controller::TrimPartition>(), &TRIM).await;
    table.row(admin, sample::<admin::defaults::SetTopicDefaults>(), &CONTROLLER_WRITE).await;
    table.row(core, control::version::GetVersion, &CONTROLLER_READ).await;
    table.row(core, sample::<queue::manager::registry::SetQueueGroup>(), &CONTROLLER_READ).await;
    table.row(admin, sample::<controller::AllocateProducerIds>(), &CONTROLLER_WRITE).await;
    table.row(membership, sample::<membership::reconcile::RegisterNode>(), &CONTROLLER_WRITE).await;
    table.row(membership, sample::<membership::kafka_address::SetKafkaAddress>(), &CONTROLLER_WRITE).await;
    table.row(membership, sample::<membership::leaders::PreferLeader>(), &CONTROLLER_WRITE).await;
    table.row(admin, sample::<admin::access::Change>(), &CONTROLLER_WRITE).await;
    table.row(schemas, sample::<schemas::UpdateSubject>(), &CONTROLLER_WRITE).await;
    table.row(schemas, sample::<schemas::DeleteVersions>(), &CONTROLLER_WRITE).await;
    table.row(membership, sample::<membership::FeatureUpdate>(), &CONTROLLER_WRITE).await;
    table.row(membership, sample::<membership::moves::MoveReplicas>(), &CONTROLLER_WRITE).await;
    table.row(membership, sample::<membership::moves::ReportMembership>(), &CONTROLLER_WRITE).await;
    table.row(membership, sample::<membership::RegisterStore>(), &CONTROLLER_WRITE).await;
    table.row(membership, sample::<membership::JoinNode>(), &CONTROLLER_WRITE).await;
    table.row(&*broker.repairer, sample::<crate::repair::rebuild::RebuildReplica>(), &CONTROLLER_WRITE).await;
    table.row(membership, sample::<membership::CancelMoves>(), &CONTROLLER_WRITE).await;
    table.one_node::<membership::copies::ReserveCopies>(membership).await;
    table.one_node::<membership::load::GetLoad>(membership).await;
    table.one_node::<membership::leaders::TransferLeadership>(membership).await;
    table.one_node::<control::reports::GetReport>(core).await;
    table.one_node::<control::summaries::GetSummary>(core).await;
    table.one_node::<control::in_sync::GetInSync>(core).await;
    table.one_node::<crate::fetch::leases::GrantReads>(&*broker.reader).await;
    table.one_node::<control::stops::AnnounceStop>(core).await;
    table.one_node::<membership::full_replicas::FindTrims>(membership).await;
    table.one_node::<control::version::AwaitVersion>(core).await;
    table.one_node::<admin::clocks::ReadClock>(admin).await;
    table.one_node::<admin::log_time::ResetLogTime>(admin).await;

    table.row(recovery, sample::<apply::DeclareLost>(), &CONTROLLER_WRITE).await;
    table.row(recovery, sample::<amend::AmendShard>(), &TRIM).await;
    table.one_node::<survey::SurveyReplicas>(recovery).await;
    table.one_node::<survey::ReadTopology>(recovery).await;
    table.one_node::<contents::ReadContents>(recovery).await;
    table.one_node::<contents::FindEvidence>(recovery).await;
    table.one_node::<apply::ForceController>(recovery).await;
    table.one_node::<apply::AwaitFence>(recovery).await;
    table.one_node::<apply::ForceReplica>(recovery).await;

    let groups = &*broker.groups;
    let poll = groups::Heartbeat { leave: None, subscription: None, owned: None, ..sample() };
    table
        .row(groups, groups::Heartbeat { max_wait: Duration::ZERO, ..poll.clone() }, &GROUP_IDEMPOTENT)
        .await;
    table.row(groups, poll, &GROUP_POLL).await;
    table.row(groups, sample::<groups::Heartbeat>(), &GROUP_IDEMPOTENT).await;
    table.row(groups, sample::<groups::FetchOffsets>(), &GROUP_IDEMPOTENT).await;
    table.row(groups, sample::<groups::list::ListShard>(), &GROUP_IDEMPOTENT).await;
    table.row(groups, sample::<groups::describe::GetGroup>(), &GROUP_IDEMPOTENT).await;
    table.row(groups, sample::<groups::explain::ExplainGroup>(), &GROUP_IDEMPOTENT).await;
    table.row(groups, sample::<groups::commit::EndTransaction>(), &GROUP_IDEMPOTENT).await;
    table.row(groups, groups::Seek { validate_only: true, ..sample() }, &GROUP_IDEMPOTENT).await;
    table.row(groups, groups::Seek { validate_only: false, ..sample() }, &COORDINATOR_ONCE).await;
    table.row(groups, sample::<groups::CommitOffsets>(), &COORDINATOR_ONCE).await;
    table.row(groups, sample::<groups::filter::SetFilter>(), &COORDINATOR_ONCE).await;
    table.row(groups, sample::<groups::UpdateGroup>(), &COORDINATOR_ONCE).await;
    table.row(groups, sample::<groups::delete::DeleteGroup>(), &COORDINATOR_ONCE).await;
    table.row(groups, sample::<groups::DeleteOffsets>(), &COORDINATOR_ONCE).await;
    table.one_node::<groups::heartbeat::Disconnected>(groups).await;
    table.one_node::<groups::ends::GetEnds>(groups).await;
    table.one_node::<groups::lag::GetAppendTimes>(groups).await;
    table.one_node::<groups::slowest::GetSlowest>(groups).await;
    table.one_node::<groups::blockers::GetBlockers>(groups).await;
    table.one_node::<groups::names::FindQueueGroup>(groups).await;

    let transactions = &*broker.transactions;
    table.row(transactions, sample::<InitProducer>(), &TRANSACTION_IDEMPOTENT).await;
    table
        .row(transactions, InitProducer { request: 0, claim: None, ..sample() }, &TRANSACTION_IDEMPOTENT)
        .await;
    table.row(transactions, InitProducer { request: 0, ..sample() }, &COORDINATOR_ONCE).await;
    table.row(transactions, sample::<lead::JoinTransaction>(), &TRANSACTION_IDEMPOTENT).await;
    table
        .row(
            transactions,
            sample::<transactions::settlements::RegisterSettlements>(),
            &TRANSACTION_IDEMPOTENT,
        )
        .await;
    table
        .row(transactions, sample::<transactions::settlements::ConfirmSettlements>(), &TRANSACTION_IDEMPOTENT)
        .await;
    table
        .row(transactions, sample::<transactions::kafka::VerifyParticipant>(), &TRANSACTION_IDEMPOTENT)
        .await;
    table.row(transactions, sample::<lead::GetTransaction>(), &TRANSACTION_IDEMPOTENT).await;
    table.row(transactions, sample::<transactions::list::ListShard>(), &TRANSACTION_IDEMPOTENT).await;
    table.row(transactions, sample::<lead::EndTransaction>(), &TRANSACTION_END).await;
    table.row(transactions, sample::<lead::AbortTransaction>(), &COORDINATOR_ONCE).await;
    table.one_node::<transactions::mark::WriteMarkers>(transactions).await;

    let queues = &*broker.queues;
    table.row(queues, sample::<queue::delivery::settle::Settle>(), &QUEUE).await;
    table.row(queues, sample::<queue::delivery::stage::StageSettlements>(), &QUEUE_IDEMPOTENT).await;
    table.row(queues, sample::<queue::manager::message_ids::FindMessageIds>(), &QUEUE_IDEMPOTENT).await;
    table.row(queues, sample::<queue::manager::sync::SyncGroup>(), &QUEUE_IDEMPOTENT).await;
    table.row(queues, sample::<queue::ReleaseUnsent>(), &QUEUE_IDEMPOTENT).await;
    table.row(queues, sample::<queue::admin::jobs::FindJobs>(), &QUEUE_IDEMPOTENT).await;
    table.row(queues, sample::<queue::delivery::cancelled::FindCancelled>(), &QUEUE).await;
    table.one_node::<queue::delivery::fairness::GetTenants>(queues).await;
    table.one_node::<queue::delivery::isolation::GetLoad>(queues).await;
    table.one_node::<queue::share::departure::EndLeases>(queues).await;
    table.one_node::<queue::admin::list::GetUsed>(queues).await;
    table.one_node::<queue::admin::list::GetWorkers>(queues).await;
    table.one_node::<queue::delivery::priorities::GetPriorities>(queues).await;
    table.row(queues, sample::<queue::manager::policy::GetPolicy>(), &QUEUE).await;
    table.row(queues, sample::<queue::manager::append_once::AppendOnce>(), &QUEUE).await;
    table.row(queues, sample::<queue::manager::read::ReadRecords>(), &QUEUE).await;
    table.row(queues, sample::<queue::dead_letters::list::GetLetters>(), &QUEUE).await;
    table.row(queues, sample::<queue::dead_letters::settle::Finish>(), &QUEUE).await;
    table.row(queues, sample::<queue::dead_letters::settle::Reopen>(), &QUEUE).await;
    table.row(queues, sample::<queue::admin::seek::SeekPartition>(), &QUEUE).await;
    table.row(queues, sample::<queue::admin::jobs::ChangeJobs>(), &QUEUE).await;
    table.row(core, sample::<queue::share::configs::SetGroupConfigs>(), &CONTROLLER_WRITE).await;
    table.row(&*broker.scheduler, sample::<crate::schedules::PutSchedule>(), &CONTROLLER_WRITE).await;
    table.row(&*broker.scheduler, sample::<crate::schedules::ChangeSchedule>(), &CONTROLLER_WRITE).await;
    table.one_node::<queue::delivery::throttle::AcquirePermits>(queues).await;
    table.one_node::<queue::delivery::pull::Take>(queues).await;
    table.one_node::<queue::delivery::pull::wait::Wait>(queues).await;
    table.one_node::<queue::admin::stats::GetStats>(queues).await;
    table.one_node::<crate::effects::survey::Survey>(queues).await;
    table.one_node::<queue::admin::jobs::WatchJobs>(queues).await;
    table.one_node::<queue::manager::recent_pulls::RememberPulls>(queues).await;
    table.one_node::<queue::admin::list::partitions::ListQueues>(queues).await;
    table.one_node::<crate::effects::growth::DedupWindow>(queues).await;

    table.one_node::<PollEvents>(&*broker).await;
    table.one_node::<gateway::produce::ForwardProduce>(&*broker.gateway).await;
    table.one_node::<gateway::fetch::ForwardFetch>(&*broker.gateway).await;
    table.one_node::<gateway::fetch::PackedFetch>(&*broker.gateway).await;
    table.one_node::<gateway::fetch::ForwardOffsets>(&*broker.gateway).await;
    table.one_node::<gateway::receive::OpenStream>(&*broker.gateway).await;
    table.one_node::<gateway::receive::PollStream>(&*broker.gateway).await;
    table.one_node::<gateway::receive::InterruptStream>(&*broker.gateway).await;
    table.one_node::<gateway::receive::CloseStream>(&*broker.gateway).await;
    table.one_node::<crate::browse::Browse>(&broker.browser).await;
    table.one_node::<crate::monitor::rates::GetTraffic>(&broker.monitor).await;
    table.one_node::<crate::monitor::readers::GetReaderReport>(&broker.monitor).await;
    table.one_node::<crate::monitor::transactions::GetTransactionReport>(&broker.monitor).await;
    table.one_node::<crate::monitor::lag::GetLagReport>(&broker.monitor).await;
    table.one_node::<crate::monitor::queues::GetQueueReport>(&broker.monitor).await;
    table.one_node::<crate::monitor::letters::CountLetters>(&broker.monitor).await;
    table.one_node::<crate::monitor::overview::GetQueueOverviews>(&broker.monitor).await;
    table.one_node::<crate::monitor::results::GetQueueResults>(&broker.monitor).await;
    table.one_node::<crate::monitor::traces::FindAppend>(&broker.monitor).await;
    table.one_node::<crate::monitor::traces::GetSpans>(&broker.monitor).await;
    table.one_node::<crate::monitor::traces::ListTraces>(&broker.monitor).await;

    table.one_node::<crate::repair::entry::FetchEntry>(&*broker.repairer).await;
    table.one_node::<crate::repair::rebuild::GetIntegrity>(&*broker.repairer).await;
    table.one_node::<crate::repair::request::ScrubNode>(&*broker.repairer).await;

    let mut compact = sample::<crate::compaction::request::CompactPartition>();
    compact.target.topic_id = broker.routes().topics[&compact.target.topic].id;
    table.row(&*broker.compactor, compact, &CONTROLLER_READ).await;
    table.one_node::<crate::compaction::chunks::transfer::ReadChunk>(&*broker.chunks).await;
    table.one_node::<crate::compaction::chunks::stage::PullChunks>(&*broker.chunks).await;
    table.one_node::<crate::compaction::chunks::stage::DiscardChunks>(&*broker.chunks).await;
    table.one_node::<crate::compaction::chunks::survey::GetMissingChunks>(&*broker.chunks).await;
    table.one_node::<crate::recovery::lost_chunks::ListChunks>(recovery).await;
    table.one_node::<crate::recovery::lost_chunks::CheckChunks>(recovery).await;
    table.one_node::<crate::recovery::lost_chunks::CollectChunk>(recovery).await;

    let archiver = &*broker.archiver;
    table.row(archiver, archive::flush::RequestPoint, &CONTROLLER_READ).await;
    table.row(archiver, archive::adoption::AdoptArchive, &CONTROLLER_WRITE).await;
    table.row(archiver, sample::<archive::restore::finish::StartHistory>(), &PARTITION_READ).await;
    table.row(archiver, sample::<archive::retirement::RetireCluster>(), &CONTROLLER_WRITE).await;
    table.row(archiver, sample::<archive::retirement::ResumeCluster>(), &CONTROLLER_WRITE).await;
    table.row(archiver, sample::<archive::adoption::FindAbsentChunk>(), &PARTITION_READ).await;
    table.row(archiver, sample::<archive::findings::RecordFindings>(), &CONTROLLER_READ).await;
    table.row(archiver, sample::<archive::retention::ReleasePoint>(), &CONTROLLER_READ).await;
    table.one_node::<archive::identity::FindObjects>(archiver).await;
    table.one_node::<archive::retirement::AwaitFrozen>(archiver).await;
    table.row(archiver, sample::<archive::restore::topic::CreateRestoredTopic>(), &CONTROLLER_WRITE).await;
    table.row(archiver, sample::<archive::restore::finish::FinishRestore>(), &CONTROLLER_WRITE).await;
    table.row(archiver, sample::<archive::restore::topic::RestoreOffsets>(), &TRIM).await;
    table.row(archiver, sample::<archive::sweep::CompareChunks>(), &PARTITION_READ).await;
    table.one_node::<archive::cut::HoldApplies>(archiver).await;
    table.one_node::<archive::cut::ReleaseApplies>(archiver).await;
    table.one_node::<archive::upload::UploadShards>(archiver).await;
    table.one_node::<gateway::redrive::GetRedrives>(&*broker.gateway).await;

    assert!(table.wrong.is_empty(), "{:#?}", table.wrong);
    assert_covers_all_requests(&table.covered);
}

#[tokio::test(start_paused = true)]
async fn an_error_names_the_peer_that_failed() {
    use admin::Error::{ControllerAway, Replaying};
    use admin::log_time::ResetLogTime;
    use control::version::GetVersion;
    use controller::TrimPartition;
    use membership::leaders::TransferLeadership;
    use transactions::mark::WriteMarkers;

    let table = Table::start().await;
    let (broker, node) = (table.cluster.broker(CALLER).clone(), table.leader);
    let (admin, transactions) = (&*broker.admin, &*broker.transactions);
    let down = || Err(ForwardError::Unreachable { node, why: "scripted".to_owned() });
    let unreachable = "node 1 cannot be reached: scripted";
    let trim = || admin.call(sample::<TrimPartition>());
    let transfer = broker.membership.send(node, sample::<TransferLeadership>());
    let reset = admin.send(node, sample::<ResetLogTime>());
    let markers = transactions.send(node, sample::<WriteMarkers>());
    for (_, failure) in [
        table.failure(TrimPartition::WIRE, down(), trim()).await,
        table.failure(TransferLeadership::WIRE, down(), transfer).await,
        table.failure(ResetLogTime::WIRE, down(), reset).await,
        table.failure(WriteMarkers::WIRE, down(), markers).await,
    ] {
        assert_eq!((failure.reason, failure.message.as_str()), (LeaderNotAvailable, unreachable));
    }
    let (_, failure) = table.failure(GetVersion::WIRE, down(), broker.core.call(GetVersion)).await;
    assert_eq!(failure, ControllerAway(unreachable.to_owned()).describe());

    // An error from another node is the same as on the own node.
    for error in [ControllerAway("x".to_owned()), admin::Error::outcome_unknown("x")] {
        let reply = Ok(encode_failure(&error.describe()));
        assert_eq!(
            table.failure(GetVersion::WIRE, reply, broker.core.call(GetVersion)).await.1,
            error.describe()
        );
    }
    let reply = Ok(encode_failure(&Replaying.describe()));
    assert_eq!(table.failure(TrimPartition::WIRE, reply, trim()).await, (1, Replaying.describe()));

    let partition = ShardId::FIRST_PARTITION;
    table.cluster.until("a replica on the caller", |_| admin.shard(partition).is_some()).await;
    let command = flotilla_machine::Command::Trim { log_start: Offset(0), now: 0 };
    let failure = admin.outcome(&admin.shard(partition).unwrap(), command).await.unwrap_err().describe();
    assert_eq!((failure.reason, failure.message.as_str()), (NotLeader, "shard 1024 is led by another node"));
}

struct Table {
    cluster: Cluster,
    /// The leader of all shards.
    leader: NodeId,
    covered: Vec<Wire>,
    wrong: Vec<String>,
}

impl Table {
    async fn start() -> Self {
        let configure = |config: &mut Config| {
            config.forward_timeout = Duration::from_millis(TIMEOUT_MS as u64);
            config.balance_delay = Duration::from_secs(24 * 3600);
            config.groups.coordinators = 2;
        };
        let cluster = Cluster::start(3, configure).await;
        let topic = CreateTopic { replication_factor: 3, ..create("orders") };
        cluster.broker(CALLER).create_topic(&context(), topic).await.unwrap();
        move_leaders(&cluster, NodeId(1)).await;
        Self { cluster, leader: NodeId(1), covered: Vec::new(), wrong: Vec::new() }
    }

    /// Runs every scenario for a request to a leader.
    async fn row<R: LeaderRequest>(&mut self, component: &R::Component, request: R, rule: &Rule) {
        let &Rule(backoff_ms, redirect, results) = rule;
        for (replies, expected) in SCENARIOS.into_iter().zip(results) {
            self.script::<R>(replies, redirect);
            if replies[0] == Reply::Deposed {
                self.leader = if self.leader == NodeId(1) { NodeId(3) } else { NodeId(1) };
            }
            let (result, ()) = tokio::join!(component.call(request.clone()), async {
                // Yields to the first attempt.
                tokio::time::sleep(Duration::from_millis(1)).await;
                move_leaders(&self.cluster, self.leader).await;
            });
            let (attempts, failure) = self.observed(result);
            let is_many = (TIMEOUT_MS / (backoff_ms + 1)..=TIMEOUT_MS / backoff_ms + 1).contains(&attempts);
            let observed = (if is_many { MANY } else { attempts }, failure);
            if observed != expected {
                self.wrong.push(format!("{} {replies:?}: {observed:?}, expected {expected:?}", R::WIRE.name));
            }
        }
    }

    /// A request to a given node is never retried.
    async fn one_node<R: Request>(&mut self, component: &R::Component) {
        self.script::<R>(&[Reply::Lost, Reply::Success], NotLeader);
        let result = component.send(self.leader, sample::<R>()).await;
        assert_eq!(self.observed(result), UNKNOWN, "{}", R::WIRE.name);
    }

    fn script<R: Request>(&mut self, replies: &[Reply], redirect: Reason) {
        let node = self.leader;
        let unavailable = if redirect == NotLeader { LeaderNotAvailable } else { CoordinatorLoading };
        let reply = |reply: &Reply| match reply {
            Reply::Success => Some(Ok(golden(R::WIRE, "response"))),
            Reply::Refusal => Some(Ok(encode_failure(&Failure::new(NotFound, "refused")))),
            Reply::Redirect => Some(Ok(encode_failure(&Failure::new(redirect, "redirected")))),
            Reply::Unavailable => Some(Ok(encode_failure(&Failure::new(unavailable, "leadership moved")))),
            Reply::Unreachable => Some(Err(ForwardError::Unreachable { node, why: "scripted".to_owned() })),
            Reply::Lost => Some(Err(ForwardError::NoAnswer { node, why: "scripted".to_owned() })),
            Reply::Silence | Reply::Deposed => None,
        };
        let (name, replies) = (R::WIRE.name.to_string(), replies.iter().map(reply).collect());
        self.cluster.replace_script(Some(Script { from: CALLER, name, replies, attempts: 0 }));
        self.covered.push(R::WIRE);
    }

    /// The number of attempts and the failure of a call whose attempts all get `reply`.
    async fn failure<T, E: Describe>(
        &self,
        wire: Wire,
        reply: Result<Bytes, ForwardError>,
        call: impl Future<Output = Result<T, E>>,
    ) -> (usize, Failure) {
        let (name, replies) = (wire.name.to_string(), vec![Some(reply)]);
        self.cluster.replace_script(Some(Script { from: CALLER, name, replies, attempts: 0 }));
        let Err(error) = call.await else { panic!("{} succeeded", wire.name) };
        (self.cluster.replace_script(None).unwrap().attempts, error.describe())
    }

    /// Ends the script.
    fn observed<T>(&self, result: Result<T, impl Describe>) -> Expected {
        let failure = result.err().map(|error| error.describe());
        let attempts = self.cluster.replace_script(None).unwrap().attempts;
        (attempts, failure.map(|failure| (failure.reason, failure.outcome_unknown)))
    }
}

/// Transfers all shards to one node, and waits until the caller's routing table shows it.
async fn move_leaders(cluster: &Cluster, to: NodeId) {
    let has_moved = |leader: Option<(NodeId, Term)>| leader.is_some_and(|(node, _)| node == to);
    for _ in 0..1000 {
        let routes = cluster.broker(CALLER).routes();
        if has_moved(routes.controller) && routes.placed().all(|placed| has_moved(placed.leader)) {
            return;
        }
        for shard in cluster.brokers().flat_map(|broker| broker.core.serving().unwrap().host.shards()) {
            if shard.leadership().is_leader {
                let _ = shard.transfer_leadership(to).await;
            }
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    panic!("node {to} does not lead all shards");
}

/// The first request or response with this name in the golden file.
fn golden(wire: Wire, kind: &str) -> Bytes {
    let (text, name) = (std::fs::read_to_string(GOLDEN).unwrap(), wire.name.to_string());
    let is_wanted = |label: &str| {
        label.strip_prefix(&name).is_some_and(|rest| rest.starts_with([' ', '.']) && rest.ends_with(kind))
    };
    let line = text.lines().filter_map(|line| line.split_once('\t')).find(|(label, _)| is_wanted(label));
    let Some((_, json)) = line else { panic!("{GOLDEN} has no {kind} for {name}") };
    format!("\x01{json}").into()
}

fn sample<R: Request>() -> R {
    Message::parse(&golden(R::WIRE, "request")).unwrap().decode().unwrap()
}
