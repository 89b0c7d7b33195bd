//! A trace is gathered from every node: what is dead or hangs costs its own spans, and is named.

use crate::mock::{KeptSpan, Mock, TOPIC};
use flotilla_client::admin::KeptTrace;
use flotilla_client::types::trace::TraceId;
use flotilla_client::types::{Offset, PartitionId, Reason};
use flotilla_client::{Client, Options};
use flotilla_proto::v1;
use std::time::Duration;

const P0: PartitionId = PartitionId(0);
const TRACE: &str = "4bf92f3577b34da6a3ce929d0e0e4736";

async fn connect(mock: &Mock) -> Client {
    let options = Options { call_timeout: Duration::from_secs(1), ..Options::default() };
    Client::connect(mock.endpoints(), options).await.unwrap()
}

fn keep(mock: &Mock, node: usize, (trace, id, start): (&str, u64, u64), offset: Option<i64>) {
    let span = v1::TraceSpan {
        trace_id: trace.to_owned(),
        span_id: format!("{id:016x}"),
        name: "flotilla.v1.Log/Produce".to_owned(),
        service: format!("flotilla-node-{}", node + 1),
        start_unix_ns: start,
        end_unix_ns: start + 1,
        ..Default::default()
    };
    mock.cluster.traces.lock().push(KeptSpan { node, span, offset });
}

fn ids(kept: &KeptTrace) -> Vec<u64> {
    kept.spans.iter().map(|span| span.span.get()).collect()
}

/// Per node: how many spans it has, `None` = it could not be asked.
fn told(kept: &KeptTrace) -> Vec<Option<usize>> {
    kept.nodes.iter().map(|node| node.answer.as_ref().ok().map(|kept| kept.spans)).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_node_is_asked_and_who_is_away_is_named() {
    let mut mock = Mock::start(3, 1);
    keep(&mock, 0, (TRACE, 1, 10), Some(41));
    keep(&mock, 1, (TRACE, 2, 5), None);
    keep(&mock, 2, (TRACE, 3, 20), None);
    keep(&mock, 2, ("000000000000000000000000000000ff", 4, 1), None);
    let admin = connect(&mock).await.admin();
    let trace = TraceId::parse(TRACE).unwrap();
    let kept = admin.trace(trace).await.unwrap();
    assert_eq!((kept.trace, ids(&kept)), (Some(trace), vec![2, 1, 3]));
    assert_eq!(told(&kept), [Some(1), Some(1), Some(1)]);
    let since = kept.nodes.iter().map(|node| node.answer.as_ref().unwrap().since);
    assert!(since.eq([Some(1_001_000), Some(1_002_000), Some(1_003_000)]));

    // By the record: the partition's leader of that time knows its trace, other nodes find their spans by its
    // id.
    let of_record = admin.trace_of_record(TOPIC, P0, Offset(41)).await.unwrap();
    assert_eq!((of_record.trace, ids(&of_record)), (Some(trace), vec![2, 1, 3]));
    let unknown = admin.trace_of_record(TOPIC, P0, Offset(42)).await.unwrap();
    assert_eq!((unknown.trace, unknown.spans.len()), (None, 0));
    assert_eq!(told(&unknown), [Some(0), Some(0), Some(0)]);

    // One hangs, one is dead: each costs its own spans, and no more than its time.
    let resume = mock.pause(1);
    mock.kill(2);
    let kept = admin.trace(trace).await.unwrap();
    assert_eq!((ids(&kept), told(&kept)), (vec![1], vec![Some(1), None, None]));
    for node in &kept.nodes[1..] {
        let error = node.answer.as_ref().unwrap_err().to_string();
        assert!(error.contains(&node.endpoint), "{error}");
    }
    let of_record = admin.trace_of_record(TOPIC, P0, Offset(41)).await.unwrap();
    assert_eq!((ids(&of_record), told(&of_record)), (vec![1], vec![Some(1), None, None]));
    drop(resume);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn of_two_topics_of_one_name_the_later_one_counts() {
    let mock = Mock::start(2, 1);
    keep(&mock, 0, (TRACE, 1, 10), Some(0));
    let later = "000000000000000000000000000000ff";
    keep(&mock, 1, (later, 2, 11), Some(0));
    let kept = connect(&mock).await.admin().trace_of_record(TOPIC, P0, Offset(0)).await.unwrap();
    assert_eq!((kept.trace, ids(&kept)), (TraceId::parse(later), vec![2]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_node_to_ask_is_an_error() {
    let mut mock = Mock::start(2, 1);
    let admin = connect(&mock).await.admin();
    mock.kill(0);
    mock.kill(1);
    let error = admin.trace(TraceId::parse(TRACE).unwrap()).await.unwrap_err();
    assert_eq!(error.reason(), Some(Reason::LeaderNotAvailable), "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_partition_is_asked_for_its_offsets_alone() {
    use flotilla_client::{Isolation, OffsetQuery};
    let mock = Mock::start(2, 2);
    mock.with_partition(1, |partition| (partition.log_start, partition.next_offset) = (3, 7));
    // The other one has no leader, and is not in the way.
    mock.lead(0, None);
    let admin = connect(&mock).await.admin();
    let at = async |partition, query| {
        admin.partition_offset(TOPIC, PartitionId(partition), query, Isolation::ReadUncommitted).await
    };
    assert_eq!(at(1, OffsetQuery::Earliest).await.unwrap().offset, Offset(3));
    assert_eq!(at(1, OffsetQuery::Latest).await.unwrap().offset, Offset(7));
    let none = at(2, OffsetQuery::Latest).await.unwrap_err();
    assert_eq!(none.reason(), Some(Reason::UnknownTopicOrPartition));
    assert_eq!(none.message(), "topic \"orders\" has no partition 2; its partition count is 2");
}
