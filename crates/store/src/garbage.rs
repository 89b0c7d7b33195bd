//! When it is worthwhile to rewrite a file. The same rules apply to segments, tables and blob files.

use std::time::Duration;

/// Less garbage than this starts no sweep.
pub(crate) const GARBAGE_MIN_BYTES: u64 = 2 << 20;
/// A file with payloads is rewritten only if its garbage has not grown for this many rounds. Retention often empties it by
/// then.
pub(crate) const SETTLE_ROUNDS: u64 = 2;
/// A sweep starts at once if there are at most this many live bytes per byte of garbage.
const AMPLIFICATION_MAX: u64 = 9;
/// The average rate of sweeps with a higher amplification.
const BACKGROUND_BYTES_PER_SECOND: u64 = 512 << 10;
/// A sweep rewrites the files in which more than one of this many bytes is garbage.
const SWEEP_DIVISOR: u64 = 20;

/// The space that rewriting some files would free, and the bytes that it would copy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Garbage {
    pub bytes: u64,
    pub live_bytes: u64,
}

impl Garbage {
    /// Whether these files together justify a sweep. `waited` is the time since their last one.
    pub fn is_worthwhile(self, waited: Duration) -> bool {
        let budget = (self.bytes * AMPLIFICATION_MAX).max(waited.as_secs() * BACKGROUND_BYTES_PER_SECOND);
        self.bytes >= GARBAGE_MIN_BYTES && self.live_bytes <= budget
    }

    /// Whether this one file is rewritten: always if it is mostly garbage, and never if it has none.
    pub fn is_sparse(self, in_sweep: bool) -> bool {
        self.bytes > (self.bytes + self.live_bytes) / if in_sweep { SWEEP_DIVISOR } else { 2 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sweep_waits_in_proportion_to_its_cost() {
        // MiB of garbage, MiB of live data, seconds since the last sweep.
        for (bytes, live, seconds, expected) in [
            (1, 0, 9999, false),
            (2, 0, 0, true),
            (100, 900, 0, true),
            (10, 300, 599, false),
            (10, 300, 600, true),
        ] {
            let garbage = Garbage { bytes: bytes << 20, live_bytes: live << 20 };
            assert_eq!(garbage.is_worthwhile(Duration::from_secs(seconds)), expected, "{garbage:?}");
        }
    }

    #[test]
    fn a_file_is_sparse_by_its_own_garbage() {
        // Percent of garbage; whether the file is rewritten outside of a sweep, and in one.
        for (bytes, expected) in [(0, [false; 2]), (5, [false; 2]), (6, [false, true]), (51, [true; 2])] {
            let garbage = Garbage { bytes, live_bytes: 100 - bytes };
            assert_eq!([false, true].map(|in_sweep| garbage.is_sparse(in_sweep)), expected, "{garbage:?}");
        }
    }
}
