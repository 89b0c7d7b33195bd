//! Runs each target on its seeds, on the inputs that have found a bug, and on seeded mutations of both.

use fastrand::Rng;
use flotilla_fuzz::fixture::package_path;
use flotilla_fuzz::{TARGETS, Target, calls, mutations, ports};
use flotilla_types::Clock;
use flotilla_types::time::SystemClock;
use std::collections::BTreeSet;

/// A request of a seed can fail while a new topic or group is not ready, so the seeds may run this many times.
const ATTEMPTS_MAX: usize = 5;

/// Runs the whole corpus, and a tenth of its mutations.
fn over_corpus(name: &str) {
    run_corpus(flotilla_fuzz::target(name).expect("the target exists"), 10);
}

/// The mutations continue for at least `FLOTILLA_TEST_SECONDS`.
fn run_corpus(target: &Target, percent: usize) {
    let name = target.name;
    let (mutations_per_input, required) = match name {
        "kafka_port" => (3, ports::kafka_apis()),
        "http_port" => (6, ports::http_routes()),
        "calls" => (40, BTreeSet::new()),
        _ => (4000, BTreeSet::new()),
    };
    let mut inputs = (target.seeds)();
    assert!(!inputs.is_empty(), "{name} has no seeds");
    for file in std::fs::read_dir(package_path("corpus").join(name)).into_iter().flatten().flatten() {
        inputs.push(std::fs::read(file.path()).expect("a file of the corpus"));
    }
    let mutate = if required.is_empty() {
        inputs.iter().for_each(|input| (target.run)(input));
        mutations::bytes
    } else {
        run_scripts(&inputs, required);
        mutations::script
    };

    let (seed, seconds) = (variable("FLOTILLA_TEST_SEED"), variable("FLOTILLA_TEST_SECONDS"));
    println!("FLOTILLA_TEST_SEED={seed}");
    let (mut random, clock, mut count) = (Rng::with_seed(seed), SystemClock::new(), 0);
    let (started, minimum) = (clock.monotonic(), inputs.len() * mutations_per_input * percent / 100);
    while count < minimum || clock.monotonic().since(started).as_secs() < seconds {
        let input = &inputs[random.usize(..inputs.len())];
        (target.run)(&mutate(input, &mut random));
        count += 1;
    }
    calls::NODE.stop();
    ports::NODE.stop();
    println!("figure: fuzz target {name}: {count} mutations of {} inputs", inputs.len());
}

/// Mutations of a request that the node rejects would test little, so each API and route must succeed.
fn run_scripts(scripts: &[Vec<u8>], mut missing: BTreeSet<String>) {
    for _ in 0..ATTEMPTS_MAX {
        for script in scripts {
            missing = &missing - &ports::served_by(script);
        }
        if missing.is_empty() {
            return;
        }
    }
    panic!("tests/fuzz/seeds has no successful request for {missing:?}");
}

fn variable(name: &str) -> u64 {
    let text = std::env::var(name).unwrap_or_else(|_| "0".to_owned());
    text.parse().unwrap_or_else(|_| panic!("{name} is {text:?}, expected a whole number"))
}

#[test]
fn requests() {
    over_corpus("requests");
}

#[test]
fn batches() {
    over_corpus("batches");
}

#[test]
fn entries() {
    over_corpus("entries");
}

#[test]
fn snapshots() {
    over_corpus("snapshots");
}

#[test]
fn files() {
    over_corpus("files");
}

#[test]
fn chunks() {
    over_corpus("chunks");
}

#[test]
fn settings() {
    over_corpus("settings");
}

#[test]
fn filters() {
    over_corpus("filters");
}

#[test]
fn kafka_batches() {
    over_corpus("kafka_batches");
}

#[test]
fn kafka_requests() {
    over_corpus("kafka_requests");
}

#[test]
fn calls() {
    over_corpus("calls");
}

#[test]
fn kafka_port() {
    over_corpus("kafka_port");
}

#[test]
fn http_port() {
    over_corpus("http_port");
}

#[test]
fn every_target_survives_all_mutations() {
    for target in TARGETS {
        run_corpus(target, 100);
    }
}

#[test]
fn every_target_is_run_here() {
    let here = include_str!("corpus.rs");
    for target in TARGETS {
        assert!(here.contains(&format!("over_corpus({:?})", target.name)), "{} is not run", target.name);
    }
}
