//! The text below the table of a recovery plan: its effects, what may be lost, and the next steps.

use super::{Stage, apply_command};
use crate::escape::printable;
use crate::output::timestamp;
use flotilla_client::admin::{EndedTransaction, GroupRewind, RecoveryPlan, ShardRecovery};
use flotilla_types::ShardId;

/// Paragraphs that are separated by empty lines.
pub(super) fn describe(plan: &RecoveryPlan, stage: Stage<'_>) -> String {
    let skipped = plan.skipped.iter().map(|shard| printable(&format!("{}: {}", shard.log, shard.reason)));
    let mut paragraphs = vec![
        list("Group offsets that are set back:", plan.groups.iter().map(rewind)),
        list("Transactions that are ended:", plan.transactions.iter().map(transaction)),
        list("Shards that are skipped and remain unavailable:", skipped),
        list("Possible data loss:", losses(plan).into_iter()),
        list("In the archive:", plan.archive_notes.iter().map(|note| printable(note))),
    ];
    match stage {
        _ if plan.shards.is_empty() => paragraphs.push(nothing_to_apply(plan)),
        Stage::Planned(options) => paragraphs.push(how_to_apply(plan, options)),
        Stage::Applied => {
            let heading = format!("Plan {} has been applied. Next steps:", plan.id);
            paragraphs.push(list(&heading, next_steps(plan).into_iter()));
        }
    }
    paragraphs.retain(|lines| !lines.is_empty());
    paragraphs.iter().map(|lines| paragraph(lines)).collect::<Vec<_>>().join("\n")
}

fn paragraph(lines: &[String]) -> String {
    lines.iter().fold(String::new(), |text, line| text + &printable(line) + "\n")
}

/// The lines of a list, or none if it has no items. A line break in an item continues it on an indented line.
fn list(heading: &str, items: impl Iterator<Item = String>) -> Vec<String> {
    let mut lines = Vec::new();
    for item in items {
        let indents = std::iter::once("  - ").chain(std::iter::repeat("    "));
        lines.extend(indents.zip(item.lines()).map(|(indent, line)| format!("{indent}{line}")));
    }
    if !lines.is_empty() {
        lines.insert(0, heading.to_owned());
    }
    lines
}

fn rewind(rewind: &GroupRewind) -> String {
    let GroupRewind { group, topic, partition, from, to, .. } = rewind;
    format!("{} in {topic}/{partition}: from {from} to {to}", printable(group))
}

fn transaction(ended: &EndedTransaction) -> String {
    let outcome = match (ended.commit, ended.is_uncertain) {
        (true, _) => "committed",
        (false, false) => "aborted",
        (false, true) => "aborted, although its commit may have been acknowledged",
    };
    let places = match ended.participants.as_slice() {
        [] => String::new(),
        participants => format!(" in {}", participants.join(", ")),
    };
    printable(&format!("{}{places}: {outcome}", ended.id))
}

/// One item for each kind of shard in the plan.
fn losses(plan: &RecoveryPlan) -> Vec<String> {
    let select = |is_kind: fn(&ShardRecovery) -> bool| -> Vec<&ShardRecovery> {
        plan.shards.iter().filter(|shard| is_kind(shard)).collect()
    };
    let mut losses = Vec::new();
    let mut add = |shards: &[&ShardRecovery], noun: &str, effect: &str| match shards.len() {
        0 => {}
        1 => losses.push(format!("1 {noun}{effect}")),
        count => losses.push(format!("{count} {noun}s{effect}")),
    };
    add(
        &select(|shard| shard.partition.is_some() && !shard.is_empty),
        "partition",
        ": acknowledged records from FIRST_MISSING_OFFSET on may be missing.\n\
         Their number is unknown. New records skip their offsets.",
    );
    add(
        &select(|shard| shard.partition.is_some() && shard.is_empty),
        "partition",
        " without a surviving copy (EMPTY): ALL records are lost, and offsets restart at 0.",
    );
    add(
        &select(|shard| shard.partition.as_ref().is_some_and(|loss| !loss.lost_ranges.is_empty())),
        "partition",
        ": compacted records in KNOWN_LOST have no surviving copy, so keys may be missing or outdated.",
    );
    let coordinators = select(|shard| shard.shard.is_coordinator() && !shard.is_empty);
    let effect = format!(
        ": changes to groups and committed offsets may be undone, so records may be consumed again.\n\
         Transactional producers must initialize again.\n{}",
        period(&coordinators)
    );
    add(&coordinators, "coordinator", &effect);
    add(
        &select(|shard| shard.shard.is_coordinator() && shard.is_empty),
        "coordinator",
        " without a surviving copy (EMPTY): ALL groups, committed offsets and transactional ids are lost.",
    );
    let controller = select(|shard| shard.shard == ShardId::CONTROLLER);
    if !controller.is_empty() {
        losses.push(format!(
            "The controller: changes to topics, ACLs and tokens may be undone, so revoked tokens may work again.\n{}",
            period(&controller)
        ));
    }
    losses
}

