//! Kafka request frames: the guard and the decoder must agree, and neither may panic or allocate without bound.

use bytes::Bytes;
use flotilla_kafka::{ConnectionError, validate_request};

/// Checks and decodes a frame without its size prefix.
pub fn run(input: &[u8]) {
    let result = validate_request(Bytes::copy_from_slice(input));
    assert!(!matches!(result, Err(ConnectionError::Internal(_))), "{result:?}");
}

/// The oldest and the newest version of each supported API. The bodies are zeros, which are empty strings and arrays in
/// the older encoding, or twos, which give compact strings, arrays and tagged fields some content.
pub fn seeds() -> Vec<Vec<u8>> {
    let frame =
        |key: u8, version: u8, fill: u8| [&[0, key, 0, version, 0, 0, 0, 1, 0, 0][..], &[fill; 256]].concat();
    let mut seeds = Vec::new();
    for key in 0..=u8::MAX {
        let decodes = |frame: &[u8]| validate_request(Bytes::copy_from_slice(frame)).is_ok();
        // Unknown versions of ApiVersions are accepted without reading the body.
        let is_valid = |frame: &Vec<u8>| decodes(frame) && !decodes(&frame[..8]);
        seeds.extend((0..32).map(|version| frame(key, version, 0)).find(is_valid));
        seeds.extend((0..32).map(|version| frame(key, version, 2)).rfind(is_valid));
    }
    seeds
}
