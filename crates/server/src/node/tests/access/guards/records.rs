//! The rows that store or return records. Each calls the broker as its protocol does.

use super::cell::{Cell, Kind, MAX_WAIT, Response, Row, VALUE_BYTES, rows, text};
use flotilla_broker::browse::Record;
use flotilla_broker::fetch::{self, FetchedPartition};
use flotilla_broker::gateway::{Read, ReadLimits, Subscribe};
use flotilla_broker::produce::{KafkaRequest, KafkaSession};
use flotilla_broker::queue::share::SharePartition;
use flotilla_broker::queue::{Delivery, Event, ListLetters, Open, Room, StreamOptions};
use flotilla_broker::testing::fetch_request;
use flotilla_types::record::kafka::testing;
use flotilla_types::trace::Carried;
use flotilla_types::{Compression, MemberId, Offset, PartitionId};
use std::convert::identity;
use std::sync::Arc;

const ROOM: Room = Room { records: 1, bytes: 1 << 20 };
const FIRST: PartitionId = PartitionId(0);

pub(super) fn all() -> Vec<Row> {
    let on_any_node = [
        rows! { Writing, |_| VALUE_BYTES, |cell, broker, caller|
            ["kafka:write topic"] => produce(cell).await;
            ["kafka:write topic"] => broker.send_records(caller, &cell.topic, &[cell.record()]).await;
            ["kafka:write topic"] => broker.send_record(caller, &cell.topic, &cell.record()).await;
            ["kafka:write topic"] => broker.run_schedule(caller, &cell.name).await;
        },
        rows! { Polling, identity, |cell, broker, caller|
            ["kafka:read topic"] => fetched(&broker.fetch(caller, long_poll(cell)).await.map_err(text)?.partitions[0]);
            ["kafka:read topic"] => read(cell).await;
            ["kafka:read topic", "kafka:read group"] => subscribe(cell).await;
            ["kafka:read topic", "kafka:read group"] => leased(&broker.pull(caller, cell.pull()).await.map_err(text)?);
            ["kafka:read topic", "kafka:read group"] => worker_stream(cell).await;
        },
        rows! { Stored, |found| value_bytes(&found.0), |cell, broker, caller|
            ["kafka:read topic"] => broker.read_record(caller, &cell.topic, FIRST, Offset(0)).await;
        },
    ].concat();
    [
        on_any_node.iter().map(|row| Row { is_forwarded: true, ..*row }).collect(),
        on_any_node,
        rows! { Writing, identity, |cell, broker, caller|
            ["kafka:write topic"] => produce_kafka(cell).await;
        },
        rows! { Polling, identity, |cell, broker, caller|
            ["kafka:read topic"] => fetch_kafka(cell).await;
            ["kafka:read topic", "kafka:read group"] => share_fetch(cell).await;
            ["kafka:read topic", "kafka:read group"] => receive(cell).await;
        },
        rows! { Letter, identity, |cell, broker, caller|
            ["read topic", "read group"] => dead_letters(cell).await;
        },
    ]
    .concat()
}

async fn produce(cell @ Cell { broker, caller, .. }: &Cell) -> Response {
    let batch = cell.batch(Compression::None);
    broker.ready_to_produce(caller).await;
    if caller.forwarding {
        broker.forward_produce(caller, batch, Carried::Absent).await.1.map_err(text)?.await.map_err(text)?;
    } else {
        let permit = broker.admit(batch.body.len(), MAX_WAIT).await.map_err(text)?;
        broker.produce(caller, batch, permit).await.await.map_err(text)?;
    }
    Ok(VALUE_BYTES)
}

async fn produce_kafka(Cell { broker, caller, topic, .. }: &Cell) -> Response {
    let records = testing::batch(&[&"x".repeat(VALUE_BYTES)], 1_700_000_000_000, None);
    broker.ready_to_produce(caller).await;
    let (permit, session) = (broker.admit_frame(records.len()).await, KafkaSession::default());
    let request = KafkaRequest {
        topic: topic.clone(),
        partition: FIRST,
        records,
        timeout: MAX_WAIT,
        client_id: None,
        transactional_id: None,
        waits_for_all: true,
    };
    broker.produce_kafka(caller, &session, request, permit).await.await.map_err(text)?;
    Ok(VALUE_BYTES)
}

