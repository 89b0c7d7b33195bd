//! A queue group over the contract: workers, settlements, dead letters, and what the contract refuses.

use super::*;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use v1::groups_client::GroupsClient;
use v1::queue_client::QueueClient;
use v1::receive_request::{Open, Request};
use v1::receive_response::Response;
use v1::settle_request::{Outcome, Settlement};

type Client = QueueClient<Channel>;

/// Code, reason and action, as a line says them.
type Expected = (Code, &'static str, &'static str);

const INVALID: Expected = (Code::InvalidArgument, "INVALID_ARGUMENT", "FAIL");
const LATER: Expected = (Code::Unimplemented, "UNSUPPORTED_VERSION", "FAIL");
const UNKNOWN: Expected = (Code::NotFound, "UNKNOWN_TOPIC_OR_PARTITION", "REFRESH_METADATA");

fn assert_told<T: std::fmt::Debug>(what: &str, answer: Result<T, tonic::Status>, expected: Expected) {
    let status = answer.expect_err(what);
    let details = status.get_error_details();
    let info = details.error_info().expect("every refusal says why");
    let action = info.metadata.get("action").cloned().unwrap_or_default();
    let told = (status.code(), info.reason.as_str(), action.as_str());
    assert_eq!(told, expected, "{what}: {}", status.message());
}

fn g() -> String {
    "g".to_owned()
}

fn t() -> String {
    "t".to_owned()
}

fn pull(max_records: i32) -> v1::PullRequest {
    v1::PullRequest { group_id: g(), topic: t(), max_records, max_wait_ms: 10_000, ..Default::default() }
}

fn says(delivery: &v1::Delivery, outcome: Outcome) -> Settlement {
    let delivery_id = delivery.delivery_id.clone();
    Settlement { delivery_id, outcome: outcome.into(), reason: "poison".to_owned(), ..Settlement::default() }
}

fn settle(settlements: Vec<Settlement>) -> v1::SettleRequest {
    v1::SettleRequest { group_id: g(), settlements }
}

fn open(partition: i32) -> Open {
    let partitions = vec![v1::TopicPartition { topic: t(), partition }];
    let credit = Some(v1::Credit { records: 1, bytes: 0 });
    Open { group_id: g(), partitions, credit, ..Default::default() }
}

fn message(request: Request) -> v1::ReceiveRequest {
    v1::ReceiveRequest { request: Some(request) }
}

/// A stream with these messages, half-closed then; its first answer.
async fn receive(client: &mut Client, messages: Vec<Request>) -> Result<Option<Response>, tonic::Status> {
    let messages = futures::stream::iter(messages.into_iter().map(message));
    let mut answers = client.receive(messages).await?.into_inner();
    Ok(answers.message().await?.and_then(|answer| answer.response))
}

