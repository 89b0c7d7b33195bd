//! Pins the bytes of every request and response between nodes, so that different releases interoperate.
//!
//! A line of `testdata/peer_calls.txt` never changes. To add the lines of a new request, add a sample and run the test
//! with `GOLDEN=write`.

use super::super::events;
use crate::forward::{self, decode, decode_answer, encode, encode_answer};
use crate::{admin, groups, queue, transactions};
use bytes::Bytes;
use flotilla_types::{Action, Failure, LeaderHint, NodeId, Reason, Term};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::time::Duration;

const PATH: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/testdata/peer_calls.txt");

#[test]
fn requests_and_responses_keep_their_bytes() {
    let mut samples = Samples::default();
    samples.admin();
    samples.groups();
    samples.transactions();
    samples.queues();
    samples.events();
    samples.failure();
    let lines: Vec<String> = samples.0.iter().map(|line| format!("{}\t{}", line.name, line.json)).collect();
    if std::env::var("GOLDEN").is_ok_and(|mode| mode == "write") {
        std::fs::write(PATH, lines.join("\n") + "\n").unwrap();
    }
    let golden = std::fs::read_to_string(PATH).unwrap();
    assert_eq!(golden.lines().count(), lines.len(), "{PATH} has one line for each sample");
    for ((golden, line), sample) in golden.lines().zip(&lines).zip(&samples.0) {
        assert_eq!(line, golden);
        let (name, json) = golden.split_once('\t').unwrap();
        let again = (sample.transcode)(format!("\x01{json}").as_bytes());
        assert_eq!(json_of(&again), json, "{name} changes when it is decoded and encoded");
    }
}

struct Line {
    name: String,
    json: String,
    /// Decodes a message and encodes it again.
    transcode: fn(&[u8]) -> Bytes,
}

#[derive(Default)]
struct Samples(Vec<Line>);

impl Samples {
    fn push(&mut self, name: String, bytes: &[u8], transcode: fn(&[u8]) -> Bytes) {
        self.0.push(Line { name, json: json_of(bytes), transcode });
    }

    fn add<C, A>(&mut self, name: &str, request: C, response: A)
    where
        C: Serialize + DeserializeOwned,
        A: Serialize + DeserializeOwned,
    {
        self.push(format!("{name} request"), &encode(&request), |bytes| encode(&decode::<C>(bytes).unwrap()));
        self.push(format!("{name} response"), &encode_answer(Ok(response)), |bytes| {
            encode_answer(Ok(decode_answer::<A>(bytes).unwrap()))
        });
    }

    fn admin(&mut self) {
        use admin::{Answer, Call};
        let done = || Answer::Done { version: of(41) };
        let changed = || Answer::Topic { topic: of(topic()), version: of(41) };
        let create = Call::CreateTopic { topic: of(topic()), validate_only: true, request: u128::MAX };
        self.add("CreateTopic", create, changed());
        let update =
            Call::UpdateTopic { topic: of(topic()), id: of(7), fields: of(["labels"]), validate_only: true };
        self.add("UpdateTopic", update, changed());
        self.add("DeleteTopic", Call::DeleteTopic { name: of("orders"), id: of(7) }, done());
        self.add("Trim", Call::Trim { shard: of(1024), before: of(9) }, Answer::Trimmed { log_start: of(8) });
        let register = Call::RegisterNode {
            id: of(2),
            peer: of("127.0.0.1:7502"),
            client: of("127.0.0.1:7402"),
            rack: of("east"),
            store: of("00000000-0000-0000-0000-000000000007"),
        };
        self.add("RegisterNode", register, done());
        let ids = Answer::ProducerIds { first: of(3000), count: 999 };
        self.add("AllocateProducerIds", Call::AllocateProducerIds { count: 1000 }, ids);
        self.add("Version", Call::Version, Answer::Version { version: of(41) });
        self.add("Report", Call::Report { shards: of([1024, 1025]) }, Answer::Report(of(report())));
        self.add("Transfer", Call::Transfer { shard: of(1024), to: of(2) }, done());
        for (name, change) in access_changes() {
            self.add(&format!("Access.{name}"), Call::Access(of(change)), Answer::Access(of(access())));
        }
        self.add("Reach", Call::Reach { version: of(40) }, done());
        self.add("Prefer", Call::Prefer { shard: of(1024), leader: of(2) }, done());
        self.add("UpdateFeatures.Hold", Call::UpdateFeatures(of("Hold")), done());
        let finalize = Call::UpdateFeatures(of(json!({"Finalize": {"without": [3]}})));
        self.add("UpdateFeatures.Finalize", finalize, done());
        self.add("Clock", Call::Clock, Answer::Clock(of(json!({"system": 1001, "verified": 1002}))));
        let reset = Call::ResetLogTime { validate_only: true };
        self.add("ResetLogTime", reset, Answer::LogsAhead(of([(1024, 60_000)])));
    }

