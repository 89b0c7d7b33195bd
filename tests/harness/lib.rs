//! Real clusters for tests, what is done to them, and how what happened is judged.
//!
//! A [`cluster::Cluster`] is a few real server processes on loopback addresses of their own. A
//! [`workload`] writes and reads through the client library while a test kills, pauses or cuts power;
//! everything it was told goes into a [`history::History`]; afterwards each of the [`checkers`] looks
//! for one kind of lie in it.
//!
//! Start with [`history`] (what is recorded), then [`checkers`] (what is never allowed).
//!
//! This crate does not know the insides of a server: it sees what a client and an operator see.
//!
//! # Invariants
//!
//! - Only processes that a cluster started are ever signalled, by their own handle ([`node::Node`]).
//! - Every checker has been seen to reject a bad history (`tests` in each of [`checkers`]).

pub mod bank;
pub mod binaries;
pub mod browser;
pub mod capabilities;
pub mod checkers;
pub mod child;
pub mod cli_reference;
pub mod clock_offset;
pub mod cluster;
pub mod collector;
pub mod command;
pub mod compaction;
pub mod compose;
pub mod conformance;
pub mod dice;
pub mod digest;
pub mod disk;
pub mod engine;
pub mod exactly_once;
pub mod explain;
pub mod group;
pub mod history;
pub mod jaeger;
pub mod late;
pub mod leases;
pub mod member;
pub mod member_process;
pub mod metadata_load;
pub mod metric_names;
pub mod nemesis;
pub mod network;
pub mod node;
pub mod provided;
pub mod proxy;
pub mod queue;
pub mod raw_member;
pub mod samples;
pub mod settings;
pub mod strikes;
pub mod wire;
pub mod worker;
pub mod workload;

/// Compiles the examples of the Rust client guide.
#[cfg(doctest)]
#[doc = include_str!("../../docs/using/rust.md")]
struct RustGuide;

/// The root of the repository. Asked when it runs: a build may be kept and used from another clone.
pub fn root() -> std::path::PathBuf {
    let tests = std::env::var_os("CARGO_MANIFEST_DIR").expect("cargo says where the package is");
    std::path::Path::new(&tests).join("..")
}

/// What `check` finds after `change`, and found nothing of before: for the tests of such checks.
#[cfg(test)]
fn finding<F>(mut facts: F, check: impl Fn(&F) -> Vec<String>, change: impl FnOnce(&mut F)) -> String {
    assert_eq!(check(&facts), [""; 0]);
    change(&mut facts);
    check(&facts).join("; ")
}
