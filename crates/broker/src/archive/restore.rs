//! Restores shards from a restore point: a whole [cluster] offline, or one topic online.
//!
//! A restored shard gets its history and its chunks before it starts, so it never depends on its source. The transactions
//! that were open at the point end as their coordinators had decided, or else abort.

pub mod cluster;
pub(crate) mod finish;
mod seeding;
pub(crate) mod topic;

pub use finish::{Expiring, FinishReport};
pub use topic::{RestoreTopic, RestoredTopic};

use super::Error;
use super::point::{self, Point};
use super::replay::{Replayed, Source, write};
use crate::core::objects::Objects;
use crate::recovery::amend::{Amendment, EndMarker, skip_sealed_entries};
use crate::recovery::contents::decision;
use crate::transactions::open::Open;
use flotilla_machine::Shard as State;
use flotilla_raft::seed::Seed;
use flotilla_store::Store;
use flotilla_types::{Chunk, ShardId, Term, TimestampMs};
use futures::future::try_join_all;
use std::collections::BTreeMap;

/// The shards that are restored at a time, and the chunks of each that are copied at a time.
const SHARDS_AT_ONCE: usize = 16;
const CHUNKS_AT_ONCE: usize = 4;
/// The most points that a search for a usable one reads.
const SEARCHED_MAX: usize = 100;

/// The states of the coordinators at a restore point.
struct Coordinators {
    states: BTreeMap<ShardId, State>,
    count: u32,
}

impl Coordinators {
    async fn replay(source: Source<'_>) -> Result<Self, Error> {
        let mut states = BTreeMap::new();
        for shards in source.point.coordinators.chunks(SHARDS_AT_ONCE) {
            let mut replays = Vec::new();
            for shard in shards {
                replays.push(source.replay(*shard, None));
            }
            let replayed = shards.iter().zip(try_join_all(replays).await?);
            states.extend(replayed.filter_map(|(shard, replayed)| Some((*shard, replayed?.state))));
        }
        Ok(Self { states, count: source.point.coordinators.len() as u32 })
    }

    /// The markers for the transactions that are open in a shard.
    fn markers(&self, shard: ShardId, state: &State) -> Vec<EndMarker> {
        let marker = |Open { key, group, .. }: Open| {
            let coordinator =
                key.id.coordinator(self.count).and_then(|id| self.states.get(&id)?.coordinator());
            let commit = coordinator.and_then(|coordinator| decision(coordinator, &key)) == Some(true);
            EndMarker { group, producer: key.producer, epoch: key.epoch, commit }
        };
        Open::list(shard, state).into_iter().map(marker).collect()
    }
}

/// Where restored shards go.
#[derive(Clone, Copy)]
struct Target<'a> {
    store: &'a dyn Store,
    /// Receives the remote chunks.
    objects: Option<&'a Objects>,
    /// Limits the chunks that pass through this node's memory.
    copies: &'a tokio::sync::Semaphore,
}

/// The first term of the shards that are restored from a point.
fn restored_term(point: &Point) -> Term {
    point.shards.values().map(|backup| backup.last.term).max().unwrap_or_default().after_recovery()
}

/// The newest point among `numbers` at or before `at` for which `accept` returns `Ok`. A rejection can name the next point
/// to try.
async fn select(
    objects: &Objects,
    at: Option<TimestampMs>,
    accept: impl Fn(&Point) -> Result<(), Option<u64>> + Send + Sync,
) -> Result<Option<Point>, Error> {
    let mut numbers = point::numbers(objects, None).await?;
    if let Some(at) = at {
        numbers.truncate(point::count_until(objects, &numbers, at).await?);
    }
    for _ in 0..SEARCHED_MAX {
        let Some(number) = numbers.pop() else { break };
        let point = match Point::load(objects, number).await {
            Ok(point) => point,
            Err(error) if error.is_loss() => return Err(with_alternative(objects, number, error).await),
            Err(error) => return Err(error),
        };
        match accept(&point) {
            Ok(()) => return Ok(Some(point)),
            Err(next) => numbers.retain(|number| Some(*number) <= next),
        }
    }
    Ok(None)
}

/// Adds the newest complete point that does not use the lost object to the error, if the object belongs to a point.
async fn with_alternative(objects: &Objects, failed: u64, error: Error) -> Error {
    let (Error::Bucket(lost) | Error::Part { error: lost, .. }) = &error else { return error };
    let name = lost.url.rsplit_once('/').filter(|(directory, _)| !directory.contains("/chunks/"));
    let Some(first_affected) = name.and_then(|(_, name)| name.split('-').next()?.parse::<u64>().ok()) else {
        return error;
    };
    let numbers = point::numbers(objects, None).await.unwrap_or_default();
    for number in
        numbers.into_iter().rev().filter(|number| *number < first_affected.min(failed)).take(SEARCHED_MAX)
    {
        if let Ok(point) = Point::load(objects, number).await
            && point.partial.is_empty()
        {
            let time = flotilla_types::format::rfc3339(point.time);
            return Error::Refused(format!(
                "{error}; the newest earlier point without this object is {number}: pass --at {time}"
            ));
        }
    }
    error
}

/// Writes the replica of a shard. It is complete only after [`finish_shard`].
async fn write_shard(
    source: Source<'_>,
    from: ShardId,
    target: Target<'_>,
    seed: Seed,
) -> Result<Option<Replayed>, Error> {
    let replayed = source.replay(from, Some((target.store, seed))).await?;
    let Some(chunks) = replayed.as_ref().and_then(|replayed| Some(replayed.state.partition()?.chunks()))
    else {
        return Ok(replayed);
    };
    let all: Vec<(Chunk, bool)> = chunks.iter().map(|chunk| (*chunk, chunks.is_remote(chunk))).collect();
    for step in all.chunks(CHUNKS_AT_ONCE) {
        let mut copies = Vec::new();
        for (chunk, is_remote) in step {
            copies.push(copy_chunk(source, (from, seed.shard), target, chunk, *is_remote));
        }
        try_join_all(copies).await?;
    }
    Ok(replayed)
}

async fn copy_chunk(
    source: Source<'_>,
    (from, to): (ShardId, ShardId),
    target: Target<'_>,
    chunk: &Chunk,
    is_remote: bool,
) -> Result<(), Error> {
    let copied = if is_remote {
        let needed = "the restore point has remote chunks, which are copied to the new cluster's archive; set archive.url";
        let objects = target.objects.ok_or_else(|| Error::Refused(needed.to_owned()))?;
        objects.copy_chunk((source.objects, from), to, chunk, target.copies).await.map_err(Error::from)
    } else {
        let files = target.store.chunks();
        source.objects.download_chunk((source.pool, &files), (from, to), *chunk).await.map_err(Error::from)
    };
    copied.map_err(|error| source.chunk_error(from, chunk, error))
}

/// Appends the commands that end the restored history. Their time is that of the point, so nothing expires.
async fn finish_shard(
    store: &dyn Store,
    seed: Seed,
    state: State,
    amendment: &Amendment,
) -> Result<(), Error> {
    let (last, now) = (state.applied().unwrap_or_default(), state.log_time().unwrap_or_default());
    // The log starts at the base checkpoint, so earlier records must be read from their chunks.
    let seal = skip_sealed_entries(&state);
    let mut commands = amendment.commands(state, now)?;
    commands.extend(seal);
    write(store, seed.finish(last, &commands)).await
}
