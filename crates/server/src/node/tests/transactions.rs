//! One whole life of a transaction over the contract, and what the contract refuses.

use super::*;
use v1::groups_client::GroupsClient;

type Client = TransactionsClient<Channel>;

/// Code, reason and action, as a line says them.
type Expected = (Code, &'static str, &'static str);

const INVALID: Expected = (Code::InvalidArgument, "INVALID_ARGUMENT", "FAIL");

fn assert_told<T: std::fmt::Debug>(what: &str, answer: Result<T, tonic::Status>, expected: Expected) {
    let status = answer.expect_err(what);
    let details = status.get_error_details();
    let info = details.error_info().expect("every refusal says why");
    let action = info.metadata.get("action").cloned().unwrap_or_default();
    assert_eq!(
        (status.code(), info.reason.as_str(), action.as_str()),
        expected,
        "{what}: {}",
        status.message()
    );
    assert!(status.message().len() < 1024, "{what}: the answer is as long as the question");
}

fn init(id: &str) -> v1::InitProducerRequest {
    v1::InitProducerRequest { transactional_id: Some(id.to_owned()), ..Default::default() }
}

async fn hold(client: &mut Client, id: &str) -> v1::TransactionContext {
    let given = client.init_producer(init(id)).await.unwrap().into_inner();
    v1::TransactionContext {
        transactional_id: id.to_owned(),
        producer_id: given.producer_id,
        producer_epoch: given.producer_epoch,
    }
}

fn batch(of: &v1::TransactionContext, sequence: i64, values: &[&str]) -> v1::ProduceRequest {
    let mut produce = request(1, "t", 0, values);
    produce.transactional_id = Some(of.transactional_id.clone());
    let batch = produce.batch.as_mut().unwrap();
    batch.transactional = true;
    batch.producer_id = Some(of.producer_id);
    batch.producer_epoch = Some(of.producer_epoch);
    batch.base_sequence = Some(sequence);
    batch.crc32c = None;
    produce
}

fn end(of: &v1::TransactionContext, commit: bool) -> v1::EndTransactionRequest {
    v1::EndTransactionRequest { transaction: Some(of.clone()), commit }
}

