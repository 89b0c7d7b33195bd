//! Rebuilds a shard's state from a restore point, and verifies it against the hash chain.

use super::Error;
use super::piece::{Location, Piece, Start};
use super::point::{Point, ShardBackup};
use crate::core::objects::Objects;
use crate::core::pool::{Pool, WhenFull};
use flotilla_machine::{Kind, Shard as State};
use flotilla_raft::seed::{self, Seed};
use flotilla_store::{BucketError, Store, Write};
use flotilla_types::{Chunk, ShardId};
use tokio::sync::oneshot;

/// A chain is followed backward and replayed forward. Pieces beyond this size are downloaded for each direction.
const CACHED_BYTES: u64 = 16 << 20;

/// A restore point in its bucket.
#[derive(Clone, Copy)]
pub(super) struct Source<'a> {
    pub objects: &'a Objects,
    pub point: &'a Point,
    pub pool: &'a Pool,
}

/// A shard's state at a restore point.
pub(super) struct Replayed {
    pub state: State,
    /// The size of its pieces.
    pub bytes: u64,
}

impl Source<'_> {
    /// Returns `None` if the point has no backup of the shard. With `target`, also writes the history to that store.
    pub async fn replay(
        self,
        shard: ShardId,
        target: Option<(&dyn Store, Seed)>,
    ) -> Result<Option<Replayed>, Error> {
        let (Some(backup), Some(kind)) = (self.point.shards.get(&shard), Kind::of(shard)) else {
            return Ok(None);
        };
        let failed = |error: BucketError| Error::Part {
            what: format!("the log of {}", self.point.shard_name(shard)),
            error,
        };
        let corrupt = |at: Location, why: String| failed(self.objects.corrupt(&at.pack.key(), &why));
        let chain = self.follow(backup).await.map_err(failed)?;
        let (mut state, bytes) = (State::new(kind), chain.iter().map(|(at, _)| at.bytes).sum());
        if let Some((store, seed)) = target {
            write(store, seed.vote()).await?;
        }
        for (at, cached) in chain.into_iter().rev() {
            let Piece { start, entries } = match cached {
                Some(piece) => piece,
                None => Piece::load(self.objects, at).await.map_err(failed)?,
            };
            let seed = target.map(|(_, seed)| seed);
            let work = move || {
                let mut writes = Vec::new();
                if let Start::Checkpoint(checkpoint) = start {
                    state = seed::load(kind, checkpoint)?;
                    writes.extend(seed.and_then(|seed| seed.snapshot(&state)));
                }
                entries.iter().try_for_each(|row| seed::replay(&mut state, row))?;
                writes.extend(seed.filter(|_| !entries.is_empty()).map(|seed| seed.entries(entries)));
                Ok((state, writes))
            };
            let writes;
            (state, writes) =
                self.pool.run_or(WhenFull::Wait, work).await?.map_err(|why| corrupt(at, why))?;
            for next in writes {
                write(target.expect("only a seed causes writes").0, next).await?;
            }
        }
        if (state.applied(), state.chain()) != (Some(backup.last), backup.chain) {
            return Err(corrupt(
                backup.head,
                format!("its entries do not result in the hash chain at {}", backup.last),
            ));
        }
        Ok(Some(Replayed { state, bytes }))
    }

    /// The pieces of a backup, newest first.
    async fn follow(self, backup: &ShardBackup) -> Result<Vec<(Location, Option<Piece>)>, BucketError> {
        let (mut chain, mut next, mut bytes) = (Vec::new(), Some(backup.head), 0);
        while let Some(at) = next {
            let piece = Piece::load(self.objects, at).await?;
            next = if let Start::After(previous) = piece.start { Some(previous) } else { None };
            bytes += at.bytes;
            chain.push((at, (bytes <= CACHED_BYTES).then_some(piece)));
        }
        Ok(chain)
    }

    /// Names the records of a chunk in the error about its object.
    pub fn chunk_error(self, shard: ShardId, chunk: &Chunk, error: Error) -> Error {
        let Error::Bucket(error) = error else { return error };
        Error::Part {
            what: format!("offsets {} to {} of {}", chunk.start, chunk.end, self.point.shard_name(shard)),
            error,
        }
    }
}

/// Waits until a write is durable.
pub(super) async fn write(store: &dyn Store, write: Write) -> Result<(), Error> {
    let (permit, (done, result)) = (store.reserve(write.weight()).await, oneshot::channel());
    store.submit(
        write,
        Box::new(move |written| {
            drop(permit);
            done.send(written).ok();
        }),
    );
    let written = result.await.map_err(|_| Error::Failed("the store is closed".to_owned()))?;
    written.map(drop).map_err(|error| Error::Failed(format!("cannot write the restored data: {error}")))
}
