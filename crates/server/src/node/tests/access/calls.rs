//! Every call of the contract, what it needs, and what it answers then. Most name something that does not exist, so
//! that a refusal is told apart from that. A call with several forms has a row for each that needs something else.

use super::*;
use flotilla_proto::FILE_DESCRIPTOR_SET;
use prost_types::{FieldMask, FileDescriptorSet};

/// Operations on a resource.
type Need = (&'static str, &'static str);

const ADMIN: &[Need] = &[("admin", "cluster")];

pub(super) struct Row {
    /// Service and method.
    pub call: &'static str,
    pub request: Vec<u8>,
    /// What the caller must be allowed. Empty = to have a token is enough.
    pub needs: &'static [Need],
    /// What the call answers then.
    pub answer: Code,
}

/// The calls as the contract describes them, in order.
pub(super) fn of_the_contract() -> Vec<String> {
    let files = FileDescriptorSet::decode(FILE_DESCRIPTOR_SET).unwrap().file;
    let services = files.iter().flat_map(|file| &file.service);
    let calls = services.flat_map(|service| {
        service.method.iter().map(move |method| format!("{}/{}", service.name(), method.name()))
    });
    let mut calls: Vec<String> = calls.collect();
    calls.sort();
    calls
}

fn row(call: &'static str, request: impl Message, needs: &'static [Need], answer: Code) -> Row {
    Row { call, request: request.encode_to_vec(), needs, answer }
}

pub(super) fn table() -> Vec<Row> {
    let mut table: Vec<Row> =
        [admin(), changes(), cluster(), groups(), log(), messaging(), queue(), schemas(), transactions()]
            .into_iter()
            .flatten()
            .collect();
    table.sort_by_key(|row| row.call);
    table
}

/// The topic that there is.
fn t() -> String {
    "t".to_owned()
}

/// The name of a topic, a group or a transactional id that does not exist.
fn no() -> String {
    "no".to_owned()
}

pub(super) fn mask(path: &str) -> Option<FieldMask> {
    Some(FieldMask { paths: vec![path.to_owned()] })
}

