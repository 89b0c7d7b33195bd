//! Pins the bytes of every request and response between nodes, so that different releases interoperate.
//!
//! A line of `testdata/peer_calls.txt` never changes. To add the lines of a new request, add a sample and run the test
//! with `GOLDEN=write`.

use super::super::events::PollEvents;
use super::{GOLDEN, assert_covers_all_requests};
use crate::admin::controller;
use crate::core::control;
use crate::core::control::version::GetVersion;
use crate::forward::wire::{decode_response, encode_failure, encode_request, encode_response};
use crate::forward::{self, Message, PeerError, Request, RequestError, Wire};
use crate::{admin, groups, membership, queue, schemas, transactions};
use bytes::Bytes;
use flotilla_types::error::Describe;
use flotilla_types::{Action, Failure, LeaderHint, NodeId, Reason, Term};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::time::Duration;

#[test]
fn requests_and_responses_keep_their_bytes() {
    let mut samples = Samples::default();
    samples.admin();
    samples.balancer();
    samples.groups();
    samples.transactions();
    samples.queues();
    samples.events();
    samples.repair();
    samples.compaction();
    samples.chunks();
    samples.recovery();
    samples.schemas();
    samples.monitor();
    samples.traces();
    samples.browse();
    samples.gateway();
    samples.kafka_admin();
    samples.archive();
    samples.jobs();
    samples.failure();
    samples.whole_queues();
    assert_covers_all_requests(&samples.covered);
    let lines: Vec<String> =
        samples.lines.iter().map(|line| format!("{}\t{}", line.name, line.json)).collect();
    if std::env::var("GOLDEN").is_ok_and(|mode| mode == "write") {
        std::fs::write(GOLDEN, lines.join("\n") + "\n").unwrap();
    }
    let golden = std::fs::read_to_string(GOLDEN).unwrap();
    assert_eq!(golden.lines().count(), lines.len(), "{GOLDEN} has one line for each sample");
    for ((golden, line), sample) in golden.lines().zip(&lines).zip(&samples.lines) {
        assert_eq!(line, golden);
        let (name, json) = golden.split_once('\t').unwrap();
        let again = (sample.transcode)(format!("\x01{json}").as_bytes());
        assert_eq!(json_of(&again), json, "{name} changes when it is decoded and encoded");
    }
}

#[test]
fn a_failure_keeps_its_reason_metadata_and_unknown_outcome() {
    let received = |bytes: &[u8]| {
        admin::Error::from_peer(decode_response::<GetVersion>(&Bytes::copy_from_slice(bytes)).unwrap_err())
    };
    for error in [
        admin::Error::OffsetOutOfRange { asked: 9, end: 4 },
        admin::Error::Lagging { node: 2, entries: 5000 },
    ] {
        let failure = error.describe();
        assert_eq!(received(&encode_failure(&failure)), admin::Error::remote(failure));
    }
    assert!(received(&encode_failure(&admin::Error::outcome_unknown("x").describe())).is_outcome_unknown());
    for unreadable in ["?", "", "\x01{\"Ok\":{\"Done\":{\"version\":1}}}"] {
        assert!(received(unreadable.as_bytes()).is_outcome_unknown(), "{unreadable}");
    }
}

#[test]
fn messages_of_older_builds_lack_fields_and_are_decoded() {
    /// Removes fields at any depth.
    fn without(value: Value, fields: &[&str]) -> Value {
        match value {
            Value::Object(object) => {
                let kept = object.into_iter().filter(|(key, _)| !fields.contains(&key.as_str()));
                Value::Object(kept.map(|(key, value)| (key, without(value, fields))).collect())
            }
            Value::Array(items) => {
                Value::Array(items.into_iter().map(|item| without(item, fields)).collect())
            }
            other => other,
        }
    }
    fn request<R: Request>(json: Value, absent: &[&str]) {
        let message = format!("\x01{}", without(json, absent));
        Message::parse(message.as_bytes()).unwrap().decode::<R>().unwrap();
    }
    fn response<R: Request>(json: Value, absent: &[&str]) {
        let message = format!("\x01{}", without(json!({"Ok": json}), absent));
        decode_response::<R>(&Bytes::copy_from_slice(message.as_bytes())).unwrap();
    }

    request::<groups::Heartbeat>(json!({"Group": {"Heartbeat": heartbeat()}}), &["start_at_end"]);
    let settlement = json!({"id": "AQID", "outcome": "Retry", "delay": null, "reason": "busy"});
    let settle = json!({"group": "g", "shard": 1024, "settlements": [settlement]});
    request::<queue::delivery::settle::Settle>(json!({"Queue": {"Settle": settle}}), &[]);
    let absent = ["disk_error", "is_open", "non_members", "clock", "logs_ahead", "past_retention"];
    response::<control::reports::GetReport>(json!({"Report": report()}), &absent);
    response::<queue::delivery::pull::Take>(json!({"Taken": [delivery()]}), &["confirm_start"]);
    response::<queue::admin::stats::GetStats>(json!({"Stats": [summary()]}), &["past_retention", "dropped"]);
    response::<queue::manager::policy::GetPolicy>(json!({"Policy": null}), &[]);
    response::<groups::names::FindQueueGroup>(json!({"QueueGroup": null}), &[]);
}

#[test]
fn a_request_needs_a_known_version() {
    assert_eq!(Message::parse(b"\x02{}").unwrap_err(), "version 2 is unknown");
    assert_eq!(Message::parse(b"").unwrap_err(), "it is empty");
}

struct Line {
    name: String,
    json: String,
    /// Decodes a message and encodes it again.
    transcode: fn(&[u8]) -> Bytes,
}

#[derive(Default)]
struct Samples {
    lines: Vec<Line>,
    covered: Vec<Wire>,
}

impl Samples {
    fn push(&mut self, name: String, bytes: &[u8], transcode: fn(&[u8]) -> Bytes) {
        self.lines.push(Line { name, json: json_of(bytes), transcode });
    }

    /// `response` is anything with the JSON form of the response type.
    fn add<R: Request>(&mut self, name: &str, request: R, response: impl Serialize) {
        self.covered.push(R::WIRE);
        let request = encode_request(&request, Duration::from_millis(1500));
        self.push(format!("{name} request"), &request, |bytes| {
            let message = Message::parse(bytes).unwrap();
            assert_eq!(message.name, R::WIRE.name);
            encode_request(&message.decode::<R>().unwrap(), message.time_left)
        });
        let response: R::Response = of(response);
        self.push(format!("{name} response"), &encode_response::<R>(&response), |bytes| {
            encode_response::<R>(&decode_response::<R>(&Bytes::copy_from_slice(bytes)).unwrap())
        });
    }

