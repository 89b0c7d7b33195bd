//! Many seeds, each in a process of its own, some at once; and what they come to.

use crate::params::{
    WITH_ARCHIVE, WITH_COMPACTION, WITH_KAFKA, WITH_LINKS, WITH_NODE_CHANGES, WITH_PROCESSORS, WITH_RECOVERY,
    WITH_SETTINGS, WITH_WORKERS,
};
use crate::{archive, compaction, rounds, settings, trace};
use std::collections::BTreeMap;
use std::io::Read;
use std::process::{Command, ExitCode};
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

/// A seed that takes longer than this of real time is hung.
pub const HUNG: Duration = Duration::from_secs(300);
/// Seeds of a run as a test: those that found something once, the first ones with workers, and the first hundred. New
/// seeds may find an old bug, which is for a search (`--seeds`), not for a check of the latest change.
const FOUND: [u64; 7] =
    [1_071_174_520, 3_060_641_248, 2_882_838_056, 662_083_360, 95_232_702, 13_155_153_211, 100_000_000_026];
const FIRST_WITH_WORKERS: u64 = 15;
const FIRST: u64 = 100;
/// The test also runs this many seeds with changes of the nodes. The last one has workers too.
const FIRST_WITH_NODE_CHANGES: u64 = 12;
/// The number of seeds with a forced recovery in the test.
const FIRST_WITH_RECOVERY: u64 = 8;
/// The number of seeds with processors in the test.
const FIRST_WITH_PROCESSORS: u64 = 6;
/// The number of seeds with Kafka clients in the test.
const FIRST_WITH_KAFKA: u64 = 5;
/// The number of seeds with a compacted topic in the test.
const FIRST_WITH_COMPACTION: u64 = 5;
/// The number of seeds with changing settings in the test.
const FIRST_WITH_SETTINGS: u64 = 4;
/// The number of seeds with a cut link in the test.
const FIRST_WITH_LINKS: u64 = 4;
/// The number of seeds with an archive in the test.
const FIRST_WITH_ARCHIVE: u64 = 4;
/// Of these, so many are run twice and must print the same.
const TWICE: usize = 24;

/// What one seed printed.
struct Told {
    seed: u64,
    text: String,
    is_good: bool,
}

/// Runs what the arguments ask for: seeds by number, `--seeds N` fresh ones, `--twice`, `--trace`; or the test.
pub fn run(arguments: &[String]) -> ExitCode {
    let mut seeds: Vec<u64> = Vec::new();
    let (mut fresh, mut is_twice, mut is_traced) = (0, false, false);
    let mut words = arguments.iter();
    while let Some(word) = words.next() {
        match word.as_str() {
            "--seeds" => fresh = words.next().and_then(|count| count.parse().ok()).unwrap_or(0),
            "--twice" => is_twice = true,
            "--trace" => is_traced = true,
            number => match number.parse() {
                Ok(seed) => seeds.push(seed),
                // As every test takes what is meant for the test runner.
                Err(_) => eprintln!("{number} is no seed and no option of ours; it is ignored"),
            },
        }
    }
    let is_test = seeds.is_empty() && fresh == 0;
    if is_test {
        let with_workers = (1..=FIRST_WITH_WORKERS).map(|seed| WITH_WORKERS + seed);
        seeds.extend(FOUND.into_iter().chain(with_workers).chain(1..=FIRST));
        // The first one is among those that run twice.
        seeds.insert(0, WITH_NODE_CHANGES + 1);
        seeds.extend((2..FIRST_WITH_NODE_CHANGES).map(|seed| WITH_NODE_CHANGES + seed));
        seeds.push(WITH_NODE_CHANGES + WITH_WORKERS + FIRST_WITH_NODE_CHANGES);
        seeds.insert(0, WITH_RECOVERY + 1);
        seeds.extend((2..=FIRST_WITH_RECOVERY).map(|seed| WITH_RECOVERY + seed));
        seeds.insert(0, WITH_PROCESSORS + 1);
        seeds.extend((2..=FIRST_WITH_PROCESSORS).map(|seed| WITH_PROCESSORS + seed));
        seeds.insert(0, WITH_KAFKA + 1);
        seeds.extend((2..=FIRST_WITH_KAFKA).map(|seed| WITH_KAFKA + seed));
        seeds.insert(0, WITH_COMPACTION + 1);
        seeds.extend((2..=FIRST_WITH_COMPACTION).map(|seed| WITH_COMPACTION + seed));
        seeds.extend((1..=FIRST_WITH_SETTINGS).map(|seed| WITH_SETTINGS + seed));
        seeds.extend((1..=FIRST_WITH_LINKS).map(|seed| WITH_LINKS + seed));
        seeds.insert(0, WITH_ARCHIVE + 1);
        seeds.extend((2..=FIRST_WITH_ARCHIVE).map(|seed| WITH_ARCHIVE + seed));
    }
    seeds.extend(fresh_seeds(fresh));
    let told = run_all(&seeds, is_traced);
    let again: Vec<u64> = match (is_test, is_twice) {
        (true, _) => seeds.iter().copied().take(TWICE).collect(),
        (_, true) => seeds.clone(),
        _ => Vec::new(),
    };
    let differ = differing(&told, &run_all(&again, is_traced));
    if told.len() <= 3 {
        told.iter().for_each(|told| print!("{}", told.text));
    }
    let required = if is_test {
        [archive::PROBES, compaction::PROBES, rounds::PROBES, settings::PROBES].concat()
    } else {
        Vec::new()
    };
    sum_up(&told, again.len(), &differ, &required)
}

