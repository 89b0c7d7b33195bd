//! Decodes arbitrary bytes, as a damaged disk may return them: for fuzzing.
//!
//! Checksums are corrected first where they would hide the code behind them. A panic here is a bug.

use crate::identity::Identity;
use crate::marker;
use crate::rows::{applied, batch_number, checkpoint, entry, index, purged, replica, vote};
use crate::write::{EntryKind, LogRow};
use bytes::Bytes;
use flotilla_types::{ClusterId, LogId, LogIndex, NodeId, Offset, ShardId, StoreId, Term};
use uuid::Uuid;

const SHARD: ShardId = ShardId(1024);
const STORE: StoreId = StoreId(Uuid::from_u128(3));

pub fn identity(bytes: &[u8]) {
    let _ = Identity::decode(bytes);
    let mut with_crc = bytes.to_vec();
    if let Some(end) = with_crc.len().checked_sub(4) {
        let crc = crc32c::crc32c(&with_crc[..end]).to_le_bytes();
        with_crc[end..].copy_from_slice(&crc);
        if let Ok(identity) = Identity::decode(&with_crc) {
            assert_eq!(identity.encode()[..], with_crc[..], "one identity, one encoding");
        }
    }
}

pub fn marker(bytes: &[u8]) {
    let _ = marker::parse(bytes, STORE);
}

/// The value of a row of any kind, with its checksum as it is and corrected.
pub fn row(bytes: &[u8]) {
    let value = Bytes::copy_from_slice(bytes);
    let (index_at, offset) = (LogIndex(7), Offset(7));
    // An entry whose payload is in a segment cannot be encoded again without it.
    if let Ok((row, None)) = entry::decode(SHARD, index_at, &value) {
        let mut again = Vec::new();
        entry::encode(SHARD, &row, &mut again);
        assert_eq!(again, bytes, "one entry, one encoding");
    }
    let mut with_crc = vec![value];
    let keys: [Vec<u8>; 6] = [
        replica::key(SHARD).to_vec(),
        vote::key(SHARD).to_vec(),
        purged::key(SHARD).to_vec(),
        applied::key(SHARD).to_vec(),
        checkpoint::key(SHARD, index_at).to_vec(),
        index::key(SHARD, offset).to_vec(),
    ];
    if let Some((version, body)) = bytes.split_first() {
        with_crc.extend(keys.iter().map(|key| Bytes::from(crate::rows::checksum::add(key, *version, body))));
    }
    for value in with_crc {
        let _ = vote::decode(SHARD, value.clone());
        let _ = purged::decode(SHARD, value.clone());
        let _ = applied::decode(SHARD, value.clone());
        let _ = checkpoint::decode(SHARD, index_at, value.clone());
        let _ = index::decode(SHARD, offset, &value, &mut Vec::new());
        let _ = batch_number::decode(&value);
        let _ = replica::decode(SHARD, &value);
    }
}

/// Valid rows, as seeds for [`row`].
pub fn rows() -> Vec<Vec<u8>> {
    let id = LogId { term: Term(2), index: LogIndex(7) };
    let (header, payload) = (Bytes::from_static(b"header"), Bytes::from_static(b"payload"));
    let mut encoded = Vec::new();
    entry::encode(SHARD, &LogRow { id, kind: EntryKind::Command, header, payload }, &mut encoded);
    vec![encoded, vote::encode(SHARD, b"vote"), applied::encode(SHARD, id, b"voters")]
}

/// A valid identity and a valid marker, as seeds for [`identity`] and [`marker`](fn@marker).
pub fn files() -> (Vec<u8>, Vec<u8>) {
    let identity = Identity {
        cluster: ClusterId(Uuid::from_u128(1)),
        node: NodeId(2),
        store: STORE,
        format: Identity::FORMAT,
    };
    (identity.encode().to_vec(), marker::bytes(STORE, 9, 1))
}