fn offsets(of: &v1::TransactionContext, committed_offset: i64) -> v1::AddToTransactionRequest {
    let offset = v1::OffsetCommit { topic: "t".to_owned(), committed_offset, ..Default::default() };
    let offsets =
        v1::CommitOffsetsRequest { group_id: "g".to_owned(), offsets: vec![offset], ..Default::default() };
    let item = Some(v1::add_to_transaction_request::Item::Offsets(offsets));
    v1::AddToTransactionRequest { transaction: Some(of.clone()), item }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_transaction_lives_over_the_contract() {
    let dev = dev().await;
    create(&dev.channel, "t", 1).await;
    let mut client = TransactionsClient::new(dev.channel.clone());
    let mut groups = GroupsClient::new(dev.channel.clone());
    let first = hold(&mut client, "copier").await;
    let answers = produce(&dev.channel, vec![batch(&first, 0, &["a"]), batch(&first, 1, &["b"])]).await;
    assert!(answers.iter().all(|answer| answer.error.is_none()), "{answers:?}");
    let added = client.add_to_transaction(offsets(&first, 1)).await.unwrap().into_inner();
    assert_eq!(added.errors, []);
    let open = v1::ListTransactionsRequest { filter: "state=ONGOING".to_owned(), ..Default::default() };
    let open = client.list_transactions(open).await.unwrap().into_inner().transactions;
    assert_eq!(open.len(), 1);
    assert_eq!((open[0].partitions.len(), open[0].group_ids.as_slice()), (1, &["g".to_owned()][..]));
    assert!(open[0].start_time.is_some());
    assert_eq!(fetch(&dev.channel, "t", 0, 0).await.batches, []);
    let wanted = v1::FetchOffsetsRequest {
        group_id: "g".to_owned(),
        partitions: vec![v1::TopicPartition { topic: "t".to_owned(), partition: 0 }],
        require_stable: true,
        ..Default::default()
    };
    let unstable = groups.fetch_offsets(wanted.clone()).await.unwrap().into_inner().errors;
    assert_eq!(unstable[0].error.as_ref().unwrap().reason, v1::ErrorReason::UnstableOffsetCommit as i32);

    let ended = client.end_transaction(end(&first, true)).await.unwrap().into_inner();
    assert_eq!((ended.producer_id, ended.producer_epoch), (first.producer_id, first.producer_epoch + 1));
    let fetched = fetch(&dev.channel, "t", 0, 5000).await;
    assert_eq!((fetched.batches.len(), fetched.next_offset), (2, 2));
    let decided = async {
        loop {
            let found = groups.fetch_offsets(wanted.clone()).await.unwrap().into_inner();
            if let [found] = &found.offsets[..] {
                return found.committed_offset;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    assert_eq!(tokio::time::timeout(Duration::from_secs(20), decided).await.unwrap(), 1);
    let second = v1::TransactionContext { producer_epoch: ended.producer_epoch, ..first.clone() };
    produce(&dev.channel, vec![batch(&second, 0, &["lost"])]).await;
    let abort = |id: &str, only: &v1::TransactionContext| v1::AbortTransactionRequest {
        transactional_id: id.to_owned(),
        transaction: Some(only.clone()),
    };
    for (request, text) in [(abort("", &first), "is not open"), (abort("copier", &second), "must be empty")] {
        let status = client.abort_transaction(request).await.unwrap_err();
        assert!(status.message().contains(text), "{status}");
    }
    client.abort_transaction(abort("", &second)).await.unwrap();
    let told = (Code::Aborted, "TRANSACTION_ABORTABLE", "ABORT_TRANSACTION");
    assert_told("an end after an operator's abort", client.end_transaction(end(&second, true)).await, told);
    dev.node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_transactions_refuse() {
    let dev = dev().await;
    create(&dev.channel, "t", 1).await;
    let mut client = TransactionsClient::new(dev.channel.clone());
    let timeout = |timeout: Duration| v1::InitProducerRequest {
        transaction_timeout: timeout.try_into().ok(),
        ..init("a")
    };
    for (what, bad) in [
        ("1 ns", timeout(Duration::from_nanos(1))),
        ("10 years", timeout(Duration::from_secs(10 * 365 * 86400))),
        ("a name with a line break", init("a\nb")),
        ("a long name", init(&"x".repeat(10_000))),
        ("half a claim", v1::InitProducerRequest { producer_id: Some(1), ..init("a") }),
        ("a long request id", v1::InitProducerRequest { request_id: "x".repeat(129), ..init("a") }),
        (
            "a negative epoch",
            v1::InitProducerRequest { producer_id: Some(1), producer_epoch: Some(-1), ..init("a") },
        ),
    ] {
        assert_told(what, client.init_producer(bad).await, INVALID);
    }
    let held = hold(&mut client, "a").await;
    let claims = v1::InitProducerRequest { producer_id: Some(77), producer_epoch: Some(0), ..init("a") };
    let fenced = (Code::Aborted, "PRODUCER_FENCED", "FAIL");
    assert_told("somebody else's claim", client.init_producer(claims).await, fenced);

    let other = |change: fn(&mut v1::TransactionContext)| {
        let mut other = held.clone();
        change(&mut other);
        other
    };
    let wrong_epoch = (Code::Aborted, "INVALID_PRODUCER_EPOCH", "ABORT_TRANSACTION");
    let unknown = (Code::FailedPrecondition, "PRODUCER_STATE_EXPIRED", "REINIT_PRODUCER");
    for (what, of, expected) in [
        ("a future epoch", other(|of| of.producer_epoch = 9), wrong_epoch),
        ("another producer", other(|of| of.producer_id += 1), fenced),
        ("an id that nobody holds", other(|of| of.transactional_id = "b".to_owned()), unknown),
        ("an epoch below zero", other(|of| of.producer_epoch = -1), INVALID),
        ("no id", other(|of| of.transactional_id.clear()), INVALID),
    ] {
        assert_told(what, client.end_transaction(end(&of, true)).await, expected);
        assert_told(what, client.add_to_transaction(offsets(&of, 0)).await, expected);
    }
    let nothing = v1::AddToTransactionRequest { transaction: Some(held.clone()), item: None };
    assert_told("nothing to add", client.add_to_transaction(nothing).await, INVALID);
    let nobody = v1::EndTransactionRequest { transaction: None, commit: true };
    assert_told("nobody's end", client.end_transaction(nobody).await, INVALID);
    let missing = (Code::NotFound, "NOT_FOUND", "FAIL");
    let get = |id: &str| v1::GetTransactionRequest { transactional_id: id.to_owned() };
    assert_told("nobody's transaction", client.get_transaction(get("nobody")).await, missing);
    assert_told("a bad name", client.get_transaction(get("a\nb")).await, INVALID);
    let abort = |id: &str| v1::AbortTransactionRequest { transactional_id: id.to_owned(), transaction: None };
    assert_told("nobody's abort", client.abort_transaction(abort("nobody")).await, missing);
    let idle = (Code::FailedPrecondition, "INVALID_TXN_STATE", "FAIL");
    assert_told("an abort of nothing", client.abort_transaction(abort("a")).await, idle);
    let list = |filter: &str| v1::ListTransactionsRequest { filter: filter.to_owned(), ..Default::default() };
    assert_told("a filter", client.list_transactions(list("age=5")).await, INVALID);

    let mut answers = Vec::new();
    let mut plain = batch(&held, 0, &["a"]);
    plain.transactional_id = None;
    let mut foreign = batch(&held, 0, &["a"]);
    foreign.transactional_id = Some("b".to_owned());
    for bad in [plain, foreign, batch(&other(|of| of.producer_epoch = 9), 0, &["a"])] {
        let answer = produce(&dev.channel, vec![bad]).await.remove(0);
        answers.push(answer.error.map(|error| error.reason()));
    }
    let expected = [
        v1::ErrorReason::InvalidArgument,
        v1::ErrorReason::ProducerStateExpired,
        v1::ErrorReason::InvalidProducerEpoch,
    ];
    assert_eq!(answers, expected.map(Some));
    dev.node.stop().await;
}