fn admin() -> Vec<Row> {
    let named =
        |topic: &str| Some(v1::Topic { topic: topic.to_owned(), partition_count: 1, ..Default::default() });
    let acl = v1::Acl {
        principal: "other".to_owned(),
        resource_type: v1::acl::ResourceType::Topic.into(),
        resource: "x".to_owned(),
        operations: vec!["read".to_owned()],
        ..Default::default()
    };
    let check = v1::CheckAccessRequest {
        principal: "other".to_owned(),
        resource_type: acl.resource_type,
        resource: "x".to_owned(),
        operation: "read".to_owned(),
    };
    let entry =
        v1::QuotaEntry { principal: "other".to_owned(), requests_per_second: Some(1), ..Default::default() };
    let quota = v1::Quota { principal: "other".to_owned(), requests_per_second: 1, ..Default::default() };
    let password = v1::SetPasswordRequest {
        principal: "other".to_owned(),
        password: "secret".to_owned(),
        ..Default::default()
    };
    let trim = v1::trim_topic_request::Trim { topic: t(), ..Default::default() };
    let token_id = "0123456789abcdef".to_owned();
    vec![
        row(
            "Admin/ChangeAcls",
            v1::ChangeAclsRequest { remove: Vec::new(), add: vec![acl.clone()] },
            ADMIN,
            Code::Ok,
        ),
        row("Admin/CheckAccess", check, ADMIN, Code::Ok),
        row(
            "Admin/CompactTopic",
            v1::CompactTopicRequest { topic: no(), page_token: String::new() },
            &[("alter", "topic:no")],
            Code::NotFound,
        ),
        row("Admin/CreateAcl", v1::CreateAclRequest { acl: Some(acl) }, ADMIN, Code::Ok),
        row(
            "Admin/CreateToken",
            v1::CreateTokenRequest { principal: "other".to_owned(), lifetime: None },
            ADMIN,
            Code::Ok,
        ),
        row(
            "Admin/CreateTopic",
            v1::CreateTopicRequest { topic: named("made"), validate_only: false },
            &[("create", "topic:made")],
            Code::Ok,
        ),
        row(
            "Admin/DeleteAcl",
            v1::DeleteAclRequest { acl_id: "topic:x/other".to_owned(), operations: Vec::new() },
            ADMIN,
            Code::Ok,
        ),
        row(
            "Admin/DeletePassword",
            v1::DeletePasswordRequest { principal: no(), ..Default::default() },
            ADMIN,
            Code::NotFound,
        ),
        row(
            "Admin/DeleteTopic",
            v1::DeleteTopicRequest { topic: no() },
            &[("delete", "topic:no")],
            Code::NotFound,
        ),
        row(
            "Admin/CheckTopicUsage",
            v1::CheckTopicUsageRequest { topic: t(), ..Default::default() },
            &[("describe", "topic:t")],
            Code::Ok,
        ),
        row("Admin/GetTopic", v1::GetTopicRequest { topic: t() }, &[("describe", "topic:t")], Code::Ok),
        row("Admin/ListAcls", v1::ListAclsRequest::default(), ADMIN, Code::Ok),
        row("Admin/ListPasswords", v1::ListPasswordsRequest::default(), ADMIN, Code::Ok),
        row("Admin/ListQuotas", v1::ListQuotasRequest::default(), ADMIN, Code::Ok),
        row("Admin/ListTokens", v1::ListTokensRequest::default(), ADMIN, Code::Ok),
        row("Admin/ListTopics", v1::ListTopicsRequest::default(), &[], Code::Ok),
        row(
            "Admin/RevokeToken",
            v1::RevokeTokenRequest { token_id: token_id.clone() },
            ADMIN,
            Code::NotFound,
        ),
        row(
            "Admin/RotateToken",
            v1::RotateTokenRequest { token_id, ..Default::default() },
            ADMIN,
            Code::NotFound,
        ),
        row("Admin/SetPassword", password, ADMIN, Code::Ok),
        row("Admin/SetQuota", v1::SetQuotaRequest { quota: Some(quota) }, ADMIN, Code::Ok),
        row("Admin/SetQuotaEntry", v1::SetQuotaEntryRequest { entry: Some(entry) }, ADMIN, Code::Ok),
        row(
            "Admin/TrimTopic",
            v1::TrimTopicRequest { trims: vec![trim] },
            &[("delete", "topic:t")],
            Code::Ok,
        ),
        row(
            "Admin/UpdateTopic",
            v1::UpdateTopicRequest { topic: named("no"), update_mask: mask("labels"), validate_only: false },
            &[("alter", "topic:no")],
            Code::NotFound,
        ),
    ]
}

fn changes() -> Vec<Row> {
    let delete =
        v1::change_request::Change::DeleteGroup(v1::DeleteGroupRequest { group_id: no(), force: false });
    let request = v1::ChangeRequest { change: Some(delete), confirm: None };
    vec![row("Changes/Change", request, &[("delete", "group:no")], Code::NotFound)]
}

