//! A Kafka share session for one partition. Every request is a ShareFetch of version 1.

use super::entrances::kafka::{check, compact, exchange, topic_id};
use super::worker::POLL_MS;
use super::{Cell, Leased, Outcome};
use bytes::{Buf, Bytes};
use flotilla_types::NodeId;
use tokio::net::TcpStream;

pub(super) struct Session {
    connection: TcpStream,
    /// The encoded group and member.
    identity: Vec<u8>,
    topic_id: Vec<u8>,
    partition: i32,
    epoch: i32,
}

impl Session {
    pub async fn open(
        cell: &Cell<'_>,
        member: &str,
        (partition, leader): (i32, NodeId),
    ) -> Result<Self, String> {
        let address = cell.ports[leader.get() as usize - 1].1;
        let mut session = Self {
            connection: TcpStream::connect(address).await.map_err(|error| error.to_string())?,
            identity: [compact(&cell.name), compact(member)].concat(),
            topic_id: topic_id(cell.node, &cell.name),
            partition,
            epoch: 0,
        };
        session.call(0, &[1]).await?;
        Ok(session)
    }

    pub async fn fetch(&mut self) -> Result<Vec<Leased>, String> {
        self.call(1, &[1]).await
    }

    pub async fn settle(&mut self, offset: i64, outcome: Outcome) -> Result<(), String> {
        let (offset, kind) = (offset.to_be_bytes(), if outcome == Outcome::Ack { 1 } else { 2 });
        self.call(0, &[&[2_u8][..], &offset, &offset, &[2, kind, 0]].concat()).await.map(drop)
    }

    /// Clients close their session with a former leader, which may be down.
    pub async fn close(mut self) {
        self.epoch = -1;
        self.call(0, &[1]).await.ok();
    }

    async fn call(&mut self, records: i32, acknowledgements: &[u8]) -> Result<Vec<Leased>, String> {
        let limits = [self.epoch, POLL_MS, 1, 1 << 20, records, records].map(i32::to_be_bytes).concat();
        self.epoch += 1;
        let partition = self.partition.to_be_bytes();
        let fields: &[&[u8]] = &[
            &[0],
            &self.identity,
            &limits,
            &[2],
            &self.topic_id,
            &[2],
            &partition,
            acknowledgements,
            &[0, 0, 1, 0],
        ];
        let response =
            exchange(&mut self.connection, (78, 1), fields).await.map_err(|error| error.to_string())?;
        parse(&response)
    }
}

fn parse(mut response: &[u8]) -> Result<Vec<Leased>, String> {
    let rest = &mut response;
    // The header's tags and the throttle time.
    rest.advance(1 + 4);
    status(rest)?;
    // The lease duration, and the lists of one topic and one partition.
    rest.advance(4 + 1 + 16 + 1);
    let partition = rest.get_i32();
    // Of the fetch, and of the acknowledgements.
    status(rest)?;
    status(rest)?;
    // The leader and the batches.
    rest.advance(4 + 4 + 1);
    skip_bytes(rest);
    let mut jobs = Vec::new();
    for _ in 0..length(rest) {
        let (offsets, attempt) = (rest.get_i64()..=rest.get_i64(), i32::from(rest.get_i16()));
        rest.advance(1);
        jobs.extend(offsets.map(|offset| Leased {
            position: (partition, offset),
            attempt,
            id: Bytes::new(),
        }));
    }
    Ok(jobs)
}

fn status(rest: &mut &[u8]) -> Result<(), String> {
    check(rest)?;
    rest.advance(2);
    skip_bytes(rest);
    Ok(())
}

fn skip_bytes(rest: &mut &[u8]) {
    let bytes = length(rest);
    rest.advance(bytes);
}

fn length(rest: &mut &[u8]) -> usize {
    prost::decode_length_delimiter(rest).unwrap().saturating_sub(1)
}