/// The time from which changes to these shards may be lost.
fn period(shards: &[&ShardRecovery]) -> String {
    // `None` is the minimum, so one unknown time makes the result unknown.
    let earliest = shards.iter().map(|shard| shard.last_contact_time).min().flatten();
    match timestamp(earliest).as_str() {
        Some(time) => {
            format!("This affects changes since {time}, and earlier ones if the replica was lagging.")
        }
        None => {
            "The time of the last contact with the lost nodes is unknown; check the node's log.".to_owned()
        }
    }
}

/// `node 2` or `nodes 2, 3`. `None` if no node is lost.
fn lost_nodes(plan: &RecoveryPlan) -> Option<String> {
    let ids: Vec<String> = plan.lost_nodes.iter().map(ToString::to_string).collect();
    let noun = if ids.len() == 1 { "node" } else { "nodes" };
    (!ids.is_empty()).then(|| format!("{noun} {}", ids.join(", ")))
}

fn nothing_to_apply(plan: &RecoveryPlan) -> Vec<String> {
    if !plan.skipped.is_empty() {
        return vec!["No shard can be recovered now. Nothing has been changed.".to_owned()];
    }
    let mut lines = vec!["No shard has lost its majority, so there is nothing to recover.".to_owned()];
    lines.extend(
        lost_nodes(plan)
            .map(|nodes| format!("Start {nodes} with an empty data directory to heal without data loss.")),
    );
    lines
}

fn how_to_apply(plan: &RecoveryPlan, options: &str) -> Vec<String> {
    let mut lines = vec![format!("This is plan {}. Nothing has been changed.", plan.id)];
    lines.push(match lost_nodes(plan) {
        Some(nodes) => format!(
            "The recovery rejects the data of {nodes} permanently. If it can be restored, do that instead."
        ),
        None => {
            "The recovery cannot be undone. If a previous data directory can be restored, do that instead."
                .to_owned()
        }
    });
    lines.push("To apply the plan, run:".to_owned());
    lines.push(format!("  {}", apply_command(plan, options)));
    lines
}

fn next_steps(plan: &RecoveryPlan) -> Vec<String> {
    let mut steps = Vec::new();
    steps.extend(lost_nodes(plan).map(|nodes| {
        format!(
            "Start {nodes} with an empty data directory, or add other nodes and run `flotilla node remove`.\n\
             Until then, the recovered shards may have only one copy. Keep the old directories if they still exist."
        )
    }));
    if plan.shards.iter().any(|shard| shard.shard == ShardId::CONTROLLER) {
        steps.push(
            "Check the topics, ACLs and tokens, and repeat recent changes, especially revocations."
                .to_owned(),
        );
    }
    if plan.shards.iter().any(|shard| shard.shard.is_coordinator()) {
        steps.push(
            "Restart transactional producers that have failed, and check `flotilla group lag`.".to_owned(),
        );
    }
    if plan.shards.iter().any(|shard| shard.partition.is_some()) {
        steps.push("Produce the missing records again, if their source still has them.".to_owned());
    }
    if !plan.skipped.is_empty() {
        steps.push("Resolve the causes of the skipped shards, and create a new plan for them.".to_owned());
    }
    steps.push("Wait for `flotilla cluster health --exit-when-healthy` before you stop a node.".to_owned());
    steps
}
