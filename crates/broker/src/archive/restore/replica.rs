//! Writes the first replica of a restored shard. It continues from what an earlier restore has written, so a repeated restore
//! downloads only what is new.

use crate::archive::Error;
use crate::archive::point::ShardBackup;
use crate::archive::replay::{Archive, Replayed, Source, chunk_error, write};
use crate::archive::verify::Depth;
use crate::core::objects::{Objects, RANGE_BYTES, TransferError, chunk_key};
use crate::recovery::amend::{Amendment, skip_sealed_entries};
use flotilla_machine::partitions::Partition;
use flotilla_machine::{Kind, Shard as State};
use flotilla_raft::seed::{self, Seed};
use flotilla_store::{Chunks, Store, Write};
use flotilla_types::{Chunk, ChunkId, LogId, Offset, ShardId};
use futures::future::join_all;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::ops::Range;

/// The chunks of one shard that are copied at a time.
const CHUNKS_AT_ONCE: usize = 16;

/// Where restored shards go.
#[derive(Clone, Copy)]
pub(super) struct Target<'a> {
    pub store: &'a dyn Store,
    /// Receives the remote chunks.
    pub objects: Option<&'a Objects>,
    /// Whether a lost chunk becomes a gap instead of an error.
    pub accepts_loss: bool,
    /// Whether the chunks of an earlier restore are read, and replaced if they are corrupt.
    pub verifies: bool,
    /// Collects the keys of unlisted remote chunks. The earlier restore needs them until this one is committed.
    pub obsolete: &'a Mutex<Vec<String>>,
}

/// A replica that is complete only after [`Target::finish`].
pub(super) struct Written {
    pub state: State,
    /// The bytes that were added to the store, and to the target's archive.
    pub local_bytes: u64,
    pub remote_bytes: u64,
    /// The offsets of each lost chunk, and its error.
    pub lost: Vec<(Range<Offset>, String)>,
}

