//! Inputs that are right: where a fuzzer begins, and what the corpus test bends.

use flotilla_machine::partitions::Marker;
use flotilla_machine::queue::{self, End, Policy, Settlement};
use flotilla_machine::{Append, Command, Kind, Shard};
use flotilla_proto::convert::records::batch_to_wire;
use flotilla_proto::v1;
use flotilla_types::{
    Batch, BatchHeader, Compression, GroupId, LogId, LogIndex, Offset, ProducerEpoch, ProducerId,
    ProducerStamp, Sequence, Term, compression,
};
use prost::Message;

fn records(count: usize) -> Vec<u8> {
    let record = |number: usize| v1::Record {
        value: Some(format!("value {number}").into_bytes().into()),
        headers: vec![v1::Header { key: "kind".to_owned(), value: b"order".to_vec().into() }],
        message_id: Some(format!("id-{number}")),
        ..v1::Record::default()
    };
    v1::Records { records: (0..count).map(record).collect() }.encode_to_vec()
}

fn header(count: u32, producer: Option<u64>) -> BatchHeader {
    let stamp =
        |id| ProducerStamp { id: ProducerId(id), epoch: ProducerEpoch(0), base_sequence: Sequence(0) };
    BatchHeader { producer: producer.map(stamp), ..BatchHeader::new(count) }
}

fn produce() -> v1::ProduceRequest {
    let body: bytes::Bytes = records(3).into();
    let header = header(3, Some(7)).with_checksum(&body);
    v1::ProduceRequest {
        correlation_id: 1,
        topic: "fuzzed".into(),
        batch: Some(batch_to_wire(&Batch { header, body })),
        timeout_ms: 1000,
        ..v1::ProduceRequest::default()
    }
}

fn topic() -> v1::Topic {
    let config = v1::TopicConfig { retention_bytes: 1 << 20, ..v1::TopicConfig::default() };
    v1::Topic { topic: "fuzzed".into(), partition_count: 2, config: Some(config), ..v1::Topic::default() }
}

fn fetch() -> v1::FetchRequest {
    let partition = v1::FetchPartition { topic: "fuzzed".into(), ..v1::FetchPartition::default() };
    v1::FetchRequest { partitions: vec![partition], max_wait_ms: 10, ..v1::FetchRequest::default() }
}

fn heartbeat() -> v1::HeartbeatRequest {
    v1::HeartbeatRequest { group_id: "fuzzers".into(), member_id: "one".into(), ..Default::default() }
}

fn receive() -> v1::ReceiveRequest {
    use v1::receive_request::{Open, Request};
    let open = Open {
        group_id: "workers".into(),
        member_id: "one".into(),
        partitions: vec![v1::TopicPartition { topic: "fuzzed".into(), partition: 0 }],
        credit: Some(v1::Credit { records: 2, bytes: 1 << 20 }),
        ..Open::default()
    };
    v1::ReceiveRequest { request: Some(Request::Open(open)) }
}

fn settle() -> v1::SettleRequest {
    use v1::settle_request::{Outcome, Settlement};
    let settlement = |outcome: Outcome| Settlement {
        delivery_id: vec![1u8; 41].into(),
        outcome: outcome.into(),
        reason: "no".into(),
        ..Settlement::default()
    };
    let settlements = [Outcome::Ack, Outcome::Retry, Outcome::Extend].map(settlement).into();
    v1::SettleRequest { group_id: "workers".into(), settlements }
}

/// For [`crate::requests`].
pub fn requests() -> Vec<Vec<u8>> {
    let kind = |kind: u8, bytes: Vec<u8>| [vec![kind], bytes].concat();
    let create = v1::CreateTopicRequest { topic: Some(topic()), validate_only: false };
    vec![
        kind(0, produce().encode_to_vec()),
        kind(2, fetch().encode_to_vec()),
        kind(4, create.encode_to_vec()),
        kind(8, heartbeat().encode_to_vec()),
        kind(11, receive().encode_to_vec()),
        kind(12, settle().encode_to_vec()),
    ]
}

