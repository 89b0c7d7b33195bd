//! Workloads in pairs with faults, each for a while, with everything checked afterwards.
//!
//! A pair's faults and their parameters come from its seed, which is printed. `FLOTILLA_TEST_SEED` repeats a
//! run's choices (not its timing: these are real processes), `FLOTILLA_TEST_SECONDS` is the time of each pair,
//! `FLOTILLA_TEST_PAIR` runs only one, `FLOTILLA_TEST_FIGURES` names a file that gets a line for each pair.

use crate::capabilities;
use flotilla_testkit::PROGRESS;
use flotilla_tests::dice::Dice;
use flotilla_tests::disk::Format;
use flotilla_tests::group::{Watcher, all_done, settled};
use flotilla_tests::history::machine_time;
use flotilla_tests::member::{Manner, Member};
use flotilla_tests::metadata_load::Administrators;
use flotilla_tests::nemesis::{Arena, Fault};
use flotilla_tests::settings;
use flotilla_tests::workload::{Load, Running, client, judge, scan, scan_replicas};
use std::collections::BTreeMap;
use std::io::Write as _;
use std::sync::Arc;
use std::time::Duration;

const TOPIC: &str = "orders";
const GROUP: &str = "billing";
const PARTITIONS: u32 = 3;
/// After everything is healed, records are acknowledged within this time.
const DONE: Duration = Duration::from_secs(60);
/// Members' numbers in the history.
const MEMBERS: u32 = 100;
const SESSION: &str = "[broker.groups]\nsession_timeout = \"1500ms\"\nheartbeat_interval = \"300ms\"\n";

/// What is going on while faults strike.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Work {
    /// Idempotent producers, and readers of everything.
    Log,
    /// The same, read by a group that commits offsets.
    Groups,
}

/// A workload, and what is done to it.
struct Pair {
    name: &'static str,
    work: Work,
    format: Format,
    faults: &'static [Fault],
}

use Fault::*;

const PAIRS: &[Pair] = &[
    Pair {
        name: "log-processes",
        work: Work::Log,
        format: Format::Ext4,
        faults: &[Kill, KillLeader, KillAll, Pause, PauseLeader, RollingRestart, Transfers],
    },
    Pair {
        name: "log-network",
        work: Work::Log,
        format: Format::Ext4,
        faults: &[CutOne, CutLeader, CutHalves, CutRing, CutOneWay, Loss, SlowLink, Transfers],
    },
    Pair {
        name: "log-power",
        work: Work::Log,
        format: Format::Xfs,
        faults: &[PowerOne, PowerMinority, PowerAll, PauseLeader, CutLeader],
    },
    Pair {
        name: "log-disks",
        work: Work::Log,
        format: Format::Ext4,
        faults: &[DiskFull, SlowDisk, SyncFails, FlipLog, FlipTable, FlipIdentity, OldDisk],
    },
    Pair {
        name: "groups-processes",
        work: Work::Groups,
        format: Format::Ext4,
        faults: &[Kill, KillLeader, Pause, PauseLeader, RollingRestart, PowerOne, PowerAll],
    },
    Pair {
        name: "groups-network",
        work: Work::Groups,
        format: Format::Xfs,
        faults: &[CutOne, CutLeader, CutRing, CutOneWay, Loss, ClockJump, MemoryCap, FilesExhausted],
    },
    Pair { name: "log-everything", work: Work::Log, format: Format::Xfs, faults: Fault::ALL },
];

/// What a pair came to.
#[derive(Clone, Copy, Debug, Default)]
struct Figures {
    faults: u64,
    power_cuts: u64,
    power_cuts_of_all: u64,
    acknowledged: u64,
    seconds: u64,
}

/// Injects faults for `time`. A slow machine continues until the pair has its share of [`FAULTS`] and [`ACKNOWLEDGED`].
async fn strike_for(
    arena: &mut Arena,
    running: &Running,
    pair: &Pair,
    dice: &mut Dice,
    time: Duration,
) -> Figures {
    let mut figures = Figures::default();
    let begun = machine_time();
    let mut struck: BTreeMap<Fault, u32> = BTreeMap::new();
    // Each kind has its turn, in an order of its own each time round.
    let mut turn: Vec<Fault> = Vec::new();
    let share = |total: u64| total.div_ceil(PAIRS.len() as u64) * time.as_secs().min(SECONDS) / SECONDS;
    while machine_time() - begun < time.as_nanos() as u64
        || figures.faults < share(FAULTS)
        || (running.history.acknowledged() as u64) < share(ACKNOWLEDGED)
    {
        if turn.is_empty() {
            turn = pair.faults.to_vec();
        }
        let fault = turn.swap_remove(dice.below(turn.len() as u64) as usize);
        let from = machine_time();
        arena.strike(fault, dice, &running.history).await;
        let healed = machine_time();
        running.acknowledges(50, PROGRESS).await;
        println!(
            "{}: {fault:?} took {:.1} s, and {:.1} s until records were acknowledged",
            pair.name,
            (healed - from) as f64 / 1e9,
            (machine_time() - healed) as f64 / 1e9
        );
        *struck.entry(fault).or_default() += 1;
        figures.faults += 1;
        let cuts = u64::from(fault.power_cuts(arena.cluster.nodes.len() as u32));
        figures.power_cuts += cuts;
        figures.power_cuts_of_all += u64::from(fault == PowerAll);
        tokio::time::sleep(Duration::from_millis(dice.between(0, 400))).await;
    }
    figures.seconds = (machine_time() - begun) / 1_000_000_000;
    println!("{}: {struck:?}", pair.name);
    figures
}