fn cluster() -> Vec<Row> {
    let trace = v1::get_trace_request::Of::TraceId("4bf92f3577b34da6a3ce929d0e0e4736".to_owned());
    let metadata = || v1::GetMetadataRequest { topics: vec![t()], selection: None };
    let transfer = v1::TransferLeadershipRequest { topic: no(), ..Default::default() };
    let action = v1::update_features_request::Action::Finalize.into();
    let finalize = v1::UpdateFeaturesRequest { action, without_node_ids: vec![9] };
    let node = Some(v1::Node { node_id: 9, ..Default::default() });
    let drain = v1::DrainNodeRequest { node_id: 9, ..Default::default() };
    let remove = v1::RemoveNodeRequest { node_id: 9, ..Default::default() };
    let stay =
        v1::MoveReplicasRequest { topic: t(), node_ids: vec![1], validate_only: true, ..Default::default() };
    let cancel = v1::CancelMovesRequest { all: true, ..Default::default() };
    let preview = v1::UpdateBalancerRequest { validate_only: true, ..Default::default() };
    let watch_node = v1::WatchMovesRequest { node_ids: vec![1], ..Default::default() };
    let watch_topic = v1::WatchMovesRequest { topic: t(), ..Default::default() };
    vec![
        row(
            "Cluster/AddNode",
            v1::AddNodeRequest { node, validate_only: true },
            &[("alter", "cluster")],
            Code::Ok,
        ),
        row(
            "Cluster/ApplyRecovery",
            v1::ApplyRecoveryRequest { plan_id: "0".repeat(16), accept_data_loss: true },
            &[("alter", "cluster")],
            Code::InvalidArgument,
        ),
        row("Cluster/CancelMoves", cancel, &[("alter", "cluster")], Code::Ok),
        row(
            "Cluster/CheckStop",
            v1::CheckStopRequest { node_ids: vec![1] },
            &[("describe", "cluster")],
            Code::Ok,
        ),
        row("Cluster/DrainNode", drain, &[("alter", "cluster")], Code::NotFound),
        row("Cluster/RetireCluster", v1::RetireClusterRequest::default(), ADMIN, Code::InvalidArgument),
        row("Cluster/ResumeCluster", v1::ResumeClusterRequest::default(), ADMIN, Code::Ok),
        row("Cluster/AdoptArchive", v1::AdoptArchiveRequest {}, ADMIN, Code::InvalidArgument),
        row(
            "Cluster/ReleaseRestorePoint",
            v1::ReleaseRestorePointRequest { point: 1 },
            ADMIN,
            Code::NotFound,
        ),
        row("Cluster/FinishRestore", v1::FinishRestoreRequest::default(), ADMIN, Code::InvalidArgument),
        row(
            "Cluster/FlushArchive",
            v1::FlushArchiveRequest {},
            &[("alter", "cluster")],
            Code::InvalidArgument,
        ),
        row("Cluster/GetArchiveStatus", v1::GetArchiveStatusRequest {}, &[("describe", "cluster")], Code::Ok),
        row("Cluster/GetFeatures", v1::GetFeaturesRequest {}, &[("describe", "cluster")], Code::Ok),
        row("Cluster/GetHealth", v1::GetHealthRequest {}, &[("describe", "cluster")], Code::Ok),
        row("Cluster/GetMetadata", metadata(), &[("describe", "topic:t")], Code::Ok),
        row(
            "Cluster/GetTrace",
            v1::GetTraceRequest { of: Some(trace) },
            &[("describe", "cluster")],
            Code::Ok,
        ),
        row("Cluster/HealNode", v1::HealNodeRequest { node_id: 9 }, &[("alter", "cluster")], Code::NotFound),
        row("Cluster/ListMoves", v1::ListMovesRequest {}, &[("describe", "cluster")], Code::Ok),
        row("Cluster/ListNodes", v1::ListNodesRequest {}, &[("describe", "cluster")], Code::Ok),
        row("Cluster/ListPartitions", v1::ListPartitionsRequest::default(), &[], Code::Ok),
        row(
            "Cluster/ListRestorePoints",
            v1::ListRestorePointsRequest::default(),
            ADMIN,
            Code::InvalidArgument,
        ),
        row("Cluster/MoveReplicas", stay, &[("alter", "cluster")], Code::Ok),
        row("Cluster/PlanRecovery", v1::PlanRecoveryRequest::default(), &[("alter", "cluster")], Code::Ok),
        row("Cluster/RemoveNode", remove, &[("alter", "cluster")], Code::NotFound),
        row("Cluster/ResetLogTime", v1::ResetLogTimeRequest::default(), &[("alter", "cluster")], Code::Ok),
        row(
            "Cluster/RestoreTopic",
            v1::RestoreTopicRequest { topic: no(), ..Default::default() },
            ADMIN,
            Code::InvalidArgument,
        ),
        row("Cluster/Scrub", v1::ScrubRequest::default(), &[("alter", "cluster")], Code::Ok),
        row("Cluster/TransferLeadership", transfer, &[("alter", "cluster")], Code::NotFound),
        row("Cluster/UpdateBalancer", preview, &[("alter", "cluster")], Code::Ok),
        row("Cluster/UpdateFeatures", finalize, &[("alter", "cluster")], Code::NotFound),
        row("Cluster/VerifyArchive", v1::VerifyArchiveRequest::default(), ADMIN, Code::InvalidArgument),
        row("Cluster/WatchEvents", v1::WatchEventsRequest::default(), &[("describe", "cluster")], Code::Ok),
        row("Cluster/WatchMetadata", metadata(), &[("describe", "topic:t")], Code::Ok),
        row("Cluster/WatchMoves", watch_node, &[("describe", "cluster")], Code::NotFound),
        row("Cluster/WatchMoves", watch_topic, &[("describe", "topic:t")], Code::Ok),
    ]
}