    fn admin(&mut self) {
        let done = json!({"version": 41});
        let changed = json!({"topic": topic(), "version": 41});
        let create =
            controller::CreateTopicRequest { topic: of(topic()), validate_only: true, request: u128::MAX };
        let assigned = admin::assigned::CreateTopicOn { create: create.clone(), assignment: of([[2, 1]]) };
        self.add("CreateTopicOn", assigned, &changed);
        self.add("CreateTopic", create, &changed);
        let update = controller::UpdateTopicRequest {
            topic: of(topic()),
            id: of(7),
            fields: of(["labels"]),
            validate_only: true,
            bases: Vec::new(),
        };
        let conditional =
            admin::edit::UpdateTopicIf { update: update.clone(), labels: of(json!({"team": "a"})) };
        let assigned = admin::assigned::UpdateTopicOn { update: update.clone(), assignment: of([[2, 1]]) };
        self.add("UpdateTopicOn", assigned, &changed);
        self.add("UpdateTopic", update, &changed);
        self.add("UpdateTopicIf", conditional, &changed);
        let delete = controller::DeleteTopic { name: of("orders"), id: of(7), bases: Vec::new() };
        self.add("DeleteTopic", delete.clone(), &done);
        let basis = json!({"topic": 7, "settings": {"retention": "1h"}, "labels": {}, "groups": {"workers": 40}, "schedules": [9]});
        self.add("DeleteTopic.Reviewed", controller::DeleteTopic { bases: of([basis]), ..delete }, &done);
        let trim = controller::TrimPartition { shard: of(1024), before: of(9) };
        self.add("Trim", trim, json!({"log_start": 8}));
        let register = membership::reconcile::RegisterNode {
            id: of(2),
            peer: of("127.0.0.1:7502"),
            client: of("127.0.0.1:7402"),
            rack: of("east"),
            store: of("00000000-0000-0000-0000-000000000007"),
        };
        self.add("RegisterNode", register, &done);
        let set = membership::kafka_address::SetKafkaAddress { node: of(2), address: of("127.0.0.1:7702") };
        self.add("SetKafkaAddress", set, &done);
        let ids = json!({"first": 3000, "count": 999});
        self.add("AllocateProducerIds", controller::AllocateProducerIds { count: 1000 }, ids);
        self.add("Version", GetVersion, &done);
        self.add("Report", control::reports::GetReport { shards: of([1024, 1025]) }, report());
        let replica = json!({"shard": 1024, "log_start": 4, "bytes_logged": 900, "purged_bytes": 100});
        let find = membership::full_replicas::FindTrims { node: of(2), replicas: of([replica]), bytes: 5000 };
        self.add("FindTrims", find, [1024]);
        self.add("InSync", control::in_sync::GetInSync, json!([[1024, [2, 3]]]));
        let grant = crate::fetch::leases::GrantReads { shards: of([[1024, 3, 40]]) };
        self.add("GrantReads", grant, json!({"declined": [1025], "unused": [1026]}));
        self.add("AnnounceStop", control::stops::AnnounceStop { node: of(2) }, ());
        self.add("Transfer", membership::leaders::TransferLeadership { shard: of(1024), to: of(2) }, &done);
        for (name, change) in access_changes() {
            self.add(&format!("Access.{name}"), of::<admin::access::Change>(change), access());
        }
        self.add("Reach", control::version::AwaitVersion { version: of(40) }, &done);
        self.add("Prefer", membership::leaders::PreferLeader { shard: of(1024), leader: of(2) }, &done);
        self.add("UpdateFeatures.Hold", membership::FeatureUpdate::Hold, &done);
        self.add("UpdateFeatures.Finalize", membership::FeatureUpdate::Finalize { without: of([3]) }, &done);
        self.add("Clock", admin::clocks::ReadClock, json!({"system": 1001, "verified": 1002}));
        self.add("ResetLogTime", admin::log_time::ResetLogTime { validate_only: true }, [(1024, 60_000)]);
        self.add("MoveReplicas", membership::moves::MoveReplicas { shard: of(1024), to: of([4, 1]) }, &done);
        let (voter, learner) = (json!({"node": 1, "generation": 0}), json!({"node": 4, "generation": 2}));
        let reports = of(json!([[1024, 40, [voter], [learner]]]));
        self.add("ReportMembership", membership::moves::ReportMembership { reports }, &done);
        let register = json!({"node": 2, "store": "00000000-0000-0000-0000-000000000007", "last_batch": 8, "replaced_batch": 9});
        let registration = json!({"epoch": 40, "controller_generation": 2, "level": 3});
        self.add("RegisterStore", of::<membership::RegisterStore>(register), &registration);
        let join = json!({
            "node": 4, "peer": "127.0.0.1:7504", "client": "127.0.0.1:7404", "rack": "east",
            "store": "00000000-0000-0000-0000-000000000007", "was_removed": true,
        });
        self.add("JoinNode", of::<membership::JoinNode>(&join), json!({"Registered": [4, registration]}));
        self.add("JoinNode.Member", membership::JoinNode { node: None, ..of(join) }, json!({"Member": 4}));
        for action in ["Drain", "Remove", "Cancel", "Approve"] {
            let change =
                membership::ChangeNodes { nodes: of([4, 5]), action: of(action), validate_only: true };
            self.add(
                &format!("ChangeNodes.{action}"),
                change,
                json!([{"shards": 3, "warnings": ["few"]}, 41]),
            );
        }
        let request =
            json!({"topic": "orders", "partition": 1, "to": [4, 1], "unpin": true, "validate_only": true});
        self.add("MovePartition", of::<membership::MovePartition>(request), &done);
        self.add(
            "RebuildReplica",
            crate::repair::rebuild::RebuildReplica {
                shard: of(1024),
                replica: of(json!({"node": 4, "generation": 2})),
            },
            &done,
        );
        let summary = json!({"report": report(), "in_sync": [[[1, 2, 3], [1026, 1027]]]});
        self.add("Summary", control::summaries::GetSummary, summary);
        let mut with_version = report();
        with_version["version"] = json!("1.2.3");
        self.add("Report.Version", control::reports::GetReport { shards: None }, with_version);
    }

