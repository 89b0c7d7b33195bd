//! A queue's name is enough for its workers and senders, also if the queue reads a topic with another name.

use crate::mock::{Mock, PROGRESS, TOPIC};
use flotilla_client::admin::{Change, Confirm, Count};
use flotilla_client::queue::Notice;
use flotilla_client::queue::admin::{QueueChanges, QueuePolicy, QueueStart};
use flotilla_client::types::Reason;
use flotilla_client::{Client, Options, ProducerOptions, QueueConsumer, Record};
use flotilla_proto::v1;
use flotilla_testkit::eventually;

async fn start() -> (Mock, Client) {
    let mock = Mock::start(1, 1);
    let client = Client::connect(mock.endpoints(), Options::default()).await.unwrap();
    (mock, client)
}

async fn publish(client: &Client, record: Record) {
    client.producer(ProducerOptions::default()).send(TOPIC, record).await.unwrap().await.unwrap();
}

async fn receive(worker: &mut QueueConsumer) -> String {
    let job = tokio::time::timeout(PROGRESS, worker.receive()).await.unwrap().unwrap();
    let value = String::from_utf8(job.value.as_ref().unwrap().to_vec()).unwrap();
    job.ack().await.unwrap();
    value
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_name_reaches_its_topic_with_nodes_of_both_releases() {
    for (name, is_previous_release) in [("bill", false), (TOPIC, false), ("bill", true), (TOPIC, true)] {
        let (mock, client) = start().await;
        mock.with_queue(|queue| {
            queue.names.declare("bill", &[TOPIC]);
            queue.policies.insert("bill".to_owned(), v1::QueuePolicy::default());
            queue.names.is_previous_release = is_previous_release;
        });
        let resolved = client.admin().resolve_queue(name).await.unwrap();
        assert_eq!((resolved.exists, resolved.default_topic()), (name == "bill", Ok(TOPIC)));

        let producer = client.producer(ProducerOptions::default()).for_jobs();
        producer.send_job(name, Record::new("a")).await.unwrap().await.unwrap();
        let mut worker = client.queue(name).start().unwrap();
        assert_eq!(receive(&mut worker).await, "a");
        worker.opened().await.unwrap();
        assert_eq!(worker.topics().iter().map(|topic| topic.as_str()).collect::<Vec<_>>(), [TOPIC]);
        assert_eq!(mock.with_queue(|queue| queue.opened[0].group_id.clone()), name);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_worker_waits_for_the_creation_of_its_queue() {
    // In the second case, the topic of that name exists, but workers may not create groups.
    for (name, is_strict) in [("bill", false), (TOPIC, true)] {
        let (mock, client) = start().await;
        mock.with_queue(|queue| queue.names.is_strict = is_strict);
        publish(&client, Record::new("a")).await;
        let mut worker = client.queue(name).start().unwrap();
        let error = worker.opened().await.unwrap_err();
        assert_eq!(error.reason(), Some(Reason::NotFound));
        eventually("further lookups", || (mock.heard("resolve_queue").len() >= 2).then_some(())).await;
        let reason = format!("queue {name} does not exist");
        let notices = worker.take_notices();
        assert!(
            matches!(&notices[..], [Notice::QueueMissing { reason: told }] if told.ends_with(&reason)),
            "{notices:?}"
        );

        mock.with_queue(|queue| queue.names.declare(name, &[TOPIC]));
        assert_eq!(receive(&mut worker).await, "a");
        worker.opened().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_worker_with_topics_neither_resolves_nor_waits() {
    let (mock, client) = start().await;
    mock.with_queue(|queue| queue.names.is_strict = true);
    let mut worker = client.queue("bill").topics([TOPIC]).start().unwrap();
    assert_eq!(worker.receive().await.unwrap_err().reason(), Some(Reason::NotFound));
    assert!(mock.heard("resolve_queue").is_empty());
}

#[tokio::test]
async fn a_skipped_job_fails_alone_and_each_name_is_resolved_once() {
    let (mock, client) = start().await;
    mock.with_queue(|queue| {
        queue.names.declare("bill", &[TOPIC]);
        queue.names.declare("ship", &[TOPIC]);
        queue.names.skipped = Some(("bill", "x"));
    });
    let producer = client.producer(ProducerOptions::default()).for_jobs();
    futures::future::try_join_all(["bill", "bill", "bill"].map(|name| producer.queue_target(name)))
        .await
        .unwrap();
    producer.queue_target("ship").await.unwrap();
    let lookups = mock.heard("get_topic").len();
    let mut deliveries = Vec::new();
    for (name, value) in [("bill", "a"), ("bill", "x"), ("bill", "b"), ("ship", "x"), ("bill", "c")] {
        deliveries.push(producer.send_job(name, Record::new(value)).await.unwrap());
    }
    let results = futures::future::join_all(deliveries).await;
    let outcomes: Vec<_> = results
        .into_iter()
        .map(|result| result.map(|it| it.offset.get()).map_err(|it| it.reason()))
        .collect();
    assert_eq!(outcomes, [Ok(0), Err(Some(Reason::InvalidRecord)), Ok(1), Ok(2), Ok(3)]);
    assert_eq!(mock.values(0), ["a", "b", "x", "c"]);
    assert_eq!((mock.heard("resolve_queue").len(), mock.heard("get_topic").len()), (2, lookups));
}

#[tokio::test]
async fn a_sender_follows_the_creation_and_replacement_of_its_queue() {
    let (mock, client) = start().await;
    let producer = client.producer(ProducerOptions::default()).for_jobs();
    let send = async || producer.send_job("bill", Record::new("a")).await?.await;
    assert_eq!(send().await.unwrap_err().message(), "queue bill does not exist");
    mock.with_queue(|queue| queue.names.declare("bill", &[TOPIC]));
    send().await.unwrap();

    mock.with_queue(|queue| queue.names.declare("bill", &["other", "third"]));
    assert_eq!(send().await.unwrap_err().reason(), Some(Reason::NotFound));
    assert_eq!(send().await.unwrap_err().message(), "several topics");
    assert_eq!(mock.values(0), ["a"]);
}

#[tokio::test]
async fn a_new_queue_has_a_start_and_reports_its_records() {
    let (mock, client) = start().await;
    for time in [1_000, 2_000, 3_000] {
        publish(&client, Record::new("a").timestamp(time)).await;
    }
    let create = async |name: &str, start| {
        let (name, topics) = (name.to_owned(), vec![TOPIC.to_owned()]);
        let (policy, settings) = (QueuePolicy::default(), QueueChanges::default());
        let change = Change::CreateQueue { name, topics, policy, settings, topic: None, start };
        client.admin().change_with_fallback(&change, Confirm::Nothing).await
    };
    for (name, start, count) in
        [("a", QueueStart::Oldest, 3), ("b", QueueStart::At(2_000), 2), ("c", QueueStart::End, 0)]
    {
        assert_eq!(create(name, start).await.unwrap().existing_records, Some(Count::Exact(count)));
    }

    // These nodes would start it at the oldest record.
    mock.with_queue(|queue| queue.names.is_previous_release = true);
    assert_eq!(create("d", QueueStart::End).await.unwrap_err().reason(), Some(Reason::UnsupportedVersion));
    assert!(mock.with_queue(|queue| queue.group("d").is_none()));
}