/// For [`crate::batches`].
pub fn batches() -> Vec<Vec<u8>> {
    let plain = records(20);
    (0..3)
        .filter_map(|number| {
            let codec = Compression::from_number(number)?;
            let body = compression::compress(codec, &plain);
            Some([&[number, 20, 0][..], &body].concat())
        })
        .collect()
}

fn commands() -> Vec<Command> {
    let append = |sequence: u64| {
        let body = records(3);
        let mut header = header(3, Some(7));
        header.producer =
            header.producer.map(|stamp| ProducerStamp { base_sequence: Sequence(sequence), ..stamp });
        Append {
            append_time: 5,
            expected_offset: None,
            batch: header.with_checksum(&body),
            body_bytes: body.len() as u32,
            message_ids: vec![(0, 99)],
            dedup_window_ms: Some(1000),
            joins: None,
            max_timestamp: None,
            any_sequence: false,
        }
    };
    let end = Marker { producer: ProducerId(7), epoch: ProducerEpoch(0), commit: true, now: 9 };
    let group = || GroupId::new("workers").expect("a valid name");
    let policy = Some(Policy { max_deliveries: 3, ..Policy::default() });
    let ended = |offset, how| Settlement::End { offset: Offset(offset), since: LogIndex(0), how };
    let settlements = vec![
        ended(1, End::Acknowledged),
        ended(3, End::Failed { delay_ms: 5, reason: "no".into(), delivered_at: 8 }),
        Settlement::Finish { from: Offset(4), to: Offset(5) },
        Settlement::Reopen { offset: Offset(4) },
    ];
    vec![
        Command::Append(append(0)),
        Command::Append(append(3)),
        Command::Append(append(3)),
        Command::AppendRound(vec![append(3), append(6)]),
        Command::Checkpoint { now: 7 },
        Command::EndTransaction(end),
        Command::Queue(queue::Command::Old(queue::OldCommand::Configure { group: group(), policy, now: 8 })),
        Command::Queue(queue::Command::Settle { group: group(), settlements, reach: Offset(6), now: 8 }),
        Command::Trim { log_start: Offset(2), now: 8 },
    ]
}

/// For [`crate::entries`].
pub fn entries() -> Vec<Vec<u8>> {
    let encoded = commands().into_iter().flat_map(|command| {
        let bytes = command.encode();
        [&(bytes.len() as u16).to_le_bytes()[..], &bytes].concat()
    });
    let mut all = vec![[vec![0], encoded.collect()].concat()];
    all.extend(flotilla_raft::hostile::frames().into_iter().map(|frame| [vec![1], frame].concat()));
    all.extend(flotilla_store::hostile::rows().into_iter().map(|row| [vec![2], row].concat()));
    all
}

/// For [`crate::snapshots`].
pub fn snapshots() -> Vec<Vec<u8>> {
    let mut shard = Shard::new(Kind::Partition);
    for (index, command) in (1..).zip(commands()) {
        let at = LogId { term: Term(1), index: LogIndex(index) };
        shard.apply(at, &command).expect("a good command");
    }
    vec![flotilla_raft::hostile::snapshot_of(&shard)]
}

/// For [`crate::files`].
pub fn files() -> Vec<Vec<u8>> {
    let (identity, marker) = flotilla_store::hostile::files();
    let peers = format!("2 {}\n", uuid::Uuid::from_u128(7));
    vec![[vec![0], identity].concat(), [vec![1], marker].concat(), [vec![2], peers.into_bytes()].concat()]
}

/// For [`crate::settings`].
pub fn settings() -> Vec<Vec<u8>> {
    vec![
        include_bytes!("../../../deploy/config/node.toml").to_vec(),
        b"node_id = 1\n[store]\nmemory = \"64MiB\"\n".to_vec(),
    ]
}