    fn balancer(&mut self) {
        let reserve = json!({"sender": 1, "demand": {"running": 2, "queued": 3, "has_small": true}});
        let grant = json!({"slots": 2, "weight": 3, "total_weight": 5});
        self.add("ReserveCopies", of::<membership::copies::ReserveCopies>(reserve), grant);
        let load = json!({
            "has_room": true, "disk_free": 7, "disk_total": 8, "sizes": [[1024, 9]],
            "copies": [[1024, {"copied_bytes": 5, "bytes_per_second": 6, "queued_on": 4}]],
        });
        self.add("GetLoad", membership::load::GetLoad, load);
        let cancel = membership::CancelMoves { partition: of(json!(["orders", 1])) };
        self.add("CancelMoves", cancel, json!([{"shards": 1, "warnings": ["paused"]}, 41]));
        let causes = [
            "Manual",
            "Drain",
            "ReplicationFactor",
            "Cancel",
            "NodeDown",
            "Racks",
            "DiskUsage",
            "Balance",
            "Healing",
        ];
        let moves = causes.map(|cause| {
            json!({
                "shard": 1024, "partition": ["orders", 1], "cause": cause, "from": [1], "to": [4], "started_at": 1001,
                "bytes": 9, "copied_bytes": 5, "bytes_per_second": 6, "waiting": "queued",
            })
        });
        let status =
            json!({"is_enabled": true, "paused_for": {"secs": 60, "nanos": 0}, "bytes_per_second": 65536});
        let update = membership::UpdateBalancer {
            enabled: Some(true),
            bytes_per_second: Some(65536),
            validate_only: true,
        };
        self.add("UpdateBalancer", update, json!([{"status": status, "moves": moves}, 41]));
    }

    fn groups(&mut self) {
        self.add("Group.Heartbeat", of::<groups::Heartbeat>(heartbeat()), assignment());
        self.add("Group.Commit", of::<groups::CommitOffsets>(commit()), [partition_failure()]);
        let fetch =
            json!({"group": "g", "partitions": [["orders", 1]], "member_epoch": 3, "require_stable": true});
        let fetched = json!({"offsets": [offset()], "errors": [partition_failure()]});
        self.add("Group.Fetch", of::<groups::FetchOffsets>(fetch), fetched);
        let list = groups::list::ListShard {
            coordinator: of(2),
            after: of("f"),
            limit: 10,
            filter: of("state=STABLE"),
        };
        self.add("Group.List", list, json!({"groups": [group()], "more": true}));
        self.add("Group.Get", groups::describe::GetGroup { group: of("g") }, group());
        let update = json!({"group": "g", "fields": ["paused_until"], "paused_until": 1001});
        self.add("Group.Update", of::<groups::UpdateGroup>(update), group());
        let set = json!({"group": "g", "filter": "timestamp > 5", "create": true});
        let mut filtered = group();
        filtered["filter"] = json!("timestamp > 5");
        self.add("Group.SetFilter", of::<groups::filter::SetFilter>(set), filtered);
        self.add("Group.Delete", groups::delete::DeleteGroup { group: of("g"), force: true }, ());
        let delete = json!({"group": "g", "topic": "orders", "partitions": [1]});
        self.add("Group.DeleteOffsets", of::<groups::DeleteOffsets>(delete), 4);
        let seek = json!({"group": "g", "partitions": [["orders", 1]], "to": {"ShiftBy": -5}, "validate_only": true});
        let moved = json!({"topic": "orders", "partition": 1, "from": 4, "to": 2, "clamped_from": -1});
        let sought = json!({"moves": [moved], "errors": [partition_failure()]});
        self.add("Group.Seek", of::<groups::Seek>(seek), sought);
        let finding =
            json!({"partition": ["orders", 1], "cause": "PAUSED", "detail": "paused", "since": 1001});
        self.add("Group.Explain", groups::explain::ExplainGroup { group: of("g") }, [finding]);
        let gone =
            json!({"group": "g", "member": "m", "call": [2, 9], "is_static": true, "is_between": true});
        self.add("Group.Disconnected", of::<groups::heartbeat::Disconnected>(gone), ());
        let end =
            groups::commit::EndTransaction { group: of("g"), producer: of(5), epoch: of(6), commit: true };
        self.add("Group.EndTransaction", end, ());

        let partitions = of(json!([[1024, "Ends"], [1025, {"TimeOf": 4}], [1026, {"OffsetAt": 1001}]]));
        let end = json!({"log_start": 1, "high_watermark": 9, "last_stable": 8, "time": 1001, "offset": 4});
        self.add("Ends", groups::ends::GetEnds { partitions }, [(1024, end)]);
        self.add("Times", groups::lag::GetAppendTimes { records: of([(1024, 4)]) }, [(1024, 4, 1001)]);
        let blocker = json!({"id": "t", "producer": 5, "epoch": 6, "since": 1001, "records": 3});
        let slowest = groups::slowest::GetSlowest { coordinator: of(1), partitions: of([(7, 1)]) };
        self.add("Slowest", slowest, json!([[[7, 1], {"group": "g", "offset": 4}]]));
        self.add("Blockers", groups::blockers::GetBlockers { shards: of([1024]) }, [(1024, blocker)]);
        self.add("QueueGroup", groups::names::FindQueueGroup { group: of("g") }, 1024);
    }

    fn transactions(&mut self) {
        use transactions::{InitProducer, lead, list, mark};
        let producer = json!({"producer": 5, "epoch": 7});
        let init = InitProducer { id: of("t"), timeout: of(secs(60)), claim: of((5, 6)), request: u128::MAX };
        self.add("Transaction.Init", init, &producer);
        let join =
            lead::JoinTransaction { holder: of(holder()), partitions: of([(1024, 7, 1)]), groups: of(["g"]) };
        self.add("Transaction.Join", join, ());
        let register = transactions::settlements::RegisterSettlements {
            holder: of(holder()),
            digest: u128::MAX,
            group: of("g"),
            count: 2,
            partitions: of([(1024, 7, 1)]),
        };
        self.add("Transaction.RegisterSettlements", register, ());
        let confirm =
            transactions::settlements::ConfirmSettlements { holder: of(holder()), digest: u128::MAX };
        self.add("Transaction.ConfirmSettlements", confirm, ());
        let participant = transactions::kafka::Participant::Group(of("g"));
        let verify = transactions::kafka::VerifyParticipant { holder: of(holder()), participant };
        self.add("Transaction.Verify", verify, 7);
        self.add("Transaction.End", lead::EndTransaction { holder: of(holder()), commit: true }, &producer);
        self.add("Transaction.Get", lead::GetTransaction { id: of("t") }, transaction());
        self.add("Transaction.Abort", lead::AbortTransaction { id: of("t"), only: None }, transaction());
        let list = list::ListShard { coordinator: of(2), after: of("s"), limit: 10, filter: of("age>5m") };
        self.add("Transaction.List", list, json!({"transactions": [transaction()], "more": true}));

        let marker = json!({"shard": 1024, "producer": 5, "epoch": 6, "commit": true});
        self.add("Mark", mark::WriteMarkers { marks: of([marker]) }, [1024]);
    }