    fn groups(&mut self) {
        use groups::{Answer, Call, PeerAnswer, PeerCall};
        let mut add = |name: &str, call: Call, answer: Answer| {
            let (call, answer) = (PeerCall::Group(Box::new(call)), PeerAnswer::Group(Box::new(answer)));
            self.add(&format!("Group.{name}"), call, answer);
        };
        add("Heartbeat", Call::Heartbeat(of(heartbeat())), Answer::Heartbeat(of(assignment())));
        add("Commit", Call::Commit(of(commit())), Answer::Committed(of([partition_failure()])));
        let fetch =
            json!({"group": "g", "partitions": [["orders", 1]], "member_epoch": 3, "require_stable": true});
        let fetched = json!({"offsets": [offset()], "errors": [partition_failure()]});
        add("Fetch", Call::Fetch(of(fetch)), Answer::Fetched(of(fetched)));
        let list = Call::List { coordinator: 2, after: of("f"), limit: 10, filter: of("state=STABLE") };
        add("List", list, Answer::Listed { groups: of([group()]), more: true });
        add("Get", Call::Get { group: of("g") }, Answer::Group(of(group())));
        let update = json!({"group": "g", "fields": ["paused_until"], "paused_until": 1001});
        add("Update", Call::Update(of(update)), Answer::Group(of(group())));
        add("Delete", Call::Delete { group: of("g"), force: true }, Answer::Deleted);
        let delete = json!({"group": "g", "topic": "orders", "partitions": [1]});
        add("DeleteOffsets", Call::DeleteOffsets(of(delete)), Answer::OffsetsDeleted(4));
        let seek = json!({"group": "g", "partitions": [["orders", 1]], "to": {"ShiftBy": -5}, "validate_only": true});
        let moved = json!({"topic": "orders", "partition": 1, "from": 4, "to": 2, "clamped_from": -1});
        let sought = json!({"moves": [moved], "errors": [partition_failure()]});
        add("Seek", Call::Seek(of(seek)), Answer::Sought(of(sought)));
        let finding =
            json!({"partition": ["orders", 1], "cause": "PAUSED", "detail": "paused", "since": 1001});
        add("Explain", Call::Explain { group: of("g") }, Answer::Explained(of([finding])));
        let gone =
            json!({"group": "g", "member": "m", "call": [2, 9], "is_static": true, "is_between": true});
        add("Disconnected", Call::Disconnected(of(gone)), Answer::Noted);
        let end = Call::EndTransaction { group: of("g"), producer: of(5), epoch: of(6), commit: true };
        add("EndTransaction", end, Answer::TransactionEnded);

        let asked = json!([[1024, "Ends"], [1025, {"TimeOf": 4}], [1026, {"OffsetAt": 1001}]]);
        let end = json!({"log_start": 1, "high_watermark": 9, "last_stable": 8, "time": 1001, "offset": 4});
        self.add("Ends", PeerCall::Ends { asked: of(asked) }, PeerAnswer::Ends(of([(1024, end)])));
        let times = PeerAnswer::Times(of([(1024, 4, 1001)]));
        self.add("Times", PeerCall::Times { asked: of([(1024, 4)]) }, times);
        let blocker = json!({"id": "t", "producer": 5, "epoch": 6, "since": 1001, "records": 3});
        let blockers = PeerAnswer::Blockers(of([(1024, blocker)]));
        self.add("Blockers", PeerCall::Blockers { shards: of([1024]) }, blockers);
        self.add("QueueGroup", PeerCall::QueueGroup { group: of("g") }, PeerAnswer::QueueGroup(of(1024)));
    }

