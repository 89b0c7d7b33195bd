//! Kafka requests for partition 0 of one topic.

use super::read::{MAX_BYTES, Received, WAIT_MS};
use super::{Input, Node};
use flotilla_types::record::kafka::{Builder, testing};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

const TIMESTAMP: i64 = 1_700_000_000_000;

async fn call(node: &Node, api: (u8, u8), fields: &[&[u8]]) -> Vec<u8> {
    let mut stream = TcpStream::connect(node.addresses.kafka.unwrap()).await.unwrap();
    exchange(&mut stream, api, fields).await.unwrap()
}

/// Returns the response after its correlation ID.
pub(in crate::node::tests) async fn exchange(
    stream: &mut TcpStream,
    (key, version): (u8, u8),
    fields: &[&[u8]],
) -> std::io::Result<Vec<u8>> {
    let frame = [&[0, key, 0, version, 0, 0, 0, 7, 0, 0][..], &fields.concat()].concat();
    stream.set_nodelay(true)?;
    stream.write_u32(frame.len() as u32).await?;
    stream.write_all(&frame).await?;
    let mut response = vec![0; stream.read_u32().await? as usize];
    stream.read_exact(&mut response).await?;
    Ok(response.split_off(4))
}

/// Starts the list of topics, in a request and in its response.
fn partition(topic: &str) -> Vec<u8> {
    [&[0, 0, 0, 1, 0, topic.len() as u8], topic.as_bytes(), &[0, 0, 0, 1, 0, 0, 0, 0]].concat()
}

pub(in crate::node::tests) fn check(from_error_code: &[u8]) -> Result<(), String> {
    match i16::from_be_bytes([from_error_code[0], from_error_code[1]]) {
        0 => Ok(()),
        code => Err(format!("Kafka error {code}")),
    }
}

/// A partition's fields are shorter than the header of a batch.
fn records(from_error_code: &[u8]) -> Result<Received, String> {
    check(from_error_code)?;
    Received::new(from_error_code, (from_error_code.len() > 61).then(String::new))
}

pub(super) async fn produce(node: &Node, topic: &str, input: &Input) -> Result<(), String> {
    let batch = if input.is_traced {
        let headers: Vec<_> =
            input.trace().map(|(name, value)| (name.as_bytes(), Some(value.as_bytes()))).collect();
        let mut builder = Builder::new(TIMESTAMP);
        builder.push(0, 0, None, Some(input.value.as_bytes()), &headers);
        testing::framed(&builder.finish())
    } else {
        testing::batch(&[&input.value], TIMESTAMP, input.is_retried.then_some((7, 0, 0)))
    };
    // No transactional ID, and acks=all.
    let (at, size) = (partition(topic), (batch.len() as u32).to_be_bytes());
    check(&call(node, (0, 8), &[&[0xff; 4], &WAIT_MS.to_be_bytes(), &at, &size, &batch]).await[at.len()..])
}

pub(super) async fn fetch(node: &Node, topic: &str, offset: i64) -> Result<Received, String> {
    let (at, limits) = (partition(topic), [-1, WAIT_MS, 1, MAX_BYTES as i32].map(i32::to_be_bytes));
    records(
        &call(node, (1, 4), &[&limits.concat(), &[1], &at, &offset.to_be_bytes(), &limits[3]]).await
            [4 + at.len()..],
    )
}

pub(in crate::node::tests) fn compact(text: &str) -> Vec<u8> {
    [&[text.len() as u8 + 1], text.as_bytes()].concat()
}

/// Nil for an unknown topic. An isolated node would not respond to Metadata.
pub(in crate::node::tests) fn topic_id(node: &Node, topic: &str) -> Vec<u8> {
    let cluster = node.broker.cluster().0.as_u64_pair().0;
    let id = node.broker.routes().topics.get(topic).map(|route| [cluster, route.id.get()]);
    id.unwrap_or_default().map(u64::to_be_bytes).concat()
}

/// These versions have compact lengths, and end each structure with a zero.
pub(super) async fn share_fetch(node: &Node, topic: &str) -> Result<Received, String> {
    let (name, id) = (compact(topic), topic_id(node, topic));
    let limits = [0, WAIT_MS, 1, MAX_BYTES as i32, 10, 10].map(i32::to_be_bytes).concat();
    let response =
        call(node, (78, 1), &[&[0], &name, b"\x02m", &limits, &[2], &id, &[2, 0, 0, 0, 0, 1, 0, 0, 1, 0]])
            .await;
    check(&response[5..])?;
    records(&response[34..])
}