    fn queues(&mut self) {
        use queue::dead_letters::list::GetLetters;
        use queue::dead_letters::settle::{Finish, Reopen};
        use queue::manager::policy::GetPolicy;
        use queue::manager::read::ReadRecords;
        use queue::{admin::list, admin::stats, delivery::pull, delivery::settle, manager::append_once};
        let (group, shard) = (|| of("g"), of(1024));
        let take = pull::Take {
            spread: Default::default(),
            group: group(),
            shards: vec![shard],
            records: 10,
            bytes: 4096,
            lease: of(secs(30)),
            side: queue::Side::Stable,
            holder: None,
            worker: String::new(),
            min_priority: 0,
            must_exist: false,
        };
        self.add("Queue.Take", take.clone(), [delivery()]);
        let mut ranked = delivery();
        (ranked["priority"], ranked["tenant"]) = (json!(9), json!(77));
        self.add(
            "Queue.Take.Ranked",
            pull::Take { holder: Some(7), worker: "w".to_owned(), min_priority: 5, ..take },
            [ranked],
        );
        self.add(
            "Queue.GetLoad",
            queue::delivery::isolation::GetLoad {
                group: group(),
                holder: 7,
                except: Some(shard),
                suspend: Some(Duration::ZERO),
                since: 0,
                within: None,
            },
            "Isolated",
        );
        let find = queue::delivery::cancelled::FindCancelled { group: group(), shard, offsets: of([3, 4]) };
        self.add("Queue.FindCancelled", find, [4]);
        let leases = json!({"group": "g", "shards": [shard], "gone": {"AllExcept": [7]}});
        self.add("Queue.EndLeases", of::<queue::share::departure::EndLeases>(leases), [shard]);
        let tenants = json!({"group": "g", "shards": [shard], "side": "Stable", "holder": 7});
        self.add(
            "Queue.Tenants",
            of::<queue::delivery::fairness::GetTenants>(tenants),
            json!([[4, [1, 2], 9]]),
        );
        self.add("Queue.Used", list::GetUsed { groups: of(["g"]) }, ["g"]);
        let find = queue::manager::message_ids::FindMessageIds { shard, ids: of(["a", "b"]) };
        self.add("Queue.FindMessageIds", find, [Some(7), None]);
        self.add("Queue.Sync", queue::manager::sync::SyncGroup { group: group(), shard }, ());
        let only = of(json!([1001, [[3, 0]]]));
        self.add("Queue.ReleaseUnsent", queue::ReleaseUnsent { group: group(), shard, holder: 7, only }, ());
        let priorities = json!({"group": "g", "shards": [shard], "side": "Stable", "holder": 7});
        self.add(
            "Queue.Priorities",
            of::<queue::delivery::priorities::GetPriorities>(priorities),
            [[1024, 9]],
        );
        let find = json!({"group": "g", "shard": shard, "target": "All", "states": ["Dead"], "range": [0, 9], "limit": 5});
        self.add(
            "Queue.Jobs",
            of::<queue::admin::jobs::FindJobs>(find),
            json!([[queue::Job::default()], [4, 9]]),
        );
        let record = json!({"group": "g", "revision": 40, "definition": policy(), "topics": [[7, 1001]], "detaching": [8]});
        self.add("SetQueueGroup", of::<queue::manager::registry::SetQueueGroup>(record), true);
        self.add(
            "Queue.Wait",
            pull::wait::Wait {
                group: group(),
                shards: vec![shard],
                max_wait: secs(5),
                side: queue::Side::Stable,
            },
            (),
        );
        let settlement = json!({"id": "AQID", "outcome": "Retry", "delay": secs(2), "reason": "busy", "unprocessed": true});
        let settle = settle::Settle { group: group(), shard, settlements: of([settlement]) };
        let settlements = settle.settlements.clone();
        let stage = queue::delivery::stage::StageSettlements {
            holder: of(holder()),
            group: group(),
            shard,
            settlements,
        };
        self.add("Queue.Stage", stage, [()]);
        self.add("Queue.Settle", settle, [None, Some(failure())]);
        let limits = json!({"retention": secs(60), "longest": null, "bytes": 1024});
        let cuts = [
            json!({"Before": 9}),
            json!({"Retention": {"old": limits, "new": limits, "released": "workers"}}),
            json!({"Skip": {"group": "workers", "before": null}}),
            json!({"Filter": {"group": "workers", "filter": "true"}}),
        ];
        let losses =
            json!([{"shard": 1024, "end": 12, "records": {"Exact": 9}, "jobs": [["workers", {"UpTo": 3}]]}]);
        self.add(
            "Queue.Survey",
            crate::effects::survey::Survey { cuts: of(cuts.map(|cut| (1024, cut))) },
            losses,
        );
        let pulls =
            queue::manager::recent_pulls::RememberPulls { group: group(), topics: of([7]), is_unused: false };
        self.add("Queue.RememberPulls", pulls, ());
        let watch = json!({"group": "g", "shard": shard, "offsets": [3, 4], "max_wait": secs(5)});
        self.add("Queue.WatchJobs", of::<queue::admin::jobs::WatchJobs>(watch), ());
        self.add("Queue.Stats", stats::GetStats { group: group(), shards: vec![shard] }, [summary()]);
        let listed = json!([{"group": "g", "topics": ["orders"], "is_used": true, "lag": 3}]);
        self.add(
            "Queue.List",
            list::partitions::ListQueues { after: of("f"), limit: 10, shard: None },
            &listed,
        );
        self.add(
            "Queue.List.Shard",
            list::partitions::ListQueues { after: None, limit: 10, shard: Some(shard) },
            &listed,
        );
        self.add("Queue.Policy", GetPolicy { group: group(), shard }, policy());
        let record = json!({"id": 77, "timestamp": 1001, "record": "AQID"});
        self.add("Queue.Append", append_once::AppendOnce { shard, records: of([record]) }, ());
        self.add(
            "Queue.DedupWindow",
            crate::effects::growth::DedupWindow { shards: vec![shard] },
            Duration::from_secs(7),
        );
        let read = [None, Some(json!({"timestamp": 1001, "record": "AQID"}))];
        self.add("Queue.Read", ReadRecords { shard, offsets: of([3, 4]) }, read);
        let list = json!({
            "group": "g", "topic": "orders", "filter": "cause=REJECTED", "offsets": [4], "page_size": 10,
            "from": 2, "below": 9,
        });
        let page = json!({"letters": [dead_letter()], "next": 5, "total": 2, "end": 9});
        self.add("Queue.Letters", GetLetters { shard, list: of(list) }, page);
        self.add("Queue.Finish", Finish { group: group(), shard, offsets: of([3, 4]) }, ());
        let (side, rate) = (queue::Side::Canary, of("10/m"));
        let acquire =
            queue::delivery::throttle::AcquirePermits { group: group(), shard, side, rate, records: 3 };
        self.add("Queue.AcquirePermits", acquire, json!({"Permits": 1}));
        let seek = queue::admin::seek::SeekPartition { group: group(), shard, to: of(4), redeliver: true };
        self.add("Queue.Seek", seek, [9, 4]);
        let mut paused = policy();
        paused["paused_until"] = json!(1002);
        self.add("Queue.Policy.Paused", GetPolicy { group: group(), shard }, paused);
        let mut waiting = summary();
        waiting["depth"]["in_transaction"] = json!(6);
        waiting["depth"]["unscanned"] = json!(1);
        waiting["transaction"] = json!({"id": "t", "since": 1001});
        waiting["paused_until"] = json!(1002);
        waiting["is_polled"] = json!(true);
        self.add("Queue.Stats.Waiting", stats::GetStats { group: group(), shards: vec![shard] }, [waiting]);
        self.add("Queue.Reopen", Reopen { group: group(), shard, offsets: of([3, 4]) }, [4]);
    }

