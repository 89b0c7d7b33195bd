//! Several nodes in one process: what callers of this crate can rely on while nodes crash or fall silent.

#![allow(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    reason = "tests have clocks, tasks and answers of their own"
)]

mod acknowledge;
mod batching;
mod catch_up;
mod chunks;
mod cluster;
mod cut;
mod fast_election;
mod full;
mod generations;
mod harness;
mod io_errors;
mod leases;
mod liveness;
mod order;
mod quiesce;
mod recovery;
mod replicas;
mod restart;
mod slow_disks;
mod snapshots;
mod stalls;
mod stopping;
mod transfers;
