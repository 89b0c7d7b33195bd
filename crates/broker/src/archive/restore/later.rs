//! Finds the [restrictions] that the archive has recorded after a restore point.

use super::selection::{Search, with_remedies};
use crate::archive::Error;
use crate::archive::point;
use crate::archive::replay::{Archive, Source};
use crate::archive::restrictions::{self, Restriction};
use crate::archive::succession::Directory;
use flotilla_machine::Shard as State;
use flotilla_machine::controller::Access;
use flotilla_types::{ShardId, TimestampMs};

/// Compares a point with the newest of its cluster's `later` points, and of each cluster that has taken over since. Also
/// returns why newer objects could not be used.
pub(super) async fn restrictions_after(
    source: Source<'_>,
    later: Vec<u64>,
) -> Result<(Vec<Restriction>, Vec<String>), Error> {
    let (mut objects, mut numbers) = (source.archive.objects.clone(), later);
    let mut states: Vec<(State, TimestampMs)> = Vec::new();
    let (mut unreadable, mut seen) = (Vec::new(), Vec::new());
    loop {
        states
            .extend(newest(Archive { objects: &objects, ..source.archive }, numbers, &mut unreadable).await?);
        seen.push(objects.cluster());
        let directory = Directory(objects.clone());
        match directory.successor().await {
            Ok(Some(next)) if !seen.contains(&next.cluster) => objects = objects.of_cluster(next.cluster),
            Ok(_) => break,
            Err(error) if error.is_loss() => {
                unreadable.push(error.to_string());
                break;
            }
            Err(error) => return Err(error),
        }
        numbers = point::numbers(&objects, None).await?;
    }
    let mut all = Vec::new();
    if !states.is_empty() {
        let mut own = match controller(source).await {
            Ok(state) => state,
            Err(error) => return Err(with_remedies(source.archive.objects, source.point.number, error).await),
        };
        for (state, time) in &states {
            let found = restrictions::between(access(&own), access(state), *time);
            restrictions::apply(&mut own, &found)?;
            all.extend(found);
        }
    }
    Ok((all, unreadable))
}

/// The newest intact state of the controller, and its time. A partial point has a current one too.
async fn newest(
    archive: Archive<'_>,
    numbers: Vec<u64>,
    unreadable: &mut Vec<String>,
) -> Result<Option<(State, TimestampMs)>, Error> {
    let mut search = Search::new(archive, numbers, None, true).await?;
    let point = search.next(&|_| Ok(())).await?;
    unreadable.extend(search.skipped);
    let Some(point) = point else { return Ok(None) };
    Ok(Some((controller(archive.at(&point)).await?, point.time)))
}

pub(super) async fn controller(source: Source<'_>) -> Result<State, Error> {
    let replayed = source.replay(ShardId::CONTROLLER).await?;
    let absent = || Error::Refused("the restore point has no state of the controller".to_owned());
    Ok(replayed.ok_or_else(absent)?.state)
}

fn access(state: &State) -> &Access {
    state.controller().expect("shard 0 is the controller").access()
}