    fn repair(&mut self) {
        use crate::repair::entry::FetchEntry;
        use crate::repair::rebuild::GetIntegrity;
        use crate::repair::request::ScrubNode;
        let copy = json!({
            "term": 3, "kind": 1, "header": "AQID", "payload": "BAUG", "checksum": 7, "is_applied": true, "next_term": 4,
        });
        self.add("FetchEntry", of::<FetchEntry>(json!({"shard": 1024, "index": 9})), copy);
        self.add("Integrity", of::<GetIntegrity>(json!({"shard": 1024})), json!({"marks": [[4096, "ab"]]}));
        let cursor = json!({"shard": 1024, "position": {"Log": {"next": 5, "end": 9}}});
        let scrubbed = json!({"shard": 1024, "bytes": 4096, "repaired": 1, "damage": "checksum"});
        let slice = json!({"shards": [scrubbed], "next": cursor, "remaining": 2});
        self.add("Scrub", of::<ScrubNode>(json!({"shards": [1024], "from": cursor})), slice);
    }

    fn compaction(&mut self) {
        use crate::compaction::request::CompactPartition;
        let goal = json!({"end": 9, "horizon": 13});
        let request = json!({"target": {"topic": "orders", "topic_id": 7, "partition": 0}, "goal": goal});
        let status = json!({"is_done": false, "compacted_to": 5, "end_offset": 10, "chunks": 1, "compacted_bytes": 300});
        self.add("Compact", of::<CompactPartition>(request), json!({"goal": goal, "status": status}));
    }

    fn chunks(&mut self) {
        use crate::compaction::chunks::{stage, survey, transfer};
        use crate::recovery::lost_chunks::{CheckChunks, CollectChunk, ListChunks};
        let id = json!({"term": 3, "number": 2});
        let chunk = json!({
            "id": id, "start": 5, "end": 9, "first_append_time": 10, "last_append_time": 11, "max_timestamp": 12,
            "bytes": 300, "records": 2, "hash": 7, "oldest_tombstone": 13,
        });
        let read = json!({"shard": 1024, "chunk": chunk, "position": 64, "charge_to": 2});
        self.add("ReadChunk", of::<transfer::ReadChunk>(read), json!({"bytes": "AQID", "throttle_ms": 8}));
        let pull =
            json!({"shard": 1024, "replica": {"node": 2, "generation": 1}, "leader": 1, "chunks": [chunk]});
        self.add("PullChunks", of::<stage::PullChunks>(&pull), "Synced");
        self.add("PullChunks.Copying", of::<stage::PullChunks>(&pull), json!({"Copying": {"bytes": 64}}));
        self.add("PullChunks.Failed", of::<stage::PullChunks>(pull), json!({"Failed": "why"}));
        let ids = json!({"shard": 1024, "chunks": [id]});
        self.add("DiscardChunks", of::<stage::DiscardChunks>(&ids), Value::Null);
        self.add("MissingChunks", of::<survey::GetMissingChunks>(ids), [id]);
        self.add("ListChunks", of::<ListChunks>(json!({"shard": 1024, "from": 5})), [&chunk]);
        self.add("CheckChunks", of::<CheckChunks>(json!({"shard": 1024, "chunks": [chunk]})), [&chunk]);
        self.add("CollectChunk", of::<CollectChunk>(json!({"shard": 1024, "chunk": chunk, "from": 2})), 300);
    }

    fn recovery(&mut self) {
        use crate::recovery::{amend, apply, contents, survey};
        let (done, last) = (json!({"version": 41}), json!({"term": 3, "index": 40}));
        let (replica, store) = (json!({"node": 1, "generation": 2}), "00000000-0000-0000-0000-000000000007");
        let log = json!({"id": replica, "term": 4, "last": last, "voters": [[replica]], "is_serving": true});
        let surveyed = json!({
            "epoch": 39, "replicas": {"1024": log}, "broken": {"1025": "halted"}, "not_started": [1026],
            "peers": [2, 3], "connected": [3], "silent_ms": {"2": 5000},
        });
        self.add("SurveyReplicas", survey::SurveyReplicas, surveyed);
        let placed =
            json!({"nodes": [1], "replicas": [replica], "has_lost": true, "partition": ["orders", 7, 1]});
        let member = json!({"store": store, "epoch": 39, "is_active": true});
        let topology = json!({"nodes": {"1": member}, "removed": [4], "shards": {"1024": placed}});
        self.add("ReadTopology", survey::ReadTopology, topology);

        let (shards, ends, key) = (json!({"1": false, "1024": true}), json!({"7": {"1": 9}}), holder());
        let read = json!({
            "extents": {"1024": {"committed": 8, "end": 9, "last_record_at": 1001}},
            "open": [{"key": key, "shard": 1, "group": "g", "since": 1001}],
            "ongoing": [{"key": key, "partitions": [1024], "groups": ["g"]}],
        });
        self.add("ReadContents", of::<contents::ReadContents>(json!({"shards": shards})), read);
        let find = json!({"shards": shards, "transactions": [[key, 1001]], "ends": ends});
        let evidence =
            json!({"outcomes": [[key, true]], "decisions": [[key, false]], "beyond": [["g", 7, 1, 12]]});
        self.add("FindEvidence", of::<contents::FindEvidence>(find), evidence);

        let marker = json!({"group": "g", "producer": 5, "epoch": 6, "commit": true});
        let amendment = json!({"markers": [marker], "aborts": ["t"], "ends": ends, "forget_ids": true});
        self.add("AmendShard", of::<amend::AmendShard>(json!({"shard": 1024, "amendment": amendment})), 2);
        let force = json!({"last": last, "term": 5, "lost": [2, 3]});
        self.add("ForceController", of::<apply::ForceController>(force), &last);
        let declare = json!({"stores": {"2": store, "3": null}, "moves": {"1024": [1, 3]}});
        self.add("DeclareLost", of::<apply::DeclareLost>(declare), &done);
        self.add("AwaitFence", of::<apply::AwaitFence>(json!({"version": 40, "lost": [2, 3]})), &done);
        let force = json!({"shard": 1024, "last": last, "term": 5, "amendment": amendment, "lead": true});
        self.add("ForceReplica", of::<apply::ForceReplica>(force), &last);
    }

