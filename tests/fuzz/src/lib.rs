//! What bytes from outside must never do: panic, take memory that they did not bring, or mean two things.
//!
//! A [`Target`] takes any bytes and panics if it finds a bug. The same targets run in two ways: over the
//! corpus, as a plain test (`tests/corpus.rs`), and under libFuzzer, which makes up new ones (`scripts/fuzz`).
//! What a fuzzer found goes into `corpus/NAME` and stays there.

// The futures of a node nest those of the broker and of Raft.
#![recursion_limit = "256"]

pub mod batches;
pub mod calls;
pub mod chunks;
pub mod entries;
pub mod files;
pub mod filters;
pub mod fixture;
pub mod kafka_batches;
pub mod kafka_requests;
pub mod mutations;
pub mod ports;
pub mod requests;
pub mod seeds;
pub mod settings;
pub mod snapshots;

/// One way in.
pub struct Target {
    /// Also the name of its corpus.
    pub name: &'static str,
    /// Panics if the bytes show a bug.
    pub run: fn(&[u8]),
    /// Inputs that are right, to begin with.
    pub seeds: fn() -> Vec<Vec<u8>>,
}

/// Every way in.
pub const TARGETS: &[Target] = &[
    Target { name: "requests", run: requests::run, seeds: seeds::requests },
    Target { name: "batches", run: batches::run, seeds: seeds::batches },
    Target { name: "kafka_batches", run: kafka_batches::run, seeds: kafka_batches::seeds },
    Target { name: "entries", run: entries::run, seeds: seeds::entries },
    Target { name: "snapshots", run: snapshots::run, seeds: seeds::snapshots },
    Target { name: "files", run: files::run, seeds: seeds::files },
    Target { name: "chunks", run: chunks::run, seeds: chunks::seeds },
    Target { name: "settings", run: settings::run, seeds: seeds::settings },
    Target { name: "filters", run: filters::run, seeds: filters::seeds },
    Target { name: "kafka_requests", run: kafka_requests::run, seeds: kafka_requests::seeds },
    Target { name: "calls", run: calls::run, seeds: seeds::calls },
    Target { name: "kafka_port", run: ports::run, seeds: ports::kafka_seeds },
    Target { name: "http_port", run: ports::run, seeds: ports::http_seeds },
];

/// By its name.
pub fn target(name: &str) -> Option<&'static Target> {
    TARGETS.iter().find(|target| target.name == name)
}
