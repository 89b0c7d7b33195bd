//! Seals records without a compaction pass, so that a test controls the ranges of the chunks.

use crate::broker::Broker;
use bytes::Bytes;
use flotilla_machine::partitions::Seal;
use flotilla_machine::{Command, Outcome};
use flotilla_types::{Chunk, ChunkId, ShardId};

/// Moves all committed records of the log into one chunk.
pub(crate) async fn seal_log(leader: &Broker, id: ShardId) -> Chunk {
    let (shard, now) = (leader.core.led(id).unwrap(), leader.core.clock.wall());
    shard.propose(Command::Checkpoint { now }, Bytes::new()).await.unwrap();
    let (mut next, end) =
        (shard.read(|state| state.partition().unwrap().sealed_to()), shard.progress().last_stable);
    let name = ChunkId { term: shard.leadership().term, number: end.get() };
    let mut writer = leader.core.serving().unwrap().store.chunks().create(id, name, next).unwrap();
    while next < end {
        let (batches, read_to) =
            leader.reader.read_committed_stored(&shard, next, end, 1 << 20).await.unwrap();
        assert!(read_to > next, "a read advances");
        batches.iter().for_each(|batch| writer.push(batch, now).unwrap());
        next = read_to;
    }
    let chunk = writer.finish(end).unwrap();
    leader.chunks.replicate(&shard, &[chunk]).await.unwrap();
    let seal = Seal { remove: Vec::new(), add: vec![chunk], sealed_to: end, entries_start: end, now };
    assert_eq!(shard.propose(Command::Seal(seal), Bytes::new()).await.unwrap(), Outcome::Sealed);
    chunk
}