/// An offset of nobody's group, by a member that nobody knows.
fn commit() -> v1::CommitOffsetsRequest {
    let offset = v1::OffsetCommit { topic: t(), ..Default::default() };
    v1::CommitOffsetsRequest {
        group_id: no(),
        member_id: "m".to_owned(),
        member_epoch: 1,
        offsets: vec![offset],
        ..Default::default()
    }
}

fn groups() -> Vec<Row> {
    let subscription = v1::heartbeat_request::Subscription { topics: vec![t()], ..Default::default() };
    let join = v1::HeartbeatRequest {
        group_id: "g".to_owned(),
        member_id: "m".to_owned(),
        subscription: Some(subscription),
        ..Default::default()
    };
    let seek = v1::SeekGroupRequest {
        group_id: no(),
        to: Some(v1::seek_group_request::To::Latest(true)),
        ..Default::default()
    };
    let group = Some(v1::Group { group_id: no(), ..Default::default() });
    let policy = v1::QueuePolicy { dead_letter_topic: "letters".to_owned(), ..Default::default() };
    let queue = v1::Group {
        group_id: "q".to_owned(),
        topics: vec![t()],
        queue_policy: Some(policy),
        ..Default::default()
    };
    vec![
        row("Groups/CommitOffsets", commit(), &[("read", "group:no"), ("read", "topic:t")], Code::Aborted),
        row(
            "Groups/DeleteGroup",
            v1::DeleteGroupRequest { group_id: no(), force: false },
            &[("delete", "group:no")],
            Code::NotFound,
        ),
        row(
            "Groups/DeleteOffsets",
            v1::DeleteOffsetsRequest { group_id: no(), topic: t(), partitions: Vec::new() },
            &[("delete", "group:no"), ("describe", "topic:t")],
            Code::NotFound,
        ),
        row(
            "Groups/ExplainGroup",
            v1::ExplainGroupRequest { group_id: no() },
            &[("describe", "group:no")],
            Code::NotFound,
        ),
        row(
            "Groups/FetchOffsets",
            v1::FetchOffsetsRequest { group_id: no(), ..Default::default() },
            &[("describe", "group:no")],
            Code::NotFound,
        ),
        row(
            "Groups/GetGroup",
            v1::GetGroupRequest { group_id: no() },
            &[("describe", "group:no")],
            Code::NotFound,
        ),
        row("Groups/Heartbeat", join, &[("read", "group:g"), ("read", "topic:t")], Code::Ok),
        row("Groups/ListGroups", v1::ListGroupsRequest::default(), &[], Code::Ok),
        row("Groups/SeekGroup", seek, &[("alter", "group:no")], Code::NotFound),
        row(
            "Groups/UpdateGroup",
            v1::UpdateGroupRequest { group: group.clone(), update_mask: mask("filter") },
            &[("alter", "group:no")],
            Code::NotFound,
        ),
        row(
            "Groups/UpdateGroup",
            v1::UpdateGroupRequest { group, update_mask: mask("paused_until") },
            &[("alter", "group:no")],
            Code::NotFound,
        ),
        row(
            "Groups/UpdateGroup",
            v1::UpdateGroupRequest { group: Some(queue), update_mask: mask("queue_policy") },
            &[("alter", "group:q"), ("read", "topic:t"), ("write", "topic:letters")],
            Code::Ok,
        ),
    ]
}

