//! Produces records of 1 KiB to three real nodes, with and without full validation, in each schema format. Both variants
//! send the same bytes and run in turns. `FLOTILLA_BIN` selects a directory with prebuilt binaries.

#![allow(clippy::disallowed_methods, reason = "a benchmark measures real time")]

mod cluster;

use bytes::Bytes;
use cluster::{Nodes, Result, spread};
use flotilla_client::admin::{NewSchema, SchemaFormat};
use flotilla_client::{Client, NewTopic, ProducerOptions, Record};
use flotilla_schema::{Codec, Format, Schema};
use flotilla_types::random::{Random, Seeded};
use flotilla_types::topic::TopicSettings;
use serde_json::json;
use std::time::Instant;

const RECORDS: usize = 100_000;
const ROUNDS: usize = 7;
const VALUE_BYTES: usize = 1024;
/// More than a batch holds, so that compression finds no repeated value.
const DISTINCT_VALUES: usize = 2_000;

const JSON_SCHEMA: &str = r#"{"type": "object", "required": ["id", "customer", "items"], "properties": {
    "id": {"type": "integer"}, "customer": {"type": "string"}, "note": {"type": "string"},
    "items": {"type": "array", "items": {"type": "object", "required": ["sku", "quantity", "cents"], "properties": {
        "sku": {"type": "string"}, "quantity": {"type": "integer", "minimum": 1}, "cents": {"type": "integer"}}}}}}"#;
const PROTOBUF: &str = "syntax = 'proto3';
    message Order { int64 id = 1; string customer = 2; string note = 3; repeated Item items = 4; }
    message Item { string sku = 1; int32 quantity = 2; int64 cents = 3; }";
const AVRO: &str = r#"{"type": "record", "name": "Order", "fields": [
    {"name": "id", "type": "long"}, {"name": "customer", "type": "string"}, {"name": "note", "type": "string"},
    {"name": "items", "type": {"type": "array", "items": {"type": "record", "name": "Item", "fields": [
        {"name": "sku", "type": "string"}, {"name": "quantity", "type": "int"}, {"name": "cents", "type": "long"}]}}}]}"#;

#[tokio::main]
async fn main() -> Result<()> {
    let (_nodes, client) = Nodes::start().await?;
    println!("| format | records/s without validation | with validation | ratio: median (range) |");
    println!("| --- | ---: | ---: | ---: |");
    for (format, api_format, definition) in [
        (Format::JsonSchema, SchemaFormat::JsonSchema, JSON_SCHEMA),
        (Format::Protobuf, SchemaFormat::Protobuf, PROTOBUF),
        (Format::Avro, SchemaFormat::Avro, AVRO),
    ] {
        let name = format.name();
        let id = client
            .admin()
            .register_schema(&NewSchema::new(name, api_format, definition), false)
            .await?
            .schema_id;
        let (schema, random) = (Schema::parse(format, definition, &[])?, Seeded::new(1));
        let codec = schema.codec(&[])?;
        let values = (0..DISTINCT_VALUES).map(|_| order(codec, &random)).collect::<Result<Vec<_>>>()?;
        let mut rounds = [[0.0; 2]; ROUNDS];
        for (round, rates) in rounds.iter_mut().enumerate() {
            for index in [round % 2, 1 - round % 2] {
                let topic = format!("{name}-{round}-{index}");
                rates[index] = produce(&client, &topic, (index == 1).then_some(name), id, &values).await?;
            }
        }
        let [plain, validated] = [0, 1].map(|index: usize| spread(rounds.map(|rates| rates[index]))[1]);
        let [low, ratio, high] = spread(rounds.map(|rates| rates[1] / rates[0]));
        println!("| {name} | {plain:.0} | {validated:.0} | {ratio:.2} ({low:.2} to {high:.2}) |");
    }
    Ok(())
}

/// An order with ten items and 33 scalar fields. Its note pads it to the same size in every format.
fn order(codec: Codec<'_>, random: &Seeded) -> Result<Bytes> {
    let text = |len: usize| (0..len).map(|_| char::from(b'a' + random.below(26) as u8)).collect::<String>();
    let item =
        |_| json!({ "sku": text(16), "quantity": 1 + random.below(9), "cents": random.below(100_000) });
    let items: Vec<_> = (0..10).map(item).collect();
    // From this length on, the note's length prefix has a constant size.
    let note_bytes = 128;
    let mut order = json!({ "id": random.below(1 << 40), "customer": text(24), "note": text(note_bytes), "items": items });
    let missing = VALUE_BYTES - codec.encode(order.to_string().as_bytes())?.len();
    order["note"] = text(note_bytes + missing).into();
    let value = codec.encode(order.to_string().as_bytes())?;
    assert_eq!(value.len(), VALUE_BYTES);
    Ok(value.into())
}

/// Returns the rate of acknowledged records in a new topic.
async fn produce(
    client: &Client,
    topic: &str,
    subject: Option<&str>,
    id: i32,
    values: &[Bytes],
) -> Result<f64> {
    let mut settings = TopicSettings::default();
    if let Some(subject) = subject {
        settings.schema_subject = Some(subject.parse()?);
    }
    client.admin().create_topic_with(&NewTopic::new(topic, 1, 3), &settings, false).await?;
    let producer = client.producer(ProducerOptions::default());
    // The election and the compilation of the schema are not measured.
    producer.send(topic, Record::new(values[0].clone()).schema_id(id)).await?.await?;
    let invalid = producer.send(topic, Record::new(vec![0xff]).schema_id(id)).await?.await;
    assert_eq!(invalid.is_err(), subject.is_some(), "only one variant validates");
    let (started, mut deliveries) = (Instant::now(), Vec::with_capacity(RECORDS));
    for value in values.iter().cycle().take(RECORDS) {
        deliveries.push(producer.send(topic, Record::new(value.clone()).schema_id(id)).await?);
    }
    for delivery in deliveries {
        delivery.await?;
    }
    let rate = RECORDS as f64 / started.elapsed().as_secs_f64();
    client.admin().delete_topic(topic).await?;
    Ok(rate)
}