/// Of eleven seeds, one each has a forced recovery, processors, Kafka clients, compaction, changing settings, a cut link and an
/// archive. The others combine workers and node changes.
fn fresh_seeds(count: usize) -> Vec<u64> {
    let mut bytes = vec![0; count * 4];
    if count > 0 {
        let mut source = std::fs::File::open("/dev/urandom").expect("the system has entropy");
        source.read_exact(&mut bytes).expect("the system has entropy");
    }
    let seeds =
        bytes.chunks(4).map(|four| u64::from(u32::from_le_bytes([four[0], four[1], four[2], four[3]])));
    let families = [
        0,
        WITH_WORKERS,
        WITH_NODE_CHANGES,
        WITH_NODE_CHANGES + WITH_WORKERS,
        WITH_RECOVERY,
        WITH_PROCESSORS,
        WITH_KAFKA,
        WITH_COMPACTION,
        WITH_SETTINGS,
        WITH_LINKS,
        WITH_ARCHIVE,
    ];
    families.into_iter().cycle().zip(seeds).map(|(family, seed)| family + seed).collect()
}

/// Runs each seed in a process of its own, as many at once as there are processors.
fn run_all(seeds: &[u64], is_traced: bool) -> Vec<Told> {
    let (next, told) = (AtomicUsize::new(0), Mutex::new(BTreeMap::new()));
    let workers = std::thread::available_parallelism().map_or(1, usize::from).min(seeds.len());
    std::thread::scope(|scope| {
        for _ in 0..workers {
            scope.spawn(|| {
                loop {
                    let place = next.fetch_add(1, Ordering::Relaxed);
                    let Some(seed) = seeds.get(place) else { return };
                    let one = run_one(*seed, is_traced);
                    if !one.is_good {
                        println!("seed {seed} found something:\n{}", one.text);
                    }
                    told.lock().expect("no worker panics").insert(place, one);
                }
            });
        }
    });
    told.into_inner().expect("no worker panics").into_values().collect()
}

fn run_one(seed: u64, is_traced: bool) -> Told {
    let this = std::env::current_exe().expect("this program is somewhere");
    let mut command = Command::new(this);
    command.arg("one").arg(seed.to_string());
    if is_traced {
        command.arg("--trace");
    }
    let ended = command.output().expect("this program can be started");
    let mut text = String::from_utf8_lossy(&ended.stdout).into_owned();
    let is_good = ended.status.success();
    if !is_good {
        text.push_str(&format!("ended with {}\n{}\n", ended.status, String::from_utf8_lossy(&ended.stderr)));
    }
    Told { seed, text, is_good }
}

fn differing(first: &[Told], second: &[Told]) -> Vec<u64> {
    let pairs = first.iter().zip(second);
    pairs.filter(|(first, second)| first.text != second.text).map(|(first, _)| first.seed).collect()
}

fn sum_up(told: &[Told], twice: usize, differ: &[u64], required: &[&str]) -> ExitCode {
    let mut sometimes: BTreeMap<&str, u64> = trace::counters();
    let (mut simulated_ms, mut faults, mut records) = (0, 0, 0);
    for line in told.iter().flat_map(|told| told.text.lines()) {
        let times = line.strip_prefix("sometimes: ").and_then(|line| line.split_once(' '));
        if let Some((times, sum)) = times.and_then(|(times, what)| Some((times, sometimes.get_mut(what)?))) {
            *sum += times.parse::<u64>().unwrap_or(0);
        }
        simulated_ms += number_after(line, "simulated: ");
        faults += number_after(line, "faults made: ");
        records += number_after(line, "records: ");
    }
    for (what, times) in &sometimes {
        println!("{times:>8}  {what}");
    }
    let bad: Vec<u64> = told.iter().filter(|told| !told.is_good).map(|told| told.seed).collect();
    println!(
        "{} seeds, {} simulated seconds, {faults} faults, {records} records acknowledged; {} found something: {bad:?}",
        told.len(),
        simulated_ms / 1000,
        bad.len()
    );
    println!("{twice} seeds ran twice, {} printed something else the second time: {differ:?}", differ.len());
    let failed = bad.len() + differ.len();
    let passed = told.len() + twice - failed;
    let unreached: Vec<&str> = required.iter().copied().filter(|what| sometimes[*what] == 0).collect();
    for what in &unreached {
        println!("FOUND: no seed reached the required event `{what}`");
    }
    let failed = failed + unreached.len();
    let word = if failed == 0 { "ok" } else { "FAILED" };
    // In the words of the test runner, for scripts that add tests up.
    println!("test result: {word}. {passed} passed; {failed} failed; 0 ignored; 0 measured; 0 filtered out");
    if failed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn number_after(line: &str, prefix: &str) -> u64 {
    let digits = line.strip_prefix(prefix).and_then(|rest| rest.split(' ').next());
    digits.and_then(|digits| digits.parse().ok()).unwrap_or(0)
}
