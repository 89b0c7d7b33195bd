//! The prompt of `flotilla group seek`, which resolves the position first so that the seek does what the prompt shows.

use crate::confirm::{confirm_effects, outdated, visible};
use crate::exit::{Failed, is_not_found};
use flotilla_client::Admin;
use flotilla_client::admin::{Change, Changed, Confirm};
use flotilla_client::groups::admin::{GroupType, Move, Plan, SeekTo};
use flotilla_client::groups::{CommitOffset, TopicPartition};
use flotilla_types::PartitionId;
use flotilla_types::plural::counted;
use std::collections::{BTreeMap, BTreeSet};

/// Makes the seek after a prompt.
pub(super) async fn prompt_and_seek(
    admin: &Admin,
    group: &str,
    partitions: &[TopicPartition],
    to: SeekTo,
) -> Result<Changed, Failed> {
    let seek = |to: &SeekTo| Change::Seek {
        group: group.to_owned(),
        partitions: partitions.to_vec(),
        to: to.clone(),
    };
    let Changed { effects, seeked, .. } = admin.change(&seek(&to), Confirm::DryRun).await?;
    let (shown, accepted) = (seeked.ok_or_else(Failed::no_result)?, Confirm::of(&effects));
    let ids = topic_ids(admin, &shown).await?;
    let mut metadata = offset_metadata(admin, &to).await?;
    confirm_effects(&effects, format!("reset the offsets of group {group}, {}", summary(&shown)))?;
    if topic_ids(admin, &shown).await? != ids {
        return Err(outdated("a topic was deleted or recreated"));
    }
    let current = admin.seek_group(group, partitions, &to, true).await?;
    if targets(&current, &to) == targets(&shown, &to) {
        return Ok(admin.change(&seek(&to), accepted).await?);
    }
    if shown.moves.is_empty() || !shown.errors.is_empty() {
        return Err(outdated("the target offsets changed"));
    }
    let is_skip = matches!(to, SeekTo::Latest | SeekTo::ShiftBy(0..));
    // A seek to explicit offsets would redeliver the settled records that follow them.
    if is_skip && is_queue_group(admin, group).await? {
        let message = "the records to skip changed during the prompt; no changes were made";
        let hint = "run the command again, or pass --yes to include new records";
        return Err(Failed::Other(message.to_owned()).hinted(hint.to_owned()));
    }
    let positions: BTreeMap<_, _> = current.moves.iter().map(|step| (key(step), step.from_offset)).collect();
    let offsets = shown.moves.iter().map(|step| {
        // A skip does not rewind a group that has passed the target in the meantime.
        let position = positions.get(&key(step)).copied().flatten().filter(|_| is_skip);
        CommitOffset {
            topic: step.topic.clone(),
            partition: step.partition,
            offset: position.map_or(step.to_offset, |position| position.max(step.to_offset)),
            metadata: metadata.remove(&key(step)).unwrap_or_default(),
        }
    });
    Ok(admin.change(&seek(&SeekTo::Offsets(offsets.collect())), accepted).await?)
}

type PartitionKey = (String, PartitionId);

fn key(step: &Move) -> PartitionKey {
    (step.topic.clone(), step.partition)
}

/// The number of skipped records, which is negative for a rewind. `None` without a committed offset.
pub(super) fn distance(step: &Move) -> Option<i128> {
    step.from_offset.map(|from| i128::from(step.to_offset.get()) - i128::from(from.get()))
}

fn summary(plan: &Plan) -> String {
    let total =
        |sign: i128| plan.moves.iter().filter_map(distance).map(|by| (by * sign).max(0) as u64).sum::<u64>();
    let text = format!("skipping {} and rewinding {}", counted(total(1), "record"), total(-1));
    match plan.moves.iter().filter(|step| step.from_offset.is_none()).count() + plan.errors.len() {
        0 => text,
        count => format!("{text} (not counting {} without a known offset)", counted(count, "partition")),
    }
}

/// What the user confirms for each partition: the distance of a shift, or else the new offset.
fn targets(plan: &Plan, to: &SeekTo) -> BTreeMap<PartitionKey, Option<i128>> {
    let effect = |step: &Move| match to {
        SeekTo::ShiftBy(_) => distance(step),
        _ => Some(i128::from(step.to_offset.get())),
    };
    plan.moves.iter().map(|step| (key(step), effect(step))).collect()
}

async fn topic_ids(admin: &Admin, plan: &Plan) -> Result<Vec<Option<String>>, Failed> {
    let topics: BTreeSet<&String> = plan.moves.iter().map(|step| &step.topic).collect();
    let mut ids = Vec::new();
    for topic in topics {
        ids.push(visible(admin.topic(topic).await)?.map(|topic| topic.topic_id));
    }
    Ok(ids)
}

/// The metadata that the seek commits with its offsets.
async fn offset_metadata(admin: &Admin, to: &SeekTo) -> Result<BTreeMap<PartitionKey, String>, Failed> {
    let mut metadata = BTreeMap::new();
    if let SeekTo::Offsets(offsets) = to {
        for offset in offsets {
            metadata.insert((offset.topic.clone(), offset.partition), offset.metadata.clone());
        }
    } else if let SeekTo::LikeGroup(other) = to
        && !is_queue_group(admin, other).await?
    {
        for offset in admin.group_offsets(other, &[]).await? {
            metadata
                .insert((offset.partition.topic.to_string(), offset.partition.partition), offset.metadata);
        }
    }
    Ok(metadata)
}

async fn is_queue_group(admin: &Admin, group: &str) -> Result<bool, Failed> {
    match admin.group(group).await {
        Err(error) if is_not_found(&error) => Ok(false),
        result => Ok(result?.group_type == GroupType::Queue),
    }
}
