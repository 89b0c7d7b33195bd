//! Whole clusters in one process and one thread, over a simulated network, clock and disk: one seed, one history.
//!
//! A node here is everything from the broker down, with the store in memory in the place of its database. All chance
//! comes from the seed ([`entropy`]), all time from tokio's paused clock ([`clock`]), so that two runs of a seed print
//! the same bytes. A run makes faults for a while ([`nemesis`]), heals, lets clients go on, and then compares what they
//! were told with what is there ([`run`], [`audit`]).
//!
//! Without arguments, as a test: the first hundred seeds, the first ones with workers or [`processors`] of a queue group, with
//! changes of the nodes, with Kafka clients, with [`compaction`], with changing [`settings`], with an [`archive`] or with a
//! forced recovery ([`recovery`]), and those that found something once. Some run twice, and must print the same output.
//! `scripts/sim` runs new seeds, or those that are named.
//!
//! This package does not know gRPC: clients here call the broker, except for those in [`kafka`].
//!
//! # Invariants
//!
//! - One process runs one seed ([`entropy::begin`]).
//! - Nothing of a node whose life is over reaches network, disk or clients ([`life`]).

mod archive;
mod audit;
mod balancer;
mod batches;
mod builds;
mod calls;
mod clock;
mod cluster;
mod compaction;
mod disk;
mod entropy;
mod exactly_once;
mod filters;
mod flips;
mod jobs;
mod kafka;
mod leases;
mod ledger;
mod life;
mod links;
mod losses;
mod members;
mod membership;
mod moves;
mod nemesis;
mod network;
mod nodes;
mod operator;
mod params;
mod peers;
mod placement;
mod probes;
mod processors;
mod producers;
mod readers;
mod record;
mod recovery;
mod redundancy;
mod registration;
mod roster;
mod rounds;
mod run;
mod scenario;
mod seeds;
mod selection;
mod settings;
mod stalls;
mod streams;
mod subscribers;
mod trace;
mod transactors;
mod workers;

use std::process::ExitCode;

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match arguments.first().map(String::as_str) {
        Some("one") => one(&arguments[1..]),
        _ => seeds::run(&arguments),
    }
}

/// Runs the seed that is named, in this process.
fn one(arguments: &[String]) -> ExitCode {
    let seed = arguments.first().and_then(|seed| seed.parse().ok()).expect("a seed");
    let is_traced = arguments.iter().any(|argument| argument == "--trace");
    init_logging();
    entropy::begin(seed);
    // A panic anywhere ends the process, as it ends a server.
    std::panic::set_hook(Box::new(|panic| {
        let trace = std::backtrace::Backtrace::force_capture();
        println!("FOUND: panic: {}", panic.to_string().replace('\n', " "));
        eprintln!("{trace}");
        std::process::exit(101);
    }));
    std::thread::spawn(|| {
        std::thread::sleep(seeds::HUNG);
        println!("FOUND: hung: not done after {:?} of real time", seeds::HUNG);
        std::process::exit(102);
    });
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
    let found = runtime.expect("a runtime starts").block_on(run::run(seed, is_traced));
    // Not in order: what is left of the nodes need not come to its end.
    std::process::exit(i32::from(!found.is_empty()))
}

/// Installs the subscriber for `SIM_LOG` without changing the history. Its hash tables consume entropy and advance their
/// thread's hash keys, so it is created on another thread, and before the seed is set.
fn init_logging() {
    let Ok(filter) = std::env::var("SIM_LOG") else { return };
    let init = move || {
        let filter = tracing_subscriber::EnvFilter::new(filter);
        tracing_subscriber::fmt().with_env_filter(filter).without_time().with_writer(std::io::stderr).init();
    };
    std::thread::spawn(init).join().expect("the subscriber is installed");
}
