//! The corpus as a plain test: everything a fuzzer ever found, the right inputs, and the right ones bent.

use flotilla_fuzz::{TARGETS, Target};
use std::path::Path;

/// Inputs that are made of each right one; calls take a network round trip each.
fn bends(target: &Target) -> usize {
    if target.name == "calls" { 40 } else { 4000 }
}

/// A flipped bit, a cut, a doubled piece, or a number that is as large as it can be.
fn bend(seed: &[u8], number: usize) -> Vec<u8> {
    let mut state = (number as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1;
    let mut next = |below: usize| {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        (state % below.max(1) as u64) as usize
    };
    let mut bytes = seed.to_vec();
    for _ in 0..=next(3) {
        if bytes.is_empty() {
            return bytes;
        }
        let at = next(bytes.len());
        match next(4) {
            0 => bytes[at] ^= 1 << next(8),
            1 => bytes.truncate(at),
            2 => bytes.extend_from_within(at..),
            _ => {
                let end = (at + 4).min(bytes.len());
                bytes[at..end].fill(0xff);
            }
        }
    }
    bytes.truncate(1 << 16);
    bytes
}

/// Runs the whole corpus, and a tenth of its mutations.
fn over_corpus(name: &str) {
    let target = flotilla_fuzz::target(name).expect("the target exists");
    run_corpus(target, bends(target) / 10);
}

fn run_corpus(target: &Target, mutations: usize) {
    let name = target.name;
    let mut inputs = (target.seeds)();
    assert!(!inputs.is_empty(), "{name} has nothing to begin with");
    let corpus = Path::new(env!("CARGO_MANIFEST_DIR")).join("corpus").join(name);
    for file in std::fs::read_dir(&corpus).into_iter().flatten().flatten() {
        inputs.push(std::fs::read(file.path()).expect("a file of the corpus"));
    }
    let mut count = 0;
    for input in &inputs {
        (target.run)(input);
        for number in 0..mutations {
            (target.run)(&bend(input, number));
        }
        count += 1 + mutations;
    }
    println!("figure: fuzz target {name}: {count} inputs from {} of the corpus", inputs.len());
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
fn every_target_survives_all_mutations() {
    for target in TARGETS {
        run_corpus(target, bends(target));
    }
}

#[test]
fn every_target_is_run_here() {
    let here = include_str!("corpus.rs");
    for target in TARGETS {
        assert!(here.contains(&format!("over_corpus({:?})", target.name)), "{} is not run", target.name);
    }
}
