//! The Rust client maps keys to the same partitions as the packages in `proto/clients`, which test the same vectors.

use flotilla_client::partitioner::Partitioner;
use serde_json::Value;

#[test]
fn keys_map_to_the_partitions_of_the_shared_vectors() {
    let vectors: Vec<Value> =
        serde_json::from_str(include_str!("../../proto/clients/partitioner.json")).unwrap();
    assert!(!vectors.is_empty());
    for vector in vectors {
        let hex = vector["key_hex"].as_str().unwrap();
        let key: Vec<u8> =
            (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap()).collect();
        let partitions = u32::try_from(vector["partitions"].as_u64().unwrap()).unwrap();
        for (name, partitioner) in [("murmur2", Partitioner::Murmur2), ("crc32", Partitioner::Crc32)] {
            assert_eq!(vector[name], partitioner.partition_for(&key, partitions).get(), "{name} of {hex}");
        }
    }
}