fn call(method: &str, message: Vec<u8>) -> Vec<u8> {
    let at = crate::calls::METHODS.iter().position(|name| name.ends_with(method));
    let mut bytes = vec![at.unwrap_or_else(|| panic!("unknown method {method}")) as u8];
    bytes.extend((message.len() as u16).to_le_bytes());
    bytes.extend(message);
    bytes
}

fn messaging_calls() -> Vec<u8> {
    let record = v1::NewRecord { message_id: Some("one".into()), partition: Some(0), ..Default::default() };
    let send = v1::SendRequest { topic: "fuzzed".into(), records: vec![record], queue: String::new() };
    let read =
        v1::ReadRequest { topic: "fuzzed".into(), max_records: 2, max_wait_ms: 10, ..Default::default() };
    let open =
        v1::Subscription { group_id: "readers".into(), topics: vec!["fuzzed".into()], ..Default::default() };
    let subscribe = v1::SubscribeRequest { open: Some(open), ..Default::default() };
    [
        call("/Send", send.encode_to_vec()),
        call("/Read", read.encode_to_vec()),
        call("/Subscribe", subscribe.encode_to_vec()),
    ]
    .concat()
}

fn schema_calls(format: v1::SchemaFormat, definition: &str) -> Vec<u8> {
    let schema = Some(v1::Schema {
        subject: format.as_str_name().into(),
        format: format.into(),
        definition: definition.into(),
        ..Default::default()
    });
    let register = v1::RegisterSchemaRequest { schema: schema.clone(), ..Default::default() };
    let check = v1::CheckCompatibilityRequest { schema, ..Default::default() };
    [call("/RegisterSchema", register.encode_to_vec()), call("/CheckCompatibility", check.encode_to_vec())]
        .concat()
}

/// For [`crate::calls`].
pub fn calls() -> Vec<Vec<u8>> {
    let create = call(
        "/CreateTopic",
        v1::CreateTopicRequest { topic: Some(topic()), validate_only: false }.encode_to_vec(),
    );
    let log = [
        create.clone(),
        call("/Produce", produce().encode_to_vec()),
        call("/Fetch", fetch().encode_to_vec()),
    ];
    let (group_id, topic) = (String::from("workers"), String::from("fuzzed"));
    let pull = v1::PullRequest {
        group_id: group_id.clone(),
        topic: topic.clone(),
        max_records: 1,
        max_wait_ms: 10,
        ..Default::default()
    };
    let letters = v1::ListDeadLettersRequest { group_id, topic, ..Default::default() };
    let queue = [
        create.clone(),
        call("/Produce", produce().encode_to_vec()),
        call("/Pull", pull.encode_to_vec()),
        call("/Receive", receive().encode_to_vec()),
        call("/Settle", settle().encode_to_vec()),
        // What these four are asked begins alike.
        call("/ListDeadLetters", letters.encode_to_vec()),
        call("/ReplayDeadLetters", letters.encode_to_vec()),
        call("/PurgeDeadLetters", letters.encode_to_vec()),
        call("/Stats", letters.encode_to_vec()),
    ];
    let messaging = [create.clone(), messaging_calls()];
    let schemas = [
        schema_calls(v1::SchemaFormat::Protobuf, r#"syntax = "proto3"; message A { int32 a = 1; }"#),
        schema_calls(
            v1::SchemaFormat::JsonSchema,
            r#"{"properties":{"a":{"type":"integer"}},"required":["a"]}"#,
        ),
        schema_calls(
            v1::SchemaFormat::Avro,
            r#"{"type":"record","name":"A","fields":[{"name":"a","type":"int"}]}"#,
        ),
    ];
    let group = [create, call("/Heartbeat", heartbeat().encode_to_vec()), call("/GetGroup", Vec::new())];
    let all = crate::calls::METHODS.chunks(crate::calls::CALLS_MAX);
    let all = all.map(|some| some.iter().flat_map(|method| call(method, Vec::new())).collect());
    [log.concat(), group.concat(), queue.concat(), messaging.concat()]
        .into_iter()
        .chain(schemas)
        .chain(all)
        .collect()
}
