//! Many seeds, each in a process of its own, some at once; and what they come to.

use crate::params::{
    WITH_ARCHIVE, WITH_COMPACTION, WITH_DAMAGED_ARCHIVE, WITH_JOBS, WITH_KAFKA, WITH_LINKS,
    WITH_NODE_CHANGES, WITH_PROCESSORS, WITH_RECOVERY, WITH_SETTINGS, WITH_STALLS, WITH_SUBSCRIBERS,
    WITH_WORKERS,
};
use crate::selection::Selection;
use crate::trace;
use std::collections::BTreeMap;
use std::io::Read;
use std::process::{Command, ExitCode};
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

/// A seed that takes longer than this of real time is hung.
pub const HUNG: Duration = Duration::from_secs(300);

/// What one seed printed.
struct Told {
    seed: u64,
    text: String,
    is_good: bool,
    duration: Duration,
}

/// Runs what the arguments ask for: seeds by number, `--seeds N` fresh ones, `--twice`, `--trace`. Without seeds,
/// it runs a sample of the fixed ones, or all of them with `--all`.
pub fn run(arguments: &[String]) -> ExitCode {
    let mut seeds: Vec<u64> = Vec::new();
    let (mut fresh, mut is_twice, mut is_traced, mut is_all) = (0, false, false, false);
    let mut words = arguments.iter();
    while let Some(word) = words.next() {
        match word.as_str() {
            "--seeds" => fresh = words.next().and_then(|count| count.parse().ok()).unwrap_or(0),
            "--twice" => is_twice = true,
            "--all" => is_all = true,
            "--trace" => is_traced = true,
            number => match number.parse() {
                Ok(seed) => seeds.push(seed),
                // As every test takes what is meant for the test runner.
                Err(_) => eprintln!("{number} is no seed and no option of ours; it is ignored"),
            },
        }
    }
    seeds.extend(fresh_seeds(fresh));
    let is_test = seeds.is_empty();
    let Selection { seeds, repeated, probes } = match (is_test, is_all) {
        (true, true) => Selection::all(),
        (true, false) => Selection::sample(),
        (false, _) => {
            let repeated = if is_twice { seeds.clone() } else { Vec::new() };
            Selection { seeds, repeated, probes: Vec::new() }
        }
    };
    let told = run_all(&seeds, is_traced);
    let differ = differing(&told, &run_all(&repeated, is_traced));
    if is_test {
        // For the list of the slowest tests in scripts/lib/summary.
        told.iter().for_each(|told| println!("{:.2}s seed {}", told.duration.as_secs_f64(), told.seed));
    } else if told.len() <= 3 {
        told.iter().for_each(|told| print!("{}", told.text));
    }
    sum_up(&told, repeated.len(), &differ, &probes)
}

/// Random seeds, from each family in turn.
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
        WITH_DAMAGED_ARCHIVE,
        WITH_SUBSCRIBERS,
        WITH_JOBS,
        WITH_STALLS,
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

#[expect(clippy::disallowed_methods, reason = "the real time of a run is reported")]
fn run_one(seed: u64, is_traced: bool) -> Told {
    let this = std::env::current_exe().expect("this program is somewhere");
    let mut command = Command::new(this);
    command.arg("one").arg(seed.to_string());
    if is_traced {
        command.arg("--trace");
    }
    let started = Instant::now();
    let ended = command.output().expect("this program can be started");
    let mut text = String::from_utf8_lossy(&ended.stdout).into_owned();
    let is_good = ended.status.success();
    if !is_good {
        text.push_str(&format!("ended with {}\n{}\n", ended.status, String::from_utf8_lossy(&ended.stderr)));
    }
    Told { seed, text, is_good, duration: started.elapsed() }
}

fn differing(first: &[Told], second: &[Told]) -> Vec<u64> {
    let is_repeated = |again: &Told| first.iter().any(|run| run.seed == again.seed && run.text == again.text);
    second.iter().filter(|again| !is_repeated(again)).map(|again| again.seed).collect()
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
