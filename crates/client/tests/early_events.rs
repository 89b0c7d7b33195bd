//! No stream, callback or buffer of the library loses an event that precedes the application's first use of it.
//!
//! Queue handlers, transaction processors and `on_progress` callbacks have no row: they are arguments of the call that
//! causes their events.

use crate::mock::{Mock, PROGRESS, TOPIC};
use crate::queue::{connect, fill, next};
use flotilla_client::groups::{Event, GroupHandle, Listener, TopicPartition};
use flotilla_client::queue::Notice;
use flotilla_client::types::{NodeId, Offset, PartitionId};
use flotilla_client::{Client, ConsumerOptions, OutOfRange, Position, ProducerOptions, Record};
use flotilla_proto::v1;
use flotilla_testkit::{eventually, until};
use futures::StreamExt;
use futures::future::BoxFuture;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::timeout;

const P0: PartitionId = PartitionId(0);
const SOON: Duration = Duration::from_millis(20);

type Row = for<'a> fn(&'a Mock, &'a Client) -> futures::future::LocalBoxFuture<'a, ()>;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_event_before_the_subscription_is_not_missed() {
    let rows: &[(&str, Row)] = &[
        ("GroupConsumer::events", |mock, client| Box::pin(rebalance_events(mock, client))),
        ("Listener", |_, client| Box::pin(listener(client))),
        ("LeasedRecord::lost", |mock, client| Box::pin(lost_lease(mock, client))),
        ("QueueHandle::take_notices", |mock, client| Box::pin(notices(mock, client))),
        ("Consumer::take_truncations", |mock, client| Box::pin(truncations(mock, client))),
        ("Delivery, Producer::take_warnings", |_, client| Box::pin(delivery_and_warnings(client))),
        ("Moves", |mock, client| Box::pin(moves(mock, client))),
        #[cfg(feature = "otlp")]
        ("ExporterBuilder::on_warning", |_, _| Box::pin(exporter_warning())),
    ];
    for (name, row) in rows {
        let mock = Mock::start(1, 1);
        let client = connect(&mock).await;
        let ended = timeout(PROGRESS, row(&mock, &client)).await;
        assert!(ended.is_ok(), "waited {PROGRESS:?} for the event of {name}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_that_is_created_after_the_first_poll_starts_at_the_next_event() {
    let mock = Mock::start(1, 1);
    let client = connect(&mock).await;
    let mut consumer = client.group("billing").topics([TOPIC]).start().unwrap();
    let first = timeout(PROGRESS, consumer.events().next()).await.expect("the first event arrives");
    assert!(matches!(first, Some(Event::Assigned(_))), "{first:?}");
    consumer.poll(Duration::ZERO).await.unwrap();
    let mut events = consumer.events();
    mock.with_group(|group| group.throw_out(consumer.member_id(), 1));
    let next = timeout(PROGRESS, events.next()).await.expect("the loss is reported");
    assert!(matches!(next, Some(Event::Lost { .. })), "{next:?}");
}

/// Each stream is created after the previous one has received one more event.
async fn rebalance_events(mock: &Mock, client: &Client) {
    let consumer = client.group("billing").topics([TOPIC]).start().unwrap();
    eventually("the assignment", || consumer.assignment().len() == 1).await;
    let mut first = consumer.events();
    assert!(matches!(first.next().await, Some(Event::Assigned(_))));
    mock.with_group(|group| group.throw_out(consumer.member_id(), 1));
    assert!(matches!(first.next().await, Some(Event::Lost { .. })));
    let second: Vec<Event> = consumer.events().take(3).collect().await;
    assert!(matches!(second[..], [Event::Assigned(_), Event::Lost { .. }, Event::Assigned(_)]), "{second:?}");
}

struct NotifyAssigned(Notify);

impl Listener for NotifyAssigned {
    fn assigned<'a>(&'a self, _: &'a [TopicPartition], _: &'a GroupHandle) -> BoxFuture<'a, ()> {
        Box::pin(async { self.0.notify_one() })
    }
}

async fn listener(client: &Client) {
    let listener = Arc::new(NotifyAssigned(Notify::new()));
    let _consumer = client.group("billing").topics([TOPIC]).listener(listener.clone()).start().unwrap();
    listener.0.notified().await;
}

async fn lost_lease(mock: &Mock, client: &Client) {
    fill(mock, client, 0..1).await;
    let mut worker = client.queue("billing").topics([TOPIC]).start().unwrap();
    let record = next(&mut worker).await;
    mock.with_queue(|queue| queue.take_back(0, 0));
    eventually("the loss of the lease", || record.is_lost()).await;
    record.lost().await;
}

async fn notices(mock: &Mock, client: &Client) {
    fill(mock, client, 0..1).await;
    let mut worker = client.queue("billing").topics([TOPIC]).start().unwrap();
    next(&mut worker).await.ack().await.unwrap();
    assert!(matches!(worker.take_notices()[..], [Notice::GroupCreated { .. }]));
}

async fn truncations(mock: &Mock, client: &Client) {
    fill(mock, client, 0..1).await;
    let options =
        ConsumerOptions { out_of_range: OutOfRange::Earliest, max_wait: SOON, ..Default::default() };
    let mut consumer = client.consumer(options);
    consumer.assign(TOPIC, P0, Position::Start).unwrap();
    consumer.next().await.unwrap();
    mock.recover(0, 0);
    fill(mock, client, 1..2).await;
    until("the replaced record", async || !consumer.poll(SOON).await.unwrap().is_empty()).await;
    assert_eq!(consumer.take_truncations().len(), 1);
}

async fn delivery_and_warnings(client: &Client) {
    let producer = client.producer(ProducerOptions::default());
    let delivery = producer.send_to(TOPIC, P0, Record::new("x").expire_at(1_700_000_000_000)).await.unwrap();
    producer.flush().await.unwrap();
    assert_eq!(delivery.await.unwrap().offset, Offset(0));
    assert_eq!(producer.take_warnings().len(), 1, "the record has expired");
}

async fn moves(mock: &Mock, client: &Client) {
    let finished = v1::MoveProgress { finished: true, ..Default::default() };
    mock.cluster.moves.lock().streams.extend([vec![Ok(finished)]]);
    let mut moves = client.admin().remove_nodes(&[NodeId(1)], false).await.unwrap();
    assert!(moves.changed().await.unwrap().is_finished);
}

#[cfg(feature = "otlp")]
async fn exporter_warning() {
    let warned = Arc::new(Notify::new());
    let notify = Arc::clone(&warned);
    let builder = flotilla_client::traces::Exporter::builder("billing");
    let builder = builder.environment([("OTEL_BSP_SCHEDULE_DELAY".to_owned(), "soon".to_owned())]);
    let _exporter = builder.on_warning(move |_| notify.notify_one()).start().unwrap();
    warned.notified().await;
}