async fn run(pair: &Pair, seed: u64, time: Duration) -> Figures {
    println!("{}: seed {seed}, {time:?}, {:?} on {}", pair.name, pair.work, pair.format.name());
    let mut dice = Dice::new(seed);
    let mut arena = Arena::start(3, pair.format, SESSION, TOPIC, PARTITIONS).await;
    let groups = pair.work == Work::Groups;
    // Slow enough that checking takes less time than the run, fast enough that something is always on its way.
    let pause = Duration::from_micros(if groups { 2500 } else { 700 });
    let load = Load { readers: u32::from(!groups), in_flight: 128, pause, ..Load::to(TOPIC, PARTITIONS) };
    let running = Running::start(&arena.cluster, load).await;
    let history = Arc::clone(&running.history);
    let administrators = Administrators::start(&arena.cluster, &history, TOPIC);
    let mut members = Vec::new();
    let mut watcher = None;
    if groups {
        let client = client(&arena.cluster).await;
        let manner = Manner::of(arena.cluster.endpoints(), GROUP, TOPIC);
        members.extend((0..3).map(|number| Member::start(&client, &manner, &history, MEMBERS + number)));
        settled(&mut arena.cluster, GROUP, 3, DONE).await;
        watcher = Some(Watcher::start(&arena.cluster, &history, GROUP, TOPIC, PARTITIONS));
    }
    let mut figures = strike_for(&mut arena, &running, pair, &mut dice, time).await;
    administrators.stop().await;
    running.stop().await;
    if groups {
        all_done(&history, DONE).await;
        for member in members {
            member.stop().await;
        }
        if let Some(watcher) = watcher {
            watcher.stop().await;
        }
    }
    scan(&arena.cluster, TOPIC, PARTITIONS, &history).await;
    scan_replicas(&arena.cluster, TOPIC, PARTITIONS, &[1, 2, 3], &history).await;
    judge(&arena.cluster, &history);
    arena.cluster.assert_healthy();
    figures.acknowledged = history.acknowledged() as u64;
    let Figures { faults, power_cuts, power_cuts_of_all, acknowledged, seconds } = figures;
    println!(
        "figure: chaos pair {}, seed {seed}: {faults} faults in {seconds} s, {power_cuts} machines lost power, \
         {power_cuts_of_all} times all of them, {acknowledged} records acknowledged, 0 anomalies",
        pair.name
    );
    if let Some(path) = settings::text("FLOTILLA_TEST_FIGURES") {
        let file = std::fs::OpenOptions::new().create(true).append(true).open(&path);
        let line = format!(
            "{}\t{seed}\t{seconds}\t{faults}\t{power_cuts}\t{power_cuts_of_all}\t{acknowledged}\n",
            pair.name
        );
        file.and_then(|mut file| file.write_all(line.as_bytes()))
            .expect("the file of figures can be written");
    }
    figures
}

/// What all pairs together must come to, for each 45 seconds of each of them.
const FAULTS: u64 = 50;
const ACKNOWLEDGED: u64 = 100_000;
const SECONDS: u64 = 45;

#[tokio::test(flavor = "multi_thread")]
async fn pairs_of_workloads_and_faults_show_no_anomaly() {
    capabilities::require_all_faults();
    let seed = settings::number("FLOTILLA_TEST_SEED").unwrap_or_else(machine_time);
    let seconds = settings::number("FLOTILLA_TEST_SECONDS").unwrap_or(SECONDS);
    let only = settings::text("FLOTILLA_TEST_PAIR");
    println!("FLOTILLA_TEST_SEED={seed}");
    let mut sum = Figures::default();
    let mut ran = 0;
    for (number, pair) in PAIRS.iter().enumerate().filter(|(_, p)| only.as_ref().is_none_or(|o| o == p.name))
    {
        let seed = seed.wrapping_add(number as u64);
        let figures = run(pair, seed, Duration::from_secs(seconds)).await;
        sum.faults += figures.faults;
        sum.power_cuts += figures.power_cuts;
        sum.power_cuts_of_all += figures.power_cuts_of_all;
        sum.acknowledged += figures.acknowledged;
        ran += 1;
    }
    assert!(ran > 0, "there is no pair {only:?}");
    println!(
        "figure: chaos, {ran} pairs of {seconds} s: {} faults, {} records acknowledged, 0 anomalies",
        sum.faults, sum.acknowledged
    );
    if only.is_none() && seconds >= SECONDS {
        assert!(sum.faults >= FAULTS, "{} faults are too few to show anything", sum.faults);
        assert!(
            sum.acknowledged >= ACKNOWLEDGED,
            "{} records are too few to show anything",
            sum.acknowledged
        );
    }
}