async fn next(answers: &mut tonic::Streaming<v1::ReceiveResponse>) -> Response {
    answers.message().await.unwrap().expect("the stream goes on").response.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_queue_group_lives_over_the_contract() {
    let dev = dev().await;
    create(&dev.channel, "t", 1).await;
    produce(&dev.channel, vec![request(1, "t", 0, &["a", "b", "c"])]).await;
    let mut queue: Client = QueueClient::new(dev.channel.clone());
    let first = queue.pull(pull(1)).await.unwrap().into_inner().deliveries;
    let value = |delivery: &v1::Delivery| delivery.record.clone().unwrap().value.unwrap();
    assert_eq!((first.len(), first[0].offset, value(&first[0])), (1, 0, Bytes::from_static(b"a")));
    assert_eq!((first[0].delivery_count, first[0].timestamp_ms), (1, 1_700_000_000_000));
    let settled = queue.settle(settle(vec![says(&first[0], Outcome::Ack)])).await.unwrap().into_inner();
    assert_eq!((&settled.results[0].delivery_id, &settled.results[0].error), (&first[0].delivery_id, &None));

    // One record at a time, as the credit says; then one more.
    let (worker, messages) = mpsc::channel(8);
    worker.send(message(Request::Open(open(0)))).await.unwrap();
    let mut answers = queue.receive(ReceiverStream::new(messages)).await.unwrap().into_inner();
    let Response::Deliveries(second) = next(&mut answers).await else { panic!("a record comes first") };
    assert_eq!((second.deliveries.len(), value(&second.deliveries[0])), (1, Bytes::from_static(b"b")));
    let done = settle(vec![says(&second.deliveries[0], Outcome::Ack)]);
    worker.send(message(Request::Settle(done))).await.unwrap();
    let Response::Settled(settled) = next(&mut answers).await else { panic!("there is no credit") };
    assert_eq!(settled.results[0].error, None);
    worker.send(message(Request::Credit(v1::Credit { records: 1, bytes: 0 }))).await.unwrap();
    let Response::Deliveries(third) = next(&mut answers).await else { panic!("the last record") };
    let poison = settle(vec![says(&third.deliveries[0], Outcome::Reject)]);
    worker.send(message(Request::Settle(poison))).await.unwrap();
    drop(worker);
    assert!(matches!(next(&mut answers).await, Response::Settled(_)), "answered also after half-closing");
    assert_eq!(answers.message().await.unwrap(), None);

    let list = v1::ListDeadLettersRequest { group_id: g(), topic: t(), ..Default::default() };
    let letter = loop {
        let mut listed = queue.list_dead_letters(list.clone()).await.unwrap().into_inner();
        if let Some(letter) = listed.dead_letters.pop() {
            break letter;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    };
    let page_token = letter.stored_offset.to_string();
    let from_there = v1::ListDeadLettersRequest { page_token, page_size: 1, ..list };
    let listed = queue.list_dead_letters(from_there).await.unwrap().into_inner();
    assert_eq!(listed.dead_letters, std::slice::from_ref(&letter));
    assert_eq!(
        (letter.offset, letter.cause(), letter.reason.as_str()),
        (2, v1::dead_letter::Cause::Rejected, "poison")
    );
    assert_eq!(letter.stored_in.unwrap().topic, "t.g.dlq");
    let replay = v1::ReplayDeadLettersRequest { group_id: g(), topic: t(), ..Default::default() };
    let mut told = queue.replay_dead_letters(replay).await.unwrap().into_inner();
    let mut last = v1::DeadLetterProgress::default();
    while let Some(progress) = told.message().await.unwrap() {
        last = progress;
    }
    assert_eq!(last, v1::DeadLetterProgress { matched: 1, done: 1, finished: true, ..Default::default() });
    let again = queue.pull(pull(1)).await.unwrap().into_inner().deliveries.remove(0);
    assert_eq!(again.offset, 2);
    let stats = v1::StatsRequest { group_id: g(), topic: String::new() };
    let stats = queue.stats(stats).await.unwrap().into_inner().partitions;
    assert_eq!((stats.len(), stats[0].acquired, stats[0].available), (1, 1, 0));
    dev.node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn queue_groups_are_shown_changed_and_deleted_as_groups() {
    let dev = dev().await;
    create(&dev.channel, "t", 2).await;
    let mut groups = GroupsClient::new(dev.channel.clone());
    let queue_policy = Some(v1::QueuePolicy { max_deliveries: 9, ..Default::default() });
    let group = v1::Group { group_id: g(), queue_policy, topics: vec![t()], ..Default::default() };
    let mut update = v1::UpdateGroupRequest { group: Some(group), update_mask: Some(Default::default()) };
    update.update_mask.as_mut().unwrap().paths = vec!["queue_policy".to_owned()];
    let updated = groups.update_group(update).await.unwrap().into_inner();
    assert_eq!((updated.group_type(), updated.positions.len()), (v1::GroupType::Queue, 2));
    let found = groups.get_group(v1::GetGroupRequest { group_id: g() }).await.unwrap().into_inner();
    let policy = found.queue_policy.unwrap();
    assert_eq!((policy.max_deliveries, policy.lease_duration.unwrap().seconds), (9, 30));

    // Listed for clients that know of them, and by their type.
    let mut list = v1::ListGroupsRequest::default();
    assert_eq!(groups.list_groups(list.clone()).await.unwrap().into_inner().groups, []);
    list.group_types = vec![v1::GroupType::Consumer as i32, v1::GroupType::Queue as i32];
    let listed = groups.list_groups(list.clone()).await.unwrap().into_inner().groups;
    assert_eq!((listed.len(), listed[0].group_type()), (1, v1::GroupType::Queue));
    assert_eq!((&listed[0].group_id, &listed[0].topics), (&g(), &vec![t()]));
    list.group_types = vec![9];
    assert_told("group type", groups.list_groups(list).await, LATER);
    let other_type = (Code::FailedPrecondition, "GROUP_TYPE_MISMATCH", "FAIL");
    let explain = v1::ExplainGroupRequest { group_id: g() };
    let findings = groups.explain_group(explain).await.unwrap().into_inner().findings;
    assert_eq!((findings.len(), findings[0].cause.as_str()), (1, "NO_MEMBERS"));
    let subscription = Some(v1::heartbeat_request::Subscription { topics: vec![t()], ..Default::default() });
    let (group_id, member_id) = (g(), "m".to_owned());
    let join = v1::HeartbeatRequest { group_id, member_id, subscription, ..Default::default() };
    assert_told("join", groups.heartbeat(join).await, other_type);

    produce(&dev.channel, vec![request(1, "t", 1, &["a"])]).await;
    QueueClient::new(dev.channel.clone()).pull(pull(1)).await.unwrap();
    let delete = |force| v1::DeleteGroupRequest { group_id: g(), force };
    let in_use = (Code::FailedPrecondition, "NON_EMPTY_GROUP", "FAIL");
    assert_told("a worker has a record", groups.delete_group(delete(false)).await, in_use);
    groups.delete_group(delete(true)).await.unwrap();
    let missing = (Code::NotFound, "NOT_FOUND", "FAIL");
    assert_told("deleted", groups.delete_group(delete(true)).await, missing);
    assert_told("deleted", groups.get_group(v1::GetGroupRequest { group_id: g() }).await, missing);
    dev.node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_calls_about_queues_refuse() {
    let dev = dev().await;
    create(&dev.channel, "t", 1).await;
    let mut queue: Client = QueueClient::new(dev.channel.clone());
    let nowhere = || "nowhere".to_owned();
    let pulls: Vec<(&str, v1::PullRequest, Expected)> = vec![
        ("no group", v1::PullRequest { group_id: String::new(), ..pull(1) }, INVALID),
        ("invalid topic", v1::PullRequest { topic: "a b".to_owned(), ..pull(1) }, INVALID),
        (
            "no topic and no queue",
            v1::PullRequest { topic: String::new(), ..pull(1) },
            (Code::NotFound, "NOT_FOUND", "FAIL"),
        ),
        ("records below 0", pull(-1), INVALID),
        ("wait below 0", v1::PullRequest { max_wait_ms: -1, ..pull(1) }, INVALID),
        ("unknown topic", v1::PullRequest { topic: nowhere(), ..pull(1) }, UNKNOWN),
    ];
    for (what, request, expected) in pulls {
        assert_told(what, queue.pull(request).await, expected);
    }

    let filter = Some(v1::Filter { expression: "x".to_owned(), ..Default::default() });
    let streams: Vec<(&str, Vec<Request>, Expected)> = vec![
        ("credit first", vec![Request::Credit(v1::Credit { records: 1, bytes: 0 })], INVALID),
        (
            "credit below 0",
            vec![Request::Open(Open { credit: Some(v1::Credit { records: -1, bytes: 0 }), ..open(0) })],
            INVALID,
        ),
        ("no partitions", vec![Request::Open(Open { partitions: Vec::new(), ..open(0) })], INVALID),
        ("unknown partition", vec![Request::Open(open(7))], UNKNOWN),
        ("filter", vec![Request::Open(Open { filter, ..open(0) })], INVALID),
        ("unconfirmed canary", vec![Request::Open(Open { canary: true, ..open(0) })], INVALID),
        ("two opens", vec![Request::Open(open(0)), Request::Open(open(0))], INVALID),
        (
            "another group",
            vec![
                Request::Open(open(0)),
                Request::Settle(v1::SettleRequest { group_id: nowhere(), settlements: Vec::new() }),
            ],
            INVALID,
        ),
    ];
    for (what, messages, expected) in streams {
        assert_told(what, receive(&mut queue, messages).await, expected);
    }
    assert_eq!(receive(&mut queue, Vec::new()).await.unwrap(), None, "a stream without a word");

    // Settlements are refused one by one.
    produce(&dev.channel, vec![request(1, "t", 0, &["a"])]).await;
    let held = queue.pull(pull(1)).await.unwrap().into_inner().deliveries.remove(0);
    let ack = || says(&held, Outcome::Ack);
    let settlements = vec![
        Settlement { delivery_id: Bytes::from_static(b"none"), ..ack() },
        Settlement { outcome: 0, ..ack() },
        Settlement { outcome: 77, ..ack() },
        ack(),
    ];
    let reasons = async |queue: &mut Client, settlements| {
        let results = queue.settle(settle(settlements)).await.unwrap().into_inner().results;
        results.into_iter().map(|result| result.error.map_or(0, |error| error.reason)).collect::<Vec<_>>()
    };
    let (invalid, later) =
        (v1::ErrorReason::InvalidArgument as i32, v1::ErrorReason::UnsupportedVersion as i32);
    assert_eq!(reasons(&mut queue, settlements).await, [invalid, invalid, later, 0]);
    let again = vec![ack(), Settlement { outcome: v1::settle_request::Outcome::Retry.into(), ..ack() }];
    assert_eq!(reasons(&mut queue, again).await, [0, v1::ErrorReason::InvalidRecordState as i32]);

    let list = v1::ListDeadLettersRequest { group_id: g(), topic: t(), ..Default::default() };
    for (what, wrong) in [
        ("filter", v1::ListDeadLettersRequest { filter: "colour=red".to_owned(), ..list.clone() }),
        ("page size", v1::ListDeadLettersRequest { page_size: -1, ..list.clone() }),
        ("page token", v1::ListDeadLettersRequest { page_token: "x".to_owned(), ..list.clone() }),
    ] {
        assert_told(what, queue.list_dead_letters(wrong).await, INVALID);
    }
    let unknown = v1::ListDeadLettersRequest { topic: nowhere(), ..list };
    assert_told("unknown topic", queue.list_dead_letters(unknown).await, UNKNOWN);
    let replay = v1::ReplayDeadLettersRequest { group_id: g(), topic: t(), mode: 9, ..Default::default() };
    assert_told("mode", queue.replay_dead_letters(replay).await.map(drop), LATER);

    // Once the queue exists, its name is enough.
    let send = v1::SendRequest { queue: g(), records: vec![v1::NewRecord::default()], ..Default::default() };
    let sent = v1::messaging_client::MessagingClient::new(dev.channel.clone()).send(send).await.unwrap();
    assert_eq!(sent.into_inner().topic, "t");
    let pulled = queue.pull(v1::PullRequest { topic: String::new(), ..pull(1) }).await.unwrap().into_inner();
    assert_eq!(pulled.deliveries[0].offset, 1);
    let get = v1::GetJobRequest { group_id: g(), offset: 1, ..Default::default() };
    let job = queue.get_job(get).await.unwrap().into_inner();
    assert_eq!((job.topic.as_str(), job.state()), ("t", v1::job::State::Running));
    dev.node.stop().await;
}