fn log() -> Vec<Row> {
    let fetch = v1::FetchPartition { topic: t(), ..Default::default() };
    let earliest = v1::list_offsets_request::query::Position::Earliest(true);
    let query = v1::list_offsets_request::Query { topic: t(), partition: 0, position: Some(earliest) };
    let open = v1::consume_request::Open { partitions: vec![fetch.clone()], ..Default::default() };
    let open = v1::ConsumeRequest { request: Some(v1::consume_request::Request::Open(open)) };
    vec![
        row("Log/Consume", open, &[("read", "topic:t")], Code::Ok),
        row(
            "Log/Fetch",
            v1::FetchRequest { partitions: vec![fetch], ..Default::default() },
            &[("read", "topic:t")],
            Code::Ok,
        ),
        row(
            "Log/ListOffsets",
            v1::ListOffsetsRequest { queries: vec![query], ..Default::default() },
            &[("describe", "topic:t")],
            Code::Ok,
        ),
        row("Log/Produce", request(1, "t", 0, &["a"]), &[("write", "topic:t")], Code::Ok),
    ]
}

fn messaging() -> Vec<Row> {
    let send = v1::SendRequest { topic: no(), records: vec![v1::NewRecord::default()], ..Default::default() };
    let read = v1::ReadRequest { topic: no(), ..Default::default() };
    let open = v1::Subscription { group_id: no(), topics: vec![no()], ..Default::default() };
    let subscribe = v1::SubscribeRequest { open: Some(open), ack_ids: Vec::new() };
    vec![
        row("Messaging/Read", read, &[("read", "topic:no")], Code::NotFound),
        row("Messaging/Send", send, &[("write", "topic:no")], Code::NotFound),
        row("Messaging/Subscribe", subscribe, &[("read", "topic:no"), ("read", "group:no")], Code::NotFound),
    ]
}