    fn transactions(&mut self) {
        use transactions::{Answer, Call, InitProducer, PeerAnswer, PeerCall};
        let mut add = |name: &str, call: Call, answer: Answer| {
            let call = PeerCall::Transaction(Box::new(call), 1500);
            self.add(&format!("Transaction.{name}"), call, PeerAnswer::Transaction(Box::new(answer)));
        };
        let producer = || Answer::Producer { producer: of(5), epoch: of(7) };
        let init = InitProducer { id: of("t"), timeout: of(secs(60)), claim: of((5, 6)), request: u128::MAX };
        add("Init", Call::Init(init), producer());
        let join = Call::Join { holder: of(holder()), partitions: of([(1024, 7, 1)]), groups: of(["g"]) };
        add("Join", join, Answer::Joined);
        add("End", Call::End { holder: of(holder()), commit: true }, producer());
        add("Get", Call::Get { id: of("t") }, Answer::Transaction(of(transaction())));
        add("Abort", Call::Abort { id: of("t") }, Answer::Transaction(of(transaction())));
        let list = Call::List { coordinator: 2, after: of("s"), limit: 10, filter: of("age>5m") };
        add("List", list, Answer::Listed { transactions: of([transaction()]), more: true });

        let mark = json!({"shard": 1024, "producer": 5, "epoch": 6, "commit": true});
        self.add("Mark", PeerCall::Mark { marks: of([mark]) }, PeerAnswer::Marked(of([1024])));
    }

    fn queues(&mut self) {
        use queue::{Answer, Call, PeerCall};
        let mut add = |name: &str, call: Call, answer: Answer| {
            self.add(&format!("Queue.{name}"), PeerCall::Queue(Box::new(call)), answer);
        };
        let take =
            Call::Take { group: of("g"), shards: of([1024]), records: 10, bytes: 4096, lease: of(secs(30)) };
        add("Take", take, Answer::Taken(of([delivery()])));
        add("Wait", Call::Wait { group: of("g"), shards: of([1024]), most: secs(5) }, Answer::Done);
        let settlement = json!({"id": "AQID", "outcome": "Retry", "delay": secs(2), "reason": "busy", "unprocessed": true});
        let settle = Call::Settle { group: of("g"), shard: of(1024), settlements: of([settlement]) };
        add("Settle", settle, Answer::Settled(of([None, Some(failure())])));
        add("Stats", Call::Stats { group: of("g"), shards: of([1024]) }, Answer::Stats(of([summary()])));
        let listed = || of([json!({"group": "g", "topics": ["orders"], "is_used": true, "lag": 3})]);
        add("List", Call::List { after: of("f"), limit: 10, shard: None }, Answer::Listed(listed()));
        add("List.Shard", Call::List { after: None, limit: 10, shard: of(1024) }, Answer::Listed(listed()));
        add(
            "Configure",
            Call::Configure { group: of("g"), shard: of(1024), policy: of(policy()) },
            Answer::Done,
        );
        add("Policy", Call::Policy { group: of("g"), shard: of(1024) }, Answer::Policy(of(policy())));
        add("Delete", Call::Delete { group: of("g"), shard: of(1024) }, Answer::Done);
        let record = json!({"id": 77, "timestamp": 1001, "record": "AQID"});
        add("Append", Call::Append { shard: of(1024), records: of([record]) }, Answer::Done);
        let read = Answer::Read(of([None, Some(json!({"timestamp": 1001, "record": "AQID"}))]));
        add("Read", Call::Read { shard: of(1024), offsets: of([3, 4]) }, read);
        let list = json!({
            "group": "g", "topic": "orders", "filter": "cause=REJECTED", "offsets": [4], "page_size": 10,
            "from": 2, "below": 9,
        });
        let page = json!({"letters": [dead_letter()], "next": 5, "total": 2, "end": 9});
        add("Letters", Call::Letters { shard: of(1024), list: of(list) }, Answer::Letters(of(page)));
        add("Finish", Call::Finish { group: of("g"), shard: of(1024), offsets: of([3, 4]) }, Answer::Done);
        let reopen = Call::Reopen { group: of("g"), shard: of(1024), offsets: of([3, 4]) };
        add("Reopen", reopen, Answer::Reopened(of([4])));
    }

