//! Bodies of batches: decompressed within bounds, walked without trusting a length, and accepted only if consumers
//! can decode them.

use flotilla_proto::v1;
use flotilla_types::{Compression, compression, record};
use prost::Message;

/// The first byte says how it is compressed, the next two how many records it is said to have.
pub fn run(data: &[u8]) {
    let Some((head, body)) = data.split_first_chunk::<3>() else { return };
    let count = u32::from(u16::from_le_bytes([head[1], head[2]]));
    let Some(codec) = Compression::from_number(head[0] % 3) else { return };
    let mut plain = Vec::new();
    if compression::decompress(codec, body, &mut plain).is_err() {
        return;
    }
    assert!(
        plain.len() <= compression::expansion_limit(body.len()),
        "{} bytes of {}",
        plain.len(),
        body.len()
    );
    let mut ids = Vec::new();
    let result = record::walk(&plain, count, &mut |index: u32, id: &[u8]| {
        assert!(index < count && id.len() <= plain.len());
        ids.push((index, id.to_vec()));
    });
    if result.is_ok() {
        let records = v1::Records::decode(&plain[..]).expect("an accepted body can be decoded").records;
        assert_eq!(records.len(), count as usize);
        let decoded: Vec<(u32, Vec<u8>)> = (0..)
            .zip(records)
            .filter_map(|(index, record)| Some((index, record.message_id?.into_bytes())))
            .collect();
        assert_eq!(ids, decoded, "the node and consumers read the same message IDs");
    }
}