    fn events(&mut self) {
        let event = json!({
            "time": 1001, "kind": "LEADER_CHANGE", "node": 2, "message": "elected", "attributes": [["shard", "1"]],
        });
        self.add(
            "Events",
            PollEvents { after: Some(8), wait_ms: 10_000 },
            json!({"events": [event], "last": 9}),
        );
    }

    fn monitor(&mut self) {
        use crate::monitor::{lag::GetLagReport, queues::GetQueueReport, rates::GetTraffic};
        let step = json!({"counts": [1.5, 20.0, 3.0, 40.0], "latencies": {"44": 2}});
        self.add("Traffic", GetTraffic { age_ms: 700 }, [step]);
        let request = crate::monitor::readers::GetReaderReport { coordinators: of([1]) };
        self.add("ReaderReport", request, json!({"coordinators": {"1": [["g", "f", ["orders"]]]}}));
        let request = crate::monitor::transactions::GetTransactionReport { id: of("t") };
        let blocked = json!([["t", "orders", 1, {"start": 3, "end": 9}]]);
        self.add("TransactionReport", request, json!({"shards": 2, "transactions": [], "blocked": blocked}));
        let queues = json!({"q": [4, {"secs": 2, "nanos": 0}]});
        let report = json!({
            "coordinators": {"1": [{"group": "g", "offsets": [[1024, 5]]}]},
            "partitions": {"1024": {"leader": 2, "log_start": 3, "last_stable": 9, "queues": queues}},
        });
        self.add("LagReport", GetLagReport { shards: of([1, 1024]) }, report);
        let report = json!({"partitions": 2, "sources": [["q", "t", "t.q.dlq"]], "letters": {"t.q.dlq": 3}});
        self.add("QueueReport", GetQueueReport { group: of("q") }, report);
    }

    fn whole_queues(&mut self) {
        use crate::monitor::{overview::GetQueueOverviews, results::GetQueueResults};
        let request = crate::monitor::letters::CountLetters { topics: of(["dead"]) };
        self.add("CountLetters", request, json!({"dead": {"counts": [[["q", "t"], 2]], "uncounted": 1}}));
        self.add("Queue.Workers", queue::admin::list::GetWorkers { groups: of(["g"]) }, json!({"g": 2}));
        let step = json!({"completed": 1, "failed": 2, "waiting": 3, "wait_ms": 4});
        let streak = json!({"succeeded_at": 1, "failures": 2, "since": 3, "latest": [4, 3, 0]});
        let part = json!({
            "partitions": 1,
            "status": {"activity": "Active", "members": 2, "streak": streak},
            "jobs": {"waiting": 1, "delayed": 2, "running": 3, "retrying": 4, "uncommitted": 5, "dying": 6},
            "oldest_age": {"secs": 2, "nanos": 0}, "recent": step, "last_error": [4, "no"],
        });
        let request =
            GetQueueOverviews { queues: of(json!([["q", 7]])), letter_topics: of(["t.q.dlq"]), first: 9 };
        self.add("QueueOverviews", request, json!({"queues": [[0, part]], "letters": {"t.q.dlq": 3}}));
        let attempt = json!({"at": 4, "partition": 1, "offset": 2, "error": "no"});
        let request = GetQueueResults { group: of("q"), topics: of([7, 8]), readable: of([7]) };
        self.add("QueueResults", request, json!({"steps": [[9, step]], "errors": [[7, attempt, 2]]}));
        let redrive = json!({
            "id": 3, "source": 7, "destination": "t", "rate": null, "started": 4, "total": 2, "moved": 1,
            "state": {"Failed": "no"},
        });
        let request = crate::gateway::redrive::GetRedrives { source: of(7), cancel: Some(3) };
        self.add("Redrives", request, json!([redrive]));
    }

    fn traces(&mut self) {
        use crate::monitor::traces::{FindAppend, GetSpans, ListTraces};
        let (trace, id) = ("ab".repeat(16), "cd".repeat(8));
        let record = json!({"topic": "t", "partition": 1, "offset": 4});
        self.add("FindAppend", FindAppend { record: of(&record) }, json!([5, trace]));
        let report = json!({
            "spans": [], "unrelated": 1, "truncated": 2, "batches": [trace], "evicted_before": 3, "is_disabled": false,
        });
        self.add("Spans", GetSpans { traces: of([&trace]), record: of(record) }, report);
        let span = json!({
            "trace": trace, "span": id, "parent": id, "name": "n", "kind": "Server", "service": "node 1", "start": 5,
            "end": 7, "attributes": [["k", "v"]], "events": [{"name": "e", "time": 6, "attributes": []}],
            "links": [[trace, id]], "failed": true, "status_message": "m",
        });
        self.add("Traces", ListTraces { list: of("Failed") }, [span]);
    }

