//! The flags of `flotilla cluster recover`, and how it prints a plan.

use super::*;
use clap::Parser;
use flotilla_client::admin::{EndedTransaction, GroupRewind, SkippedShard};
use flotilla_types::{Offset, ShardId};

const ID: &str = "2-3-9f3c5a7be0d14c26";
const MINUTE: i64 = 60_000;

/// The client's structs are not exhaustive, so they cannot be written as literals.
fn with<T: Default>(set: impl FnOnce(&mut T)) -> T {
    let mut value = T::default();
    set(&mut value);
    value
}

fn shard(id: ShardId, log: &str, partition: Option<PartitionLoss>) -> ShardRecovery {
    with(|shard: &mut ShardRecovery| {
        shard.shard = id;
        shard.log = log.into();
        shard.node = NodeId(1);
        shard.last_contact_time = Some(2 * MINUTE);
        shard.partition = partition;
    })
}

fn ended(id: &str, commit: bool, is_uncertain: bool) -> EndedTransaction {
    with(|ended: &mut EndedTransaction| {
        ended.id = id.into();
        ended.commit = commit;
        ended.is_uncertain = is_uncertain;
        ended.participants = vec!["orders/0".into(), "group billing".into()];
    })
}

fn plan() -> RecoveryPlan {
    let orders = with(|loss: &mut PartitionLoss| {
        loss.topic = "orders".into();
        loss.first_missing_offset = Offset(118);
        loss.end_offset = Offset(120);
        loss.known_lost_end_offset = Some(Offset(150));
        loss.last_record_time = Some(MINUTE);
    });
    let mut single =
        shard(ShardId(ShardId::FIRST_PARTITION.get() + 1), "single/0", Some(PartitionLoss::default()));
    single.is_empty = true;
    let rewind = with(|rewind: &mut GroupRewind| {
        rewind.group = "billing".into();
        rewind.topic = "orders".into();
        rewind.from = Offset(150);
        rewind.to = Offset(120);
    });
    let skipped = with(|skipped: &mut SkippedShard| {
        skipped.log = "logs/1".into();
        skipped.reason = "its replica has stopped".into();
    });
    with(|plan: &mut RecoveryPlan| {
        plan.id = ID.into();
        plan.lost_nodes = vec![NodeId(2), NodeId(3)];
        plan.shards = vec![
            shard(ShardId::CONTROLLER, "controller", None),
            shard(ShardId(1), "coordinator 1", None),
            shard(ShardId(2), "coordinator 2", None),
            shard(ShardId::FIRST_PARTITION, "orders/0", Some(orders)),
            single,
        ];
        plan.groups = vec![rewind];
        plan.transactions = vec![ended("a", true, false), ended("b", false, false), ended("c", false, true)];
        plan.skipped = vec![skipped];
    })
}

fn table(plan: &RecoveryPlan, stage: Stage<'_>) -> String {
    report(Printer::new(Output::Table, &SHARD).unwrap(), plan, stage).unwrap()
}

#[test]
fn a_plan_names_every_loss_and_ends_with_the_command() {
    let expected = "\
LOG            NODE_ID  EMPTY  FIRST_MISSING_OFFSET  KNOWN_LOST  LAST_RECORD_TIME      LAST_CONTACT_TIME
controller     1        false  -                     -           -                     1970-01-01T00:02:00Z
coordinator 1  1        false  -                     -           -                     1970-01-01T00:02:00Z
coordinator 2  1        false  -                     -           -                     1970-01-01T00:02:00Z
orders/0       1        false  118                   120-149     1970-01-01T00:01:00Z  1970-01-01T00:02:00Z
single/0       1        true   0                     -           -                     1970-01-01T00:02:00Z

Group offsets that are set back:
  - billing in orders/0: from 150 to 120

Transactions that are ended:
  - a in orders/0, group billing: committed
  - b in orders/0, group billing: aborted
  - c in orders/0, group billing: aborted, although its commit may have been acknowledged

Shards that are skipped and remain unavailable:
  - logs/1: its replica has stopped

Possible data loss:
  - 1 partition: acknowledged records from FIRST_MISSING_OFFSET on may be missing.
    Their number is unknown. New records skip their offsets.
  - 1 partition without a surviving copy (EMPTY): ALL records are lost, and offsets restart at 0.
  - 2 coordinators: changes to groups and committed offsets may be undone, so records may be consumed again.
    Transactional producers must initialize again.
    This affects changes since 1970-01-01T00:02:00Z, and earlier ones if the replica was lagging.
  - The controller: changes to topics, ACLs and tokens may be undone, so revoked tokens may work again.
    This affects changes since 1970-01-01T00:02:00Z, and earlier ones if the replica was lagging.

This is plan 2-3-9f3c5a7be0d14c26. Nothing has been changed.
The recovery rejects the data of nodes 2, 3 permanently. If it can be restored, do that instead.
To apply the plan, run:
  flotilla cluster recover --apply 2-3-9f3c5a7be0d14c26 --accept-data-loss --profile prod
";
    assert_eq!(table(&plan(), Stage::Planned(" --profile prod")), expected);
}