async fn fetch_kafka(cell @ Cell { broker, caller, .. }: &Cell) -> Response {
    let partitions = broker.fetch_kafka(caller, long_poll(cell)).await;
    broker.charge_fetch(caller, &partitions);
    fetched(&partitions[0])
}

async fn read(Cell { broker, caller, topic, .. }: &Cell) -> Response {
    let read = Read {
        topic: topic.clone(),
        partition: None,
        cursor: String::new(),
        from: String::new(),
        max_records: 1,
        max_wait: MAX_WAIT,
        filter: None,
        limits: ReadLimits::default(),
    };
    received(broker.read_records(caller, read).await.map_err(text)?.records.first().map(value_bytes))
}

async fn subscribe(Cell { broker, caller, topic, group, .. }: &Cell) -> Response {
    let request = Subscribe {
        group: group.clone(),
        topics: vec![topic.clone()],
        member: None,
        client_id: String::new(),
        start_at_end: false,
        filter: None,
        max_unacknowledged: 0,
        ack_timeout: None,
        limits: ReadLimits::default(),
    };
    let acks = Box::pin(futures::stream::pending());
    let mut updates = Arc::clone(broker).subscribe(caller, request, acks).await.map_err(text)?;
    while let Some(update) = updates.recv().await {
        if let Some((.., record)) = update.map_err(text)?.records.first() {
            return Ok(value_bytes(record));
        }
    }
    received(None)
}

async fn worker_stream(cell @ Cell { broker, caller, .. }: &Cell) -> Response {
    let stream = broker.open_worker_stream(caller, open(cell)).await.map_err(text)?;
    delivered(broker.next_worker_event(caller, &stream, ROOM).await.map_err(text)?)
}

async fn receive(cell @ Cell { broker, caller, .. }: &Cell) -> Response {
    let receiver = broker.receive(caller, open(cell)).await.map_err(text)?;
    delivered(broker.receive_next(caller, &receiver, ROOM).await.map_err(text)?)
}

async fn share_fetch(Cell { broker, caller, topic, queue, .. }: &Cell) -> Response {
    broker.permit_share_session(caller, queue).map_err(text)?;
    let mut session = broker.open_share_session(caller, queue.clone(), &MemberId::new("m").unwrap());
    session
        .add(
            [SharePartition {
                topic: topic.clone(),
                topic_id: broker.routes().topics[topic].id,
                partition: FIRST,
            }]
            .into(),
        )
        .unwrap();
    let acquired =
        session.fetch(caller, ROOM, MAX_WAIT).await.0.into_values().next().transpose().map_err(text)?;
    received(acquired.map(|_| VALUE_BYTES))
}

async fn dead_letters(Cell { broker, caller, topic, queue, .. }: &Cell) -> Response {
    let page = broker.list_dead_letters(caller, queue, topic, ListLetters::default()).await.map_err(text)?;
    received(page.letters.first().map(|letter| letter.record.len()))
}

fn long_poll(cell: &Cell) -> fetch::Request {
    fetch::Request { max_wait: MAX_WAIT, ..fetch_request(&[(&cell.topic, 0, 0)]) }
}

fn open(cell: &Cell) -> Open {
    let (partitions, options) = (vec![(cell.topic.clone(), FIRST)], StreamOptions::default());
    Open { group: cell.queue.clone(), member: None, partitions, held: Vec::new(), filter: None, options }
}

fn fetched(partition: &FetchedPartition) -> Response {
    partition.batches.first().map(|batch| batch.body.len()).ok_or_else(|| text(&partition.error))
}

fn delivered(event: Event) -> Response {
    if let Event::Records(deliveries) = &event { leased(deliveries) } else { Err(text(event)) }
}

fn leased(deliveries: &[Delivery]) -> Response {
    received(deliveries.first().map(|delivery| delivery.record.len()))
}

fn value_bytes(record: &Record) -> usize {
    record.value.as_ref().map_or(0, |value| value.len())
}

fn received(bytes: Option<usize>) -> Response {
    bytes.ok_or_else(|| "no records".to_owned())
}