    fn browse(&mut self) {
        let request = json!({
            "query": {"topic": "orders", "topic_id": 7, "partitions": [{"partition": 1, "from": {"At": 3},
            "to": "End"}], "after": {"time": 1001, "partition": 1, "offset": 4}, "before": null, "direction": "Newer",
            "read_uncommitted": true, "filter": "true", "search": "a", "limit": 100, "scan_bytes": 4096},
            "schemas": [8],
        });
        let page = json!({
            "records": [{"partition": 1, "offset": 4, "append_time": 1001, "timestamp": 1000, "leader_epoch": 3,
            "key": null, "value": "AQID", "headers": [{"key": "h", "value": "BAUG"}], "message_id": "m",
            "deliver_at": 1002, "expire_at": 1003, "schema_id": 8, "producer": [5, 6], "is_transactional": true,
            "is_malformed": false}], "next": {"time": 1001, "partition": 1, "offset": 4},
            "extents": {"1": {"visible": {"start": 3, "end": 9}, "selected": {"start": 3, "end": 9},
            "high_watermark": 10, "is_trimmed": false}}, "unavailable": [], "remaining": 4, "scanned_bytes": 60,
            "stored_bytes": 30,
        });
        self.add("Browse", of::<crate::browse::Browse>(request), page);
    }

    fn kafka_admin(&mut self) {
        let labels = of(json!({"kafka.retention.ms": "1000", "kafka.segment.ms": null}));
        self.add(
            "SetTopicDefaults",
            admin::defaults::SetTopicDefaults { labels, bases: Vec::new() },
            json!({"version": 41}),
        );
        let credential = json!({"salt": [1], "iterations": 4096, "stored_key": [2], "server_key": [3]});
        for (name, change) in [
            (
                "Quota",
                json!({"entity": {"principal": "billing", "client_id": "*"}, "kept": [false, false, true],
                "limits": {"produce_bytes": 1, "fetch_bytes": 0, "requests": null}}),
            ),
            ("SetPassword", json!({"principal": "billing", "mechanism": "Sha512", "credential": credential})),
            (
                "Acls",
                json!({"remove": [], "add": [{"principal": "billing", "resource": "topic:a*",
                "effect": "Deny", "operations": "read,kafka:write"}]}),
            ),
        ] {
            let changed = json!({"token": null, "operations": "", "version": 41});
            self.add(&format!("Access.{name}"), of::<admin::access::Change>(json!({name: change})), changed);
        }
    }

    fn archive(&mut self) {
        use crate::archive::restore::{finish, topic};
        use crate::archive::{adoption, cut, findings, flush, identity, retention, sweep, upload};
        self.add("HoldApplies", cut::HoldApplies { token: of(5), limit_ms: 100 }, true);
        let (replica, last) = (json!({"node": 2, "generation": 1}), json!({"term": 3, "index": 40}));
        let position =
            json!({"shard": 1024, "replica": replica, "term": 3, "applied": last, "voter_sets": [[replica]]});
        self.add("ReleaseApplies", cut::ReleaseApplies { token: of(5) }, [position]);
        let head = json!({"pack": {"point": 6, "id": 9}, "position": 10, "bytes": 11, "hash": 12});
        let backup = json!({
            "point": 6, "first_point": 4, "started_at": 1001, "base": 30, "last": last, "chain": 77, "head": head,
        });
        let shards = of(json!({"1024": backup, "1025": null}));
        let uploaded = json!({"1024": {"Ok": backup}, "1025": {"Err": "stopped"}});
        self.add(
            "UploadShards",
            upload::UploadShards { token: of(5), point: 7, time: 1002, shards },
            uploaded,
        );
        self.add("RequestPoint", flush::RequestPoint, 8);
        let chunks = json!([{"term": 3, "number": 4}]);
        let compare = sweep::CompareChunks { shard: of(1024), stored: of(&chunks), is_whole: true };
        self.add("CompareChunks", compare, &chunks);
        let create = topic::CreateRestoredTopic {
            name: of("orders"),
            source: of(7),
            point: 6,
            request: 9,
            dry_run: false,
            accepts_loss: false,
        };
        self.add("CreateRestoredTopic", create, (41, 3, 42));
        let offsets =
            topic::RestoreOffsets { shard: of(1), group: of("g"), topic: of(41), offsets: of([(1, 4, "x")]) };
        self.add("RestoreOffsets", offsets, "the group has members");
        self.add("FinishRestore", finish::FinishRestore { topic: of("orders") }, 43);
        let find = identity::FindObjects { pack: of(&head["pack"]), chunks: of(json!([[1024, chunks[0]]])) };
        self.add("FindObjects", find, true);
        self.add("AdoptArchive", adoption::AdoptArchive, 44);
        self.add("StartHistory", finish::StartHistory { shard: of(1024), empty_since: 5 }, true);
        self.add("RetireCluster", crate::archive::retirement::RetireCluster { grace_ms: 2000 }, 47);
        self.add("ResumeCluster", crate::archive::retirement::ResumeCluster { force: false }, 48);
        self.add("AwaitFrozen", crate::archive::retirement::AwaitFrozen { limit_ms: 100 }, true);
        self.add("FindAbsentChunk", adoption::FindAbsentChunk { shard: of(1024) }, &chunks[0]);
        let found = [json!({"Log": 6}), json!({"Chunk": [1024, chunks[0]]})]
            .map(|object| json!({"object": object, "why": "lost", "point": 0}));
        self.add(
            "RecordFindings",
            findings::RecordFindings { findings: of(found), is_full: true, verified: None },
            45,
        );
        self.add("ReleasePoint", retention::ReleasePoint { point: 6 }, 46);
    }

    fn jobs(&mut self) {
        use crate::schedules::{ChangeSchedule, PutSchedule};
        let counts = json!({"cancelled": 1, "leased": 2, "pending_commit": 3, "replayed": 4, "archiving": 5});
        for (name, target) in
            [("Key", json!("a2V5")), ("Filter", json!("has(key)")), ("Offsets", json!([4, 7]))]
        {
            let cancel = json!({"group": "g", "shard": 1024, "target": {name: target}, "range": [1, 8], "validate_only": true});
            self.add(
                &format!("Queue.Cancel.{name}"),
                of::<queue::admin::jobs::ChangeJobs>(cancel),
                json!([counts, [5, 8]]),
            );
        }
        let done = json!({"version": 41});
        let spec = of(json!({
            "name": "tick", "topic": "jobs", "partition": 1, "recurrence": {"Every": secs(5)}, "key": [1], "value": null,
            "headers": [["a", [2]]], "expire_after": secs(60),
        }));
        let options = of(json!({"expire_after": secs(60), "follows_key": true, "is_debian_cron": true}));
        let put = PutSchedule {
            spec,
            topic: of(7),
            creator: of("billing"),
            options,
            request: 3,
            replaces: Some(2),
        };
        self.add("PutSchedule", put, &done);
        self.add(
            "ChangeSchedule",
            ChangeSchedule { name: of("tick"), created: of(12), change: of("Pause") },
            &done,
        );
        let configs = json!({"group": "g", "values": {"share.auto.offset.reset": "earliest", "share.session.timeout.ms": null}});
        self.add("SetGroupConfigs", of::<queue::share::configs::SetGroupConfigs>(configs), &done);
    }