    fn events(&mut self) {
        let event = json!({
            "time": 1001, "kind": "LEADER_CHANGE", "node": 2, "message": "elected", "attributes": [["shard", "1"]],
        });
        let response = events::PeerAnswer::Events { events: of([event]), last: 9 };
        self.add("Events", events::PeerCall::Events { after: Some(8), wait_ms: 10_000 }, response);
    }

    fn failure(&mut self) {
        let leader = LeaderHint { node: NodeId(2), endpoint: "127.0.0.1:7402".to_owned(), term: Term(3) };
        let failure = Failure::new(Reason::NotLeader, "led by another node")
            .action(Action::Retry)
            .retry_after(Duration::from_millis(200))
            .leader(Some(leader))
            .with("partition", 1)
            .outcome_unknown();
        self.push("Failure".to_owned(), &encode_answer::<()>(Err(failure)), |bytes| {
            let Err(forward::Error::Refused(failure)) = decode_answer::<()>(bytes) else {
                panic!("{bytes:?}")
            };
            encode_answer::<()>(Err(*failure))
        });
    }
}

/// The JSON of a message, after its version byte.
fn json_of(message: &[u8]) -> String {
    assert_eq!(message[0], 1);
    String::from_utf8(message[1..].to_vec()).unwrap()
}

/// Builds a field's value from anything with the same JSON form. This also reaches types with private fields.
#[track_caller]
fn of<T: DeserializeOwned>(value: impl Serialize) -> T {
    serde_json::from_str(&serde_json::to_string(&value).unwrap()).unwrap()
}

fn secs(seconds: u64) -> Duration {
    Duration::new(seconds, 500)
}

fn topic() -> Value {
    let config = json!({
        "retention_ms": 60_000, "retention_unlimited": false, "retention_bytes": 4096, "max_batch_bytes": 1024,
        "dedup_window_ms": 5000, "trace_sample_ratio": 0.25,
    });
    json!({
        "name": "orders", "id": 7, "partition_count": 3, "replication_factor": 2, "config": config,
        "labels": {"team": "blue"}, "created_at": 1001,
    })
}

fn report() -> Value {
    let replica = json!({"node": 3, "role": "Follower", "matched": 40, "lag_entries": 1, "lag_ms": 20});
    let led = json!({
        "shard": 1024, "leader": 2, "term": 3, "replicas": [replica], "log_start": 1, "last_stable": 8,
        "high_watermark": 9, "size_bytes": 4096,
    });
    json!({
        "node": 2, "led": [led], "disk": "Room", "disk_free": 10, "disk_total": 20, "disk_error": "slow",
        "broken": {"1025": "halted"}, "suspect": {"1026": "checksum"}, "reverted": [[1027, 3, "lost"]],
        "orphans": [1028], "quarantine": "copied", "in_flight_bytes": 512, "is_open": true, "non_members": [4],
        "clock": {"Offset": 700}, "logs_ahead": [[1024, 60_000]], "past_retention": [[1024, "g", 5]],
    })
}

