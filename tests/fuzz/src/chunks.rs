//! Chunk files: the index, the blocks and the batches in them, without the checksums that would hide their decoders.

use crate::kafka_batches;
use flotilla_types::chunk::{Batches, Builder, Index};
use flotilla_types::{BatchHeader, Chunk, ChunkId, Offset};

/// The size of the index of a file with one block.
const INDEX_LEN: usize = 48;

/// The input is a file with one block.
pub fn run(data: &[u8]) {
    let (block, tail) = data.split_at(data.len().saturating_sub(INDEX_LEN));
    let chunk = Chunk { bytes: data.len() as u64, hash: Index::hash(tail), ..Chunk::default() };
    if let Ok(index) = Index::decode(&chunk, data) {
        assert_eq!(index.encode(), tail, "one index, one encoding");
        assert_eq!(index.position(), block.len() as u64);
    }
    for sealed in Batches::new(block.to_vec().into(), None).flatten() {
        let (mut kept, mut found) = (Vec::new(), Vec::new());
        let thinned = sealed.batch.thin(|record| {
            kept.extend(record.key.map(|_| record.offset));
            record.key.is_some()
        });
        if let Ok(Some(thinned)) = thinned {
            thinned.for_each_key(|record| found.push(record.offset)).expect("a thinned batch is readable");
            assert_eq!(found, kept);
        }
    }
}

/// One file for each batch format.
pub fn seeds() -> Vec<Vec<u8>> {
    let body = kafka_batches::seeds().swap_remove(0);
    let kafka = kafka_batches::stored(BatchHeader::new(2).with_kafka_format(), body.into());
    let batches = kafka.convert().expect("the seed is valid").into_iter().chain([kafka]);
    let files = batches.map(|batch| {
        let mut builder = Builder::new(ChunkId::default(), Offset(0));
        assert_eq!(builder.push(&batch, 1), Ok(None));
        builder.finish(batch.end_offset()).expect("the batch is within the range").1
    });
    files.collect()
}