    fn gateway(&mut self) {
        use crate::gateway::fetch::{ForwardFetch, ForwardOffsets, PackedFetch};
        use crate::gateway::produce::ForwardProduce;
        use crate::gateway::receive::{CloseStream, InterruptStream, OpenStream, PollStream};
        let header = format!("AQAAAAEA{}", "A".repeat(56));
        let produce = json!({
            "topic": "orders", "topic_id": 7, "partition": 1, "header": header, "has_checksum": true,
            "expected_offset": 4, "transactional_id": "t", "default_dedup_window": secs(300), "timeout": secs(30),
            "traceparent": "",
        });
        let answer = json!({"base_offset": 4, "append_time": 1001, "log_start": 3, "duplicate": true});
        self.add("Produce", ForwardProduce { body: "a\tb".into(), ..of(&produce) }, json!({"Ok": answer}));
        let rejected = json!({"failure": failure(), "records": [{"index": 2, "failure": failure()}]});
        self.add("Produce.Rejected", of::<ForwardProduce>(produce), json!({"Err": rejected}));
        let fetch = json!({
            "partitions": [{"topic": "orders", "partition": 1, "topic_id": 7, "offset": 4, "leader_epoch": 3,
            "last_fetched_epoch": 2, "max_bytes": 100}], "min_bytes": 1, "max_bytes": 200, "max_wait": secs(5),
            "isolation": "ReadCommitted", "sparse": true, "filter": "true", "validate_only": true,
        });
        let fetched = json!({
            "topic": "orders", "partition": 1, "leader_epoch": 3, "high_watermark": 10, "last_stable": 9,
            "log_start": 3, "batches": [{"base_offset": 4, "last_offset_delta": 1, "term": 3, "append_time": 1001,
            "header": header, "body": "CgA="}], "next_offset": 6, "diverging_offset": 5, "sparse": true,
            "compacted": true, "scanned_bytes": 60, "error": failure(),
        });
        let mut packed =
            json!({"options": fetch, "positions": {"topics": [["orders", 7]], "numbers": "AAEEBANk"}});
        packed["options"]["partitions"] = json!([]);
        self.add("PackedFetch", of::<PackedFetch>(packed), json!({"idle": "AwME", "others": [[1, fetched]]}));
        self.add("Fetch", of::<ForwardFetch>(fetch), [fetched]);
        let query = json!({"topic": "orders", "partition": 1, "position": "Latest"});
        let found = json!({
            "topic": "orders", "partition": 1, "offset": 4, "timestamp": 1001, "leader_epoch": 3, "error": failure(),
        });
        let offsets = json!({"queries": [query], "isolation": "ReadUncommitted"});
        self.add("ListOffsets", of::<ForwardOffsets>(offsets), [found]);
        let open = json!({
            "group": "g", "member": "m", "partitions": [["orders", 1]], "held": ["AQID"], "filter": "true",
            "options": {"confirms_start": true, "report_group": true, "report_idle": true, "require_group": true,
            "probe": "FreshOnly", "side": "Canary"},
        });
        self.add("OpenStream", of::<OpenStream>(open), 12);
        let poll =
            json!({"stream": 12, "number": 2, "room": {"records": 3, "bytes": 100}, "reset_idle": true});
        for (name, event) in [
            ("Records", json!([delivery()])),
            ("Lost", json!(["AQID"])),
            ("Idle", json!(true)),
            ("Group", json!({"created": true, "policy": policy()})),
        ] {
            self.add(&format!("PollStream.{name}"), of::<PollStream>(&poll), json!({name: event}));
        }
        self.add("InterruptStream", InterruptStream { stream: 12, number: 2 }, ());
        self.add("CloseStream", CloseStream { stream: 12 }, ());
    }

    fn schemas(&mut self) {
        use schemas::{DeleteVersions, RegisterSchema, UpdateSubject};
        let schema = json!({
            "subject": "a", "format": "avro", "definition": "d",
            "references": [{"name": "n", "subject": "b", "version": 1}], "labels": {"k": "v"},
        });
        let settings = of(json!([{"Owner": "o"}, {"Description": "d"}]));
        let register =
            RegisterSchema { schema: of(&schema), settings, import: of((3, 2)), validate_only: true };
        let info = json!({"id": 3, "version": 2, "schema": schema, "created_at": 1001, "is_deleted": false});
        self.add("RegisterSchema", register, json!({"info": info, "applied": 41}));
        let settings = of(json!([{"Compatibility": "full"}, {"Mode": "Import"}]));
        self.add("UpdateSubject", UpdateSubject { subject: of("a"), settings }, json!({"version": 41}));
        let delete = DeleteVersions { subject: of("a"), versions: of([2]), permanent: true };
        self.add("DeleteVersions", delete, json!({"version": 41}));
    }

    fn failure(&mut self) {
        let leader = LeaderHint { node: NodeId(2), endpoint: "127.0.0.1:7402".to_owned(), term: Term(3) };
        let failure = Failure::new(Reason::NotLeader, "led by another node")
            .action(Action::Retry)
            .retry_after(Duration::from_millis(200))
            .leader(Some(leader))
            .with("partition", 1)
            .outcome_unknown();
        self.push("Failure".to_owned(), &encode_failure(&failure), |bytes| {
            let Err(PeerError::Failed(forward::Error::Remote(failure))) =
                decode_response::<GetVersion>(&Bytes::copy_from_slice(bytes))
            else {
                panic!("{bytes:?}")
            };
            encode_failure(&failure)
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

fn access_changes() -> [(&'static str, Value); 5] {
    let new = json!({"id": 11, "hash": vec![7; 32], "lifetime": secs(3600)});
    let rule = json!({"principal": "billing", "resource": "topic:orders.*", "operations": "read,write"});
    let quota = json!({"produce_bytes": 1, "fetch_bytes": 2, "requests": 3});
    [
        ("CreateToken", json!({"CreateToken": {"new": new, "principal": "billing"}})),
        ("RotateToken", json!({"RotateToken": {"new": new, "old": 10, "overlap": secs(60)}})),
        ("RevokeToken", json!({"RevokeToken": {"id": 11}})),
        ("Grant", json!({"Grant": rule})),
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
