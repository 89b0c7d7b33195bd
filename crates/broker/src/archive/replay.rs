//! Rebuilds a shard's state from a restore point, and verifies it against the hash chain.

use super::Error;
use super::piece::{Location, Piece, Start};
use super::point::{Point, ShardBackup};
use crate::core::objects::{Budget, Objects};
use crate::core::pool::{Pool, WhenFull};
use flotilla_machine::{Kind, Shard as State};
use flotilla_raft::seed::{self, Seed};
use flotilla_store::{BucketError, Store, Write};
use flotilla_types::{Chunk, LogIndex, ShardId};
use std::collections::BTreeSet;
use tokio::sync::oneshot;

/// A chain is followed backward and replayed forward. Of the pieces beyond this size, the first pass reads only the links.
const CACHED_BYTES: u64 = 1 << 20;

/// A cluster's objects, and the resources for reading them.
#[derive(Clone, Copy)]
pub(super) struct Archive<'a> {
    pub objects: &'a Objects,
    pub pool: &'a Pool,
    pub budget: &'a Budget,
}

/// A restore point in its archive.
#[derive(Clone, Copy)]
pub(super) struct Source<'a> {
    pub archive: Archive<'a>,
    pub point: &'a Point,
}

/// A shard's state at a restore point.
pub(super) struct Replayed {
    pub state: State,
    /// The number and the size of the pieces that were read.
    pub pieces: u64,
    pub bytes: u64,
}

impl<'a> Archive<'a> {
    pub const fn at(self, point: &'a Point) -> Source<'a> {
        Source { archive: self, point }
    }

    /// The pieces of a backup that have entries after `known`, newest first.
    async fn follow(
        self,
        backup: &ShardBackup,
        known: Option<LogIndex>,
    ) -> Result<Vec<(Location, Option<Piece>)>, BucketError> {
        let (mut chain, mut visited, mut bytes) = (Vec::new(), BTreeSet::new(), 0_u64);
        let mut next = Some(backup.head).filter(|_| known < Some(backup.last.index));
        while let Some(at) = next.filter(|at| visited.insert((at.pack, at.position))) {
            bytes = bytes.saturating_add(at.bytes);
            let loaded = if bytes <= CACHED_BYTES {
                Piece::load(self.objects, at).await.map(|piece| (piece.link(), Some(piece)))
            } else {
                Piece::load_link(self.objects, at).await.map(|link| (link, None))
            };
            if loaded.is_err()
                && let Some(&(successor, None)) = chain.last()
            {
                // The unverified link may be the cause.
                Piece::load(self.objects, successor).await?;
            }
            let (link, piece) = loaded?;
            next =
                link.filter(|(_, first)| known.is_none_or(|known| known.next() < *first)).map(|link| link.0);
            chain.push((at, piece));
        }
        Ok(chain)
    }
}

impl Source<'_> {
    /// Returns `None` if the point has no backup of the shard.
    pub async fn replay(self, shard: ShardId) -> Result<Option<Replayed>, Error> {
        let Some(backup) = self.point.shards.get(&shard) else { return Ok(None) };
        self.replay_onto((shard, backup), None, None).await
    }

    /// Continues from the state `known`, which must not precede the backup's base. With `target`, also writes to that store.
    pub async fn replay_onto(
        self,
        (shard, backup): (ShardId, &ShardBackup),
        known: Option<State>,
        target: Option<(&dyn Store, Seed)>,
    ) -> Result<Option<Replayed>, Error> {
        let Some(kind) = Kind::of(shard) else {
            return Ok(None);
        };
        let Archive { objects, pool, budget } = self.archive;
        let failed = |error: BucketError| Error::Part {
            what: format!("the log of {}", self.point.shard_name(shard)),
            error,
        };
        let is_continued = known.is_some();
        let corrupt = |at: Location, why: String| {
            if is_continued { Error::Diverged } else { failed(objects.corrupt(&at.pack.key(), &why)) }
        };
        let (mut state, seed) = (known.unwrap_or_else(|| State::new(kind)), target.map(|(_, seed)| seed));
        let chain = self.archive.follow(backup, state.applied().map(|at| at.index)).await.map_err(failed)?;
        let (pieces, mut bytes) = (chain.len() as u64, 0);
        for (at, cached) in chain.into_iter().rev() {
            let _permit = budget.reserve(at.bytes).await;
            let piece = match cached {
                Some(piece) => piece,
                None => Piece::load(objects, at).await.map_err(failed)?,
            };
            let work = move || apply(state, kind, piece, seed);
            let writes;
            (state, writes) = pool.run_or(WhenFull::Wait, work).await?.map_err(|why| corrupt(at, why))?;
            for next in writes {
                write(target.expect("only a seed causes writes").0, next).await?;
            }
            bytes += at.bytes;
        }
        if (state.applied(), state.chain()) != (Some(backup.last), backup.chain) {
            return Err(corrupt(
                backup.head,
                format!("its entries do not result in the hash chain at {}", backup.last),
            ));
        }
        Ok(Some(Replayed { state, pieces, bytes }))
    }
}

/// Applies the part of a piece that `state` lacks. Blocks.
fn apply(
    mut state: State,
    kind: Kind,
    piece: Piece,
    seed: Option<Seed>,
) -> Result<(State, Vec<Write>), String> {
    let (Piece { start, mut entries }, mut writes) = (piece, Vec::new());
    if let Some(applied) = state.applied() {
        entries.retain(|row| row.id.index > applied.index);
    } else if let Start::Checkpoint(checkpoint) = start {
        state = seed::load(kind, checkpoint)?;
        writes.extend(seed.and_then(|seed| seed.snapshot(&state)));
    }
    match seed {
        Some(seed) => writes.extend(seed.apply(&mut state, entries)?),
        None => entries.iter().try_for_each(|row| seed::replay(&mut state, row).map(drop))?,
    }
    Ok((state, writes))
}

/// Names the records of a chunk in the error about its object.
pub(super) fn chunk_error(partition: &str, chunk: &Chunk, error: BucketError) -> Error {
    Error::Part { what: format!("offsets {} to {} of {partition}", chunk.start, chunk.end), error }
}

/// Waits until a write is durable. A deferrable one is only queued, and becomes durable with the next write.
pub(super) async fn write(store: &dyn Store, write: Write) -> Result<(), Error> {
    let (permit, (done, result)) = (store.reserve(write.shard(), write.weight()).await, oneshot::channel());
    let is_deferrable = write.is_deferrable();
    store.submit(
        write,
        Box::new(move |written| {
            drop(permit);
            done.send(written).ok();
        }),
    );
    if is_deferrable {
        return Ok(());
    }
    let written = result.await.map_err(|_| Error::Failed("the store is closed".to_owned()))?;
    written.map(drop).map_err(|error| Error::Failed(format!("cannot write the restored data: {error}")))
}
