//! The fixed seeds of the tests. New seeds may find an old bug, so they belong in a search (`--seeds`).

use crate::params::{
    WITH_ARCHIVE, WITH_COMPACTION, WITH_DAMAGED_ARCHIVE, WITH_JOBS, WITH_KAFKA, WITH_LINKS,
    WITH_NODE_CHANGES, WITH_PROCESSORS, WITH_RECOVERY, WITH_SETTINGS, WITH_STALLS, WITH_SUBSCRIBERS,
    WITH_WORKERS,
};
use crate::{archive, compaction, jobs, rounds, settings, stalls};

/// The seeds that have found a bug. Every tier runs them.
const REGRESSIONS: [u64; 7] =
    [1_071_174_520, 3_060_641_248, 2_882_838_056, 662_083_360, 95_232_702, 13_155_153_211, 100_000_000_026];

/// Each family of seeds: its base, the number of its seeds in [`Selection::all`], and how many of those run twice.
const FAMILIES: [(u64, u64, u64); 14] = [
    (WITH_STALLS, 18, 1),
    (WITH_JOBS, 9, 1),
    (WITH_SUBSCRIBERS, 6, 1),
    (WITH_DAMAGED_ARCHIVE, 4, 1),
    (WITH_ARCHIVE, 4, 1),
    (WITH_COMPACTION, 5, 1),
    (WITH_KAFKA, 5, 1),
    (WITH_PROCESSORS, 6, 1),
    (WITH_RECOVERY, 8, 1),
    (WITH_NODE_CHANGES, 11, 1),
    (WITH_SETTINGS, 4, 0),
    (WITH_LINKS, 4, 0),
    (WITH_WORKERS, 15, 11),
    (0, 100, 0),
];

/// What a run of several seeds does.
pub struct Selection {
    pub seeds: Vec<u64>,
    /// The seeds that run a second time, and must then print the same.
    pub repeated: Vec<u64>,
    /// The events that the seeds must reach together.
    pub probes: Vec<&'static str>,
}

impl Selection {
    /// For `scripts/test`: the regressions, and two seeds of each family.
    pub fn sample() -> Self {
        Self {
            seeds: with_regressions(FAMILIES.map(|(base, ..)| (base, 2))),
            repeated: vec![WITH_ARCHIVE + 1, WITH_KAFKA + 1, WITH_WORKERS + 1],
            probes: Vec::new(),
        }
    }

    /// For `scripts/check --all`.
    pub fn all() -> Self {
        let mut seeds = with_regressions(FAMILIES.map(|(base, count, _)| (base, count)));
        seeds.push(WITH_NODE_CHANGES + WITH_WORKERS + 12);
        Self {
            seeds,
            repeated: with_regressions(FAMILIES.map(|(base, _, repeated)| (base, repeated))),
            probes: [
                archive::PROBES,
                compaction::PROBES,
                jobs::PROBES,
                rounds::PROBES,
                settings::PROBES,
                stalls::PROBES,
            ]
            .concat(),
        }
    }
}

/// The regressions, and this many seeds after each base.
fn with_regressions(counts: impl IntoIterator<Item = (u64, u64)>) -> Vec<u64> {
    let seeds = counts.into_iter().flat_map(|(base, count)| base + 1..=base + count);
    REGRESSIONS.into_iter().chain(seeds).collect()
}