fn queue() -> Vec<Row> {
    const JOBS: &[Need] = &[("describe", "group:no"), ("read", "topic:no")];
    const LETTERS: &[Need] = &[("read", "group:no"), ("read", "topic:no")];
    let open = v1::receive_request::Open {
        group_id: no(),
        partitions: vec![v1::TopicPartition { topic: t(), partition: 7 }],
        ..Default::default()
    };
    let open = v1::receive_request::Request::Open(open);
    let settlement = v1::settle_request::Settlement {
        delivery_id: Bytes::from_static(b"none"),
        outcome: v1::settle_request::Outcome::Ack.into(),
        ..Default::default()
    };
    let schedule = v1::Schedule { name: no(), topic: no(), cron: "@daily".to_owned(), ..Default::default() };
    let selector = Some(v1::JobSelector { message_id: no(), ..Default::default() });
    vec![
        row(
            "Queue/GetJob",
            v1::GetJobRequest { group_id: no(), topic: no(), ..Default::default() },
            JOBS,
            Code::NotFound,
        ),
        row(
            "Queue/ListJobs",
            v1::ListJobsRequest { group_id: no(), topic: no(), ..Default::default() },
            JOBS,
            Code::NotFound,
        ),
        row(
            "Queue/RetryJob",
            v1::RetryJobRequest { group_id: no(), topic: no(), ..Default::default() },
            &[("alter", "group:no"), ("read", "topic:no")],
            Code::NotFound,
        ),
        row("Queue/ListQueues", v1::ListQueuesRequest::default(), &[], Code::Ok),
        row(
            "Queue/DeleteQueue",
            v1::DeleteQueueRequest { group_id: no(), ..Default::default() },
            &[("delete", "group:no")],
            Code::NotFound,
        ),
        row(
            "Queue/Reschedule",
            v1::RescheduleRequest {
                group_id: no(),
                topic: no(),
                selector,
                delay: Some(Default::default()),
                ..Default::default()
            },
            &[("alter", "group:no"), ("read", "topic:no")],
            Code::NotFound,
        ),
        row(
            "Queue/Cancel",
            v1::CancelRequest { group_id: no(), topic: no(), key: Some(Bytes::new()), ..Default::default() },
            &[("alter", "group:no"), ("read", "topic:no")],
            Code::NotFound,
        ),
        row(
            "Queue/CreateSchedule",
            v1::CreateScheduleRequest { schedule: Some(schedule), ..Default::default() },
            &[("write", "topic:no")],
            Code::NotFound,
        ),
        // The broker's tests cover existing schedules, whose permissions depend on their topic and creator.
        row("Queue/DeleteSchedule", v1::DeleteScheduleRequest { name: no() }, &[], Code::NotFound),
        row("Queue/ListSchedules", v1::ListSchedulesRequest::default(), &[], Code::Ok),
        row(
            "Queue/PauseSchedule",
            v1::PauseScheduleRequest { name: no(), paused: true },
            &[],
            Code::NotFound,
        ),
        row("Queue/RunSchedule", v1::RunScheduleRequest { name: no() }, &[], Code::NotFound),
        row(
            "Queue/ListDeadLetters",
            v1::ListDeadLettersRequest { group_id: no(), topic: no(), ..Default::default() },
            LETTERS,
            Code::NotFound,
        ),
        row(
            "Queue/Pull",
            v1::PullRequest { group_id: no(), topic: no(), max_records: 1, ..Default::default() },
            LETTERS,
            Code::NotFound,
        ),
        row(
            "Queue/PurgeDeadLetters",
            v1::PurgeDeadLettersRequest { group_id: no(), topic: no(), ..Default::default() },
            &[("delete", "group:no"), ("read", "topic:no")],
            Code::NotFound,
        ),
        row(
            "Queue/Receive",
            v1::ReceiveRequest { request: Some(open) },
            &[("read", "group:no"), ("read", "topic:t")],
            Code::NotFound,
        ),
        row(
            "Queue/ReplayDeadLetters",
            v1::ReplayDeadLettersRequest { group_id: no(), topic: no(), ..Default::default() },
            &[("alter", "group:no"), ("read", "topic:no")],
            Code::NotFound,
        ),
        row(
            "Queue/ResolveQueue",
            v1::ResolveQueueRequest { group_id: no() },
            &[("describe", "topic:no")],
            Code::NotFound,
        ),
        row(
            "Queue/WaitJobs",
            v1::WaitJobsRequest {
                group_id: no(),
                jobs: vec![v1::wait_jobs_request::Address { topic: t(), ..Default::default() }],
                max_wait: None,
            },
            &[("describe", "group:no"), ("describe", "topic:t")],
            Code::NotFound,
        ),
        row(
            "Queue/Settle",
            v1::SettleRequest { group_id: no(), settlements: vec![settlement] },
            &[("read", "group:no")],
            Code::Ok,
        ),
        row(
            "Queue/Stats",
            v1::StatsRequest { group_id: no(), topic: no() },
            &[("describe", "group:no"), ("describe", "topic:no")],
            Code::NotFound,
        ),
    ]
}