impl Target<'_> {
    /// Returns `None` if the point has no backup of the shard, which then starts empty.
    pub async fn write(
        self,
        source: Source<'_>,
        from: ShardId,
        seed: Seed,
    ) -> Result<Option<Written>, Error> {
        let is_repeated = self.store.shard_marks(seed.shard)?.vote.is_some();
        let Some(Replayed { state, bytes, .. }) = self.write_log(source, from, seed).await? else {
            return Ok(None);
        };
        let mut written = Written { state, local_bytes: bytes, remote_bytes: 0, lost: Vec::new() };
        let Some(partition) = written.state.partition() else { return Ok(Some(written)) };
        let mut stored =
            if is_repeated { self.prune_chunks(seed.shard, Some(partition)).await? } else { BTreeSet::new() };
        let chunks = partition.chunks();
        if let Some(objects) = self.objects.filter(|_| self.verifies) {
            let copies: Vec<Chunk> =
                chunks.remote().filter(|chunk| stored.contains(&chunk.id)).copied().collect();
            for step in copies.chunks(CHUNKS_AT_ONCE) {
                for (chunk, _) in (Archive { objects, ..source.archive })
                    .damaged_chunks(seed.shard, step, Depth::Full)
                    .await?
                {
                    stored.remove(&chunk.id);
                }
            }
        }
        let missing: Vec<Chunk> =
            chunks.iter().filter(|chunk| !stored.contains(&chunk.id)).copied().collect();
        for step in missing.chunks(CHUNKS_AT_ONCE) {
            let mut copies = Vec::new();
            for chunk in step {
                copies.push(self.copy_chunk(source, (from, seed.shard), chunk, chunks.is_remote(chunk)));
            }
            for (chunk, result) in step.iter().zip(join_all(copies).await) {
                match result {
                    Ok(()) if chunks.is_remote(chunk) => written.remote_bytes += chunk.bytes,
                    Ok(()) => written.local_bytes += chunk.bytes,
                    Err(error) if error.is_loss() && self.accepts_loss => {
                        written.lost.push((chunk.start..chunk.end, error.to_string()));
                    }
                    Err(error) => return Err(error),
                }
            }
        }
        Ok(Some(written))
    }

    /// Appends the commands that end the restored history. Their time is that of the point, so nothing expires.
    pub async fn finish(self, seed: Seed, state: State, amendment: &Amendment) -> Result<(), Error> {
        let (last, now) = (state.applied().unwrap_or_default(), state.log_time().unwrap_or_default());
        // The log starts at the base checkpoint, so earlier records must be read from their chunks.
        let seal = skip_sealed_entries(&state);
        let mut commands = amendment.commands(state, now)?;
        commands.extend(seal);
        write(self.store, seed.finish(last, &commands)).await
    }

    /// Removes a shard that an earlier restore has written.
    pub async fn remove(self, shard: ShardId) -> Result<(), Error> {
        if shard.is_partition() {
            self.prune_chunks(shard, None).await?;
        }
        self.discard(shard).await
    }

    async fn discard(self, shard: ShardId) -> Result<(), Error> {
        if self.store.shard_marks(shard)?.vote.is_none() {
            return Ok(());
        }
        write(self.store, Write::Destroy { shard, tombstone: None }).await
    }

    async fn write_log(
        self,
        source: Source<'_>,
        from: ShardId,
        seed: Seed,
    ) -> Result<Option<Replayed>, Error> {
        let intact = source.point.shards.get(&from);
        // An earlier restore may have stored the lost entries, or at least more than the last intact backup has.
        if let Some(damaged) = source.point.damaged.get(&from)
            && self.store.shard_marks(seed.shard)?.applied.is_some()
        {
            match self.write_backup(source, (from, damaged), seed).await {
                Err(error) if error.is_loss() => {}
                result => return result,
            }
            // Waits for the deferred writes.
            write(self.store, seed.vote()).await?;
            let state = stored_state(self.store, seed.shard)?;
            // The records before a checkpoint are in chunks, which only later entries list.
            let purged = self.store.shard_marks(seed.shard)?.purged.map(|purged| purged.upto);
            if state.applied() > intact.map(|backup| backup.last) && purged <= state.base_checkpoint() {
                return Ok(Some(Replayed { state, pieces: 0, bytes: 0 }));
            }
        }
        match intact {
            Some(backup) => self.write_backup(source, (from, backup), seed).await,
            None => self.discard(seed.shard).await.map(|()| None),
        }
    }

    async fn write_backup(
        self,
        source: Source<'_>,
        from: (ShardId, &ShardBackup),
        seed: Seed,
    ) -> Result<Option<Replayed>, Error> {
        let mut known = self.reopen(seed, from.1).await?;
        loop {
            write(self.store, seed.vote()).await?;
            match source.replay_onto(from, known.take(), Some((self.store, seed))).await {
                Err(Error::Diverged) => self.discard(seed.shard).await?,
                Ok(replayed) => return self.purge(seed, from.1).await.map(|()| replayed),
                result => return result,
            }
        }
    }

    /// Removes the stored entries that the backup does not have. Returns the stored state if the backup continues from it.
    async fn reopen(self, seed: Seed, backup: &ShardBackup) -> Result<Option<State>, Error> {
        let (store, shard) = (self.store, seed.shard);
        let marks = store.shard_marks(shard)?;
        let purged = marks.purged.map(|purged| purged.upto);
        let applied = marks.applied.map(|applied| applied.id);
        let is_usable = |at: &LogId| {
            at.index <= backup.last.index && at.term <= backup.last.term && purged <= backup.base
        };
        let Some(applied) = applied.filter(is_usable) else {
            return self.discard(shard).await.map(|()| None);
        };
        if marks.last.is_some_and(|last| last.index > applied.index) {
            write(store, Write::Truncate { shard, from: applied.index.next() }).await?;
        }
        (backup.base <= Some(applied.index)).then(|| stored_state(self.store, shard)).transpose()
    }

    /// Removes the entries up to the backup's base, so that repeated restores do not accumulate them.
    async fn purge(self, seed: Seed, backup: &ShardBackup) -> Result<(), Error> {
        let purged = self.store.shard_marks(seed.shard)?.purged.map(|purged| purged.upto);
        if let Some(base) = backup.base.filter(|base| Some(*base) > purged)
            && let Some(checkpoint) = self.store.checkpoint(seed.shard, base)?
            && let Some(purge) =
                seed.purge(&seed::load(kind_of(seed.shard)?, checkpoint).map_err(Error::Failed)?)
        {
            write(self.store, purge).await?;
        }
        Ok(())
    }

    /// Discards the stored chunks that the partition does not list, and returns the others.
    async fn prune_chunks(
        self,
        shard: ShardId,
        partition: Option<&Partition>,
    ) -> Result<BTreeSet<ChunkId>, Error> {
        let listed = |id: ChunkId| partition.and_then(|partition| partition.chunks().get(id));
        let (files, mut stored) = (self.store.chunks(), BTreeSet::new());
        let has_had_chunks = partition.is_none_or(|partition| partition.chunks().last_id().is_some());
        if let Some(objects) = self.objects.filter(|_| has_had_chunks) {
            stored = objects.list_chunks(shard).await?;
            let unlisted = stored.extract_if(.., |id| listed(*id).is_none());
            self.obsolete.lock().extend(unlisted.map(|id| chunk_key(shard, id)));
        }
        let check = if self.verifies { Chunks::verify } else { Chunks::check };
        for id in files.list(shard).map_err(TransferError::from)? {
            if listed(id).is_some_and(|chunk| check(&files, shard, chunk).is_ok()) {
                stored.insert(id);
            } else {
                files.delete(shard, id).map_err(TransferError::from)?;
            }
        }
        Ok(stored)
    }

    async fn copy_chunk(
        self,
        Source { archive, point }: Source<'_>,
        (from, to): (ShardId, ShardId),
        chunk: &Chunk,
        is_remote: bool,
    ) -> Result<(), Error> {
        let copied = if is_remote {
            let needed = "the restore point has remote chunks, which are copied to the new cluster's archive; set archive.url";
            let objects = self.objects.ok_or_else(|| Error::Refused(needed.to_owned()))?;
            objects
                .copy_chunk((archive.objects, from), to, chunk, archive.budget)
                .await
                .map_err(TransferError::from)
        } else {
            let _permit = archive.budget.reserve(chunk.bytes.min(RANGE_BYTES)).await;
            archive.objects.download_chunk((archive.pool, &self.store.chunks()), (from, to), *chunk).await
        };
        copied.map_err(|error| match error {
            TransferError::Bucket(error) => chunk_error(&point.shard_name(from), chunk, error),
            other => other.into(),
        })
    }
}

pub(super) fn stored_state(store: &dyn Store, shard: ShardId) -> Result<State, Error> {
    State::load(kind_of(shard)?, &store.state(shard)?).map_err(|broken| Error::Failed(broken.to_string()))
}

fn kind_of(shard: ShardId) -> Result<Kind, Error> {
    Kind::of(shard).ok_or_else(|| Error::Refused(format!("the shard id {shard} is not valid")))
}
