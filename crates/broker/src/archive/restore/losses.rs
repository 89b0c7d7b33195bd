//! Determines what a restore loses to missing and corrupt objects, and what it can still save.

use super::SHARDS_AT_ONCE;
use crate::archive::Error;
use crate::archive::damage::{Damaged, Finding};
use crate::archive::point::{self, Point};
use crate::archive::replay::Archive;
use crate::archive::verify::Depth;
use flotilla_types::ShardId;
use std::collections::BTreeMap;

/// Verifies partitions and coordinators, and returns the losses. A shard with a lost log becomes a partial shard of `point`,
/// with its last intact state.
pub(super) async fn salvage(
    archive: Archive<'_>,
    point: &mut Point,
    shards: &[ShardId],
    depth: Depth<'_>,
) -> Result<Vec<String>, Error> {
    let (mut losses, mut pending) = (Vec::new(), shards.to_vec());
    // The first error of each shard with a lost log.
    let mut lost_logs = BTreeMap::new();
    while !pending.is_empty() {
        let mut by_damaged_point: BTreeMap<u64, Vec<ShardId>> = BTreeMap::new();
        for step in std::mem::take(&mut pending).chunks(SHARDS_AT_ONCE) {
            for (shard, checked) in step.iter().zip(archive.at(point).check_shards(step, depth).await?) {
                for Finding { object, why, .. } in checked.findings {
                    let Damaged::Log(number) = object else {
                        losses.push(why);
                        continue;
                    };
                    let backup = point.shards.remove(shard).expect("only a backup can be damaged");
                    lost_logs.entry(*shard).or_insert(why);
                    by_damaged_point.entry(number.min(backup.point)).or_default().push(*shard);
                    point.damaged.entry(*shard).or_insert(backup);
                }
            }
        }
        for (damaged, shards) in by_damaged_point {
            let numbers = point::numbers(archive.objects, None).await?;
            let earlier = numbers.into_iter().rev().filter(|number| *number < damaged).collect();
            if let Some(mut earlier) = Point::load_first(archive.objects, earlier).await? {
                point.shards.extend(shards.iter().filter_map(|shard| earlier.shards.remove_entry(shard)));
                pending.extend(shards);
            }
        }
    }
    for (shard, why) in lost_logs {
        let range = point.damaged[&shard].offsets.and_then(|(start, end)| {
            let saved = point.shards.get(&shard).map_or(Some(start), |backup| Some(backup.offsets?.1))?;
            (saved < end).then(|| format!("offsets {saved} to {end} are lost with "))
        });
        point.partial.insert(shard, range.unwrap_or_default() + &why);
        losses.extend(point.problem(shard));
    }
    Ok(losses)
}