fn schemas() -> Vec<Row> {
    const READ: &[Need] = &[("read", "subject:no")];
    let schema = |subject: &str| {
        Some(v1::Schema {
            subject: subject.to_owned(),
            format: v1::SchemaFormat::JsonSchema.into(),
            definition: "{}".to_owned(),
            ..Default::default()
        })
    };
    let check = v1::CheckCompatibilityRequest { schema: schema("no"), ..Default::default() };
    let register = v1::RegisterSchemaRequest { schema: schema("s"), ..Default::default() };
    let delete = v1::DeleteSchemaRequest { subject: no(), version: 1, ..Default::default() };
    let get = |by| v1::GetSchemaRequest { by: Some(by), ..Default::default() };
    let describe = |subject: String| v1::GetSubjectRequest { global_level: subject.is_empty(), subject };
    let list = |subject| v1::ListSchemasRequest { subject, ..Default::default() };
    let update = |subject: String| v1::UpdateSubjectRequest {
        global_level: subject.is_empty(),
        subject: Some(v1::Subject { subject, ..Default::default() }),
        update_mask: mask("compatibility"),
    };
    vec![
        row("Schemas/CheckCompatibility", check, READ, Code::Ok),
        row("Schemas/DeleteSchema", delete, &[("delete", "subject:no")], Code::NotFound),
        row("Schemas/GetSchema", get(v1::get_schema_request::By::Subject(no())), READ, Code::NotFound),
        row("Schemas/GetSchema", get(v1::get_schema_request::By::SchemaId(1)), &[], Code::NotFound),
        row("Schemas/GetSubject", describe(no()), &[("describe", "subject:no")], Code::NotFound),
        row("Schemas/GetSubject", describe(String::new()), &[], Code::Ok),
        row("Schemas/ListSchemas", list(no()), READ, Code::NotFound),
        row("Schemas/ListSchemas", list(String::new()), &[], Code::Ok),
        row("Schemas/ListSubjects", v1::ListSubjectsRequest::default(), &[], Code::Ok),
        row("Schemas/RegisterSchema", register, &[("write", "subject:s")], Code::Ok),
        row("Schemas/UpdateSubject", update(no()), &[("alter", "subject:no")], Code::NotFound),
        row("Schemas/UpdateSubject", update(String::new()), &[("alter", "cluster")], Code::Ok),
    ]
}

fn transactions() -> Vec<Row> {
    let holder = v1::TransactionContext { transactional_id: no(), producer_id: 1, producer_epoch: 0 };
    let offsets = v1::CommitOffsetsRequest { member_id: String::new(), member_epoch: 0, ..commit() };
    let offsets = v1::add_to_transaction_request::Item::Offsets(offsets);
    let malformed = v1::settle_request::Settlement {
        outcome: v1::settle_request::Outcome::Ack.into(),
        ..Default::default()
    };
    let settlements = v1::SettleRequest { group_id: no(), settlements: vec![malformed] };
    let settlements = v1::add_to_transaction_request::Item::Settlements(settlements);
    vec![
        row(
            "Transactions/AbortTransaction",
            v1::AbortTransactionRequest { transactional_id: no(), transaction: None },
            &[("alter", "transactional_id:no")],
            Code::NotFound,
        ),
        row(
            "Transactions/AddToTransaction",
            v1::AddToTransactionRequest { transaction: Some(holder.clone()), item: Some(offsets) },
            &[("read", "group:no"), ("read", "topic:t"), ("write", "transactional_id:no")],
            Code::FailedPrecondition,
        ),
        row(
            "Transactions/AddToTransaction",
            v1::AddToTransactionRequest { transaction: Some(holder.clone()), item: Some(settlements) },
            &[("read", "group:no"), ("write", "transactional_id:no")],
            Code::InvalidArgument,
        ),
        row(
            "Transactions/EndTransaction",
            v1::EndTransactionRequest { transaction: Some(holder), commit: true },
            &[("write", "transactional_id:no")],
            Code::FailedPrecondition,
        ),
        row(
            "Transactions/GetTransaction",
            v1::GetTransactionRequest { transactional_id: no() },
            &[("describe", "transactional_id:no")],
            Code::NotFound,
        ),
        row(
            "Transactions/InitProducer",
            v1::InitProducerRequest { transactional_id: Some("x".to_owned()), ..Default::default() },
            &[("write", "transactional_id:x")],
            Code::Ok,
        ),
        row("Transactions/ListTransactions", v1::ListTransactionsRequest::default(), &[], Code::Ok),
    ]
}