#[test]
fn one_unknown_contact_time_makes_the_period_unknown() {
    let mut plan = plan();
    plan.shards[2].last_contact_time = None;
    let text = table(&plan, Stage::Planned(""));
    assert!(
        text.contains("initialize again.\n    The time of the last contact with the lost nodes is unknown"),
        "{text}"
    );
    assert!(text.contains("work again.\n    This affects changes since 1970-01-01T00:02:00Z"), "{text}");
}

#[test]
fn the_next_steps_depend_on_what_was_recovered() {
    let steps =
        ["Start nodes 2, 3 with an empty", "revocations", "transactional producers", "the skipped shards"];
    let mut plan = plan();
    let text = table(&plan, Stage::Applied);
    assert!(steps.iter().all(|step| text.contains(step)), "{text}");
    assert!(text.contains("has been applied") && !text.contains("--apply"), "{text}");

    plan.shards.retain(|shard| shard.is_empty);
    plan.lost_nodes.clear();
    plan.skipped.clear();
    let text = table(&plan, Stage::Applied);
    assert!(!steps.iter().any(|step| text.contains(step)), "{text}");
    assert!(text.contains("Produce the missing records") && text.contains("--exit-when-healthy"), "{text}");
}

#[test]
fn a_plan_without_shards_has_no_command() {
    let nothing = "No shard has lost its majority, so there is nothing to recover.\n";
    let mut empty = RecoveryPlan::default();
    assert_eq!(table(&empty, Stage::Planned("")), nothing);
    let json = status(&empty, Stage::Planned(""));
    assert!(json["plan_id"].is_null() && json["apply_command"].is_null(), "{json}");

    empty.lost_nodes.push(NodeId(2));
    let heal = "Start node 2 with an empty data directory to heal without data loss.\n";
    assert_eq!(table(&empty, Stage::Planned("")), format!("{nothing}{heal}"));

    empty.skipped = plan().skipped;
    let text = table(&empty, Stage::Planned(""));
    assert!(
        text.ends_with("has stopped\n\nNo shard can be recovered now. Nothing has been changed.\n"),
        "{text}"
    );
}

#[test]
fn json_has_the_whole_plan() {
    let plan = plan();
    let json = status(&plan, Stage::Planned(""));
    assert_eq!(json["apply_command"], format!("flotilla cluster recover --apply {ID} --accept-data-loss"));
    assert_eq!(json["lost_node_ids"], json!([2, 3]));
    let rewind = json!({ "group_id": "billing", "topic": "orders", "partition": 0, "from_offset": 150, "to_offset": 120 });
    assert_eq!(json["groups"], json!([rewind]));
    assert_eq!(json["transactions"][2]["uncertain"], json!(true));
    assert_eq!(json["skipped_shards"][0]["log"], "logs/1");
    let applied = status(&plan, Stage::Applied);
    assert_eq!((&json["applied"], &applied["applied"]), (&json!(false), &json!(true)));
    assert!(applied["apply_command"].is_null());

    let orders = json!({
        "log": "orders/0", "node_id": 1, "empty": false, "first_missing_offset": 118, "known_lost": "120-149",
        "last_record_time": "1970-01-01T00:01:00Z", "last_contact_time": "1970-01-01T00:02:00Z", "end_offset": 120,
        "known_lost_end_offset": 150, "topic": "orders", "partition": 0, "shard": ShardId::FIRST_PARTITION,
        "plan_id": ID, "lost_ranges": [],
    });
    assert_eq!(rows(&plan)[3], orders);
    assert!(SHARD.columns.iter().all(|column| orders.get(column.field).is_some()));
}

#[test]
fn lost_compacted_records_are_reported() {
    let mut plan = plan();
    plan.shards[3].partition.as_mut().unwrap().lost_ranges.push(Offset(0)..Offset(100));
    assert_eq!(rows(&plan)[3]["lost_ranges"], json!([{ "start_offset": 0, "end_offset": 100 }]));
    let text = table(&plan, Stage::Applied);
    assert!(text.contains("0-99 120-149") && text.contains("1 partition: compacted records"), "{text}");
}

#[test]
fn names_cannot_control_the_terminal() {
    let mut plan = plan();
    plan.transactions = vec![ended("a\u{1b}[2J\nb", true, false)];
    assert!(table(&plan, Stage::Applied).contains("  - a\u{fffd}[2J\u{fffd}b in orders/0"));
}

#[test]
fn invalid_combinations_of_flags_are_explained() {
    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        arguments: Arguments,
    }
    for (flags, expected) in [
        ("", None),
        ("--lost 2,3", None),
        ("--apply p --accept-data-loss", None),
        ("--apply p", Some("add --accept-data-loss")),
        ("--accept-data-loss", Some("requires --apply PLAN")),
        ("--lost 2 --accept-data-loss", Some("requires --apply PLAN")),
        ("--lost 2 --apply p --accept-data-loss", Some("cannot be combined with --lost")),
    ] {
        let line = Line::parse_from(format!("recover {flags}").split_whitespace());
        match (check(&line.arguments), expected) {
            (Ok(()), None) => {}
            (Err(why), Some(part)) if why.contains(part) => {}
            (result, _) => panic!("{flags}: {result:?}"),
        }
    }
}
