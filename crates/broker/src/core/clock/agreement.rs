//! Derives one time from the clocks of several nodes. Times are anchors: wall time minus this node's monotonic time.

/// The clocks of one node.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sample {
    /// Its system clock.
    pub system: i64,
    /// Its cluster time, if verified.
    pub verified: Option<i64>,
}

/// The median of the largest set of system clocks within the tolerance, if they are a majority of `voters`.
pub(crate) fn agreed(samples: &[Sample], voters: usize, tolerance_ms: u64) -> Option<i64> {
    let mut clocks: Vec<i64> = samples.iter().map(|sample| sample.system).collect();
    clocks.sort_unstable();
    let from = |first: usize| {
        let later = &clocks[first..];
        &later[..later.partition_point(|clock| clock.abs_diff(later[0]) <= tolerance_ms)]
    };
    let largest = (0..clocks.len()).map(from).max_by_key(|set| set.len())?;
    (largest.len() * 2 > voters).then(|| largest[(largest.len() - 1) / 2])
}

/// The time to use when no majority agrees, and whether it is verified. This node's sample is the first.
///
/// A time that was verified earlier has continued on a monotonic clock. Without one, the earliest clock is the safest,
/// unless it is before `written`, the latest time in this node's logs.
pub(crate) fn best_guess(samples: &[Sample], written: i64) -> Option<(i64, bool)> {
    if let Some(verified) = samples.iter().find_map(|sample| sample.verified) {
        return Some((verified, true));
    }
    let clocks = || samples.iter().map(|sample| sample.system);
    clocks().filter(|clock| *clock >= written).min().or_else(|| clocks().max()).map(|clock| (clock, false))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn samples(clocks: &[i64]) -> Vec<Sample> {
        clocks.iter().map(|system| Sample { system: *system, verified: None }).collect()
    }

    #[test]
    fn only_a_majority_of_all_voters_agrees() {
        let cases: [(&[i64], usize, Option<i64>); 8] = [
            (&[7], 1, Some(7)),
            (&[7], 3, None),
            (&[0, 11], 2, None),
            (&[900, 0, 10], 3, Some(0)),
            (&[-900, 4, 2], 3, Some(2)),
            (&[0, 100, 200], 3, None),
            (&[0, 1, 500, 501], 5, None),
            (&[0, 1, 500, 501, 505], 5, Some(501)),
        ];
        for (clocks, voters, expected) in cases {
            assert_eq!(agreed(&samples(clocks), voters, 10), expected, "{clocks:?} of {voters}");
        }
    }

    #[test]
    fn without_agreement_a_verified_time_wins_and_then_the_earliest_plausible_clock() {
        let mut clocks = samples(&[900, 100, -900]);
        assert_eq!(best_guess(&clocks, 50), Some((100, false)));
        assert_eq!(best_guess(&clocks, 1_000), Some((900, false)));
        clocks[2].verified = Some(300);
        assert_eq!(best_guess(&clocks, 50), Some((300, true)));
    }
}