fn access_changes() -> [(&'static str, Value); 6] {
    let new = json!({"id": 11, "hash": vec![7; 32], "lifetime": secs(3600)});
    let rule = json!({"principal": "billing", "resource": "topic:orders.*", "operations": "read,write"});
    let quota = json!({"produce_bytes": 1, "fetch_bytes": 2, "requests": 3});
    [
        ("CreateToken", json!({"CreateToken": {"new": new, "principal": "billing"}})),
        ("RotateToken", json!({"RotateToken": {"new": new, "old": 10, "overlap": secs(60)}})),
        ("RevokeToken", json!({"RevokeToken": {"id": 11}})),
        ("Grant", json!({"Grant": rule})),
        ("Revoke", json!({"Revoke": rule})),
        ("SetQuota", json!({"SetQuota": {"principal": "billing", "quota": quota}})),
    ]
}

fn access() -> Value {
    let token = json!({"id": 11, "principal": "billing", "created_at": 1, "expires_at": 3, "revoked_at": 2});
    json!({"token": token, "operations": "read,write", "version": 41})
}

fn heartbeat() -> Value {
    let subscription = json!({
        "topics": ["orders"], "pattern": "logs.*", "assignor": "uniform", "rack": "east",
        "rebalance_timeout": secs(30), "client_id": "billing",
    });
    json!({
        "group": "g", "member": "m", "member_epoch": 3, "instance": "i", "subscription": subscription,
        "owned": [["orders", 1]], "leave": "Temporarily", "max_wait": secs(5), "peer": "127.0.0.1:5000",
        "call": [2, 9], "number": 4, "start_at_end": true,
    })
}

fn assignment() -> Value {
    let entry =
        json!({"topic": "orders", "topic_id": 7, "partition": 1, "assignment_epoch": 2, "committed": 4});
    json!({
        "member_epoch": 3, "heartbeat_interval": secs(1), "session_timeout": secs(10),
        "rebalance_timeout": secs(30), "assignment": {"group_epoch": 4, "entries": [entry]},
    })
}

fn holder() -> Value {
    json!({"id": "t", "producer": 5, "epoch": 6})
}

fn offset() -> Value {
    json!({"topic": "orders", "partition": 1, "offset": 4, "leader_epoch": 3, "metadata": "x", "topic_id": 7})
}

fn commit() -> Value {
    json!({"group": "g", "member": ["m", 3], "number": 4, "transaction": holder(), "offsets": [offset()]})
}

fn failure() -> Value {
    json!({
        "reason": Reason::NotFound as i32, "action": 1, "message": "no such topic", "retry_after_ms": 200,
        "leader": [2, "127.0.0.1:7402", 3], "metadata": [["resource", "topic"]], "outcome_unknown": true,
    })
}

fn partition_failure() -> Value {
    json!({"topic": "orders", "partition": 1, "failure": failure()})
}

fn group() -> Value {
    let member = json!({
        "id": "m", "instance": "i", "client_id": "billing", "peer": "127.0.0.1:5000", "rack": "east", "epoch": 3,
        "state": "Unrevoked", "assigned": [["orders", 1]], "target": [["orders", 2]], "last_heartbeat": 1001,
        "topics": ["orders"], "pattern": "logs.*",
    });
    let position = json!({
        "topic": "orders", "partition": 1, "committed": 4, "end": 9, "lag": 5, "time_lag": secs(2), "member": "m",
    });
    json!({
        "id": "g", "state": "Reconciling", "group_epoch": 4, "assignor": "uniform", "coordinator": 2,
        "member_count": 1, "members": [member], "positions": [position], "lag": 5, "topics": ["orders"],
        "paused_until": 1002,
    })
}

fn transaction() -> Value {
    json!({
        "id": "t", "producer": 5, "epoch": 6, "state": "Ongoing", "started_at": 1001, "timeout": secs(60),
        "partitions": [["orders", 1]], "groups": ["g"], "coordinator": 2,
    })
}

fn delivery() -> Value {
    json!({
        "topic": "orders", "partition": 1, "offset": 4, "id": "AQID", "delivery_count": 2, "acquire_count": 3,
        "lease_expires": 1002, "timestamp": 1001, "record": "BAUG", "schema_id": 8, "confirm_start": true,
    })
}

fn summary() -> Value {
    let depth = json!({"available": 1, "acquired": 2, "delayed": 3, "blocked": 4, "archiving": 5, "oldest_age": secs(6)});
    json!({
        "shard": 1024, "is_there": true, "depth": depth, "start": 1, "end": 9, "dead_letters": 2, "workers": 3,
        "past_retention": 4, "dropped": 5,
    })
}

fn policy() -> Value {
    json!({
        "lease_ms": 30_000, "max_deliveries": 5, "max_in_flight": 100, "order_by_key": true, "initial_ms": 200,
        "max_ms": 60_000, "multiplier": 1.5, "jitter": 0.25, "dead_letter_topic": "failed", "copy_value": true,
    })
}

fn dead_letter() -> Value {
    json!({
        "topic": "orders", "topic_id": 7, "partition": 1, "offset": 4, "group": "g", "cause": "REJECTED",
        "reason": "invalid", "attempts": 2, "first_delivery": 1002, "at": 1003, "trace_id": "ab", "is_copy": true,
        "record": "BAUG", "timestamp": 1001, "stored_in": ["failed", 2], "stored_offset": 6,
    })
}
