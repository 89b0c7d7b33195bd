//! Derives the default rates of healing and scrubbing from the size of the disk.

use crate::config::Config;
use std::path::Path;

/// A replaced disk is full again within this time.
const COPY_SECONDS: u64 = 6 * 3600;
const MIB: u64 = 1 << 20;

/// The size of the file system on which the directory is, or will be created.
pub(super) fn size(directory: &Path) -> Option<u64> {
    let mut existing = directory.ancestors().chain([Path::new(".")]);
    let stat = existing.find_map(|path| rustix::fs::statvfs(path).ok())?;
    stat.f_blocks.checked_mul(stat.f_frsize)
}

/// Raises each rate that has its default value.
pub(super) fn scale_rates(config: &mut Config, disk_bytes: u64) {
    let default = Config::default();
    let scrub = &mut config.broker.scrub;
    let scrub_seconds =
        if scrub.period.is_zero() { default.broker.scrub.period } else { scrub.period }.as_secs() / 2;
    for (rate, default, seconds) in [
        (&mut config.raft.catch_up_bytes_per_second, default.raft.catch_up_bytes_per_second, COPY_SECONDS),
        // A short period must not make a scrub more urgent than a copy.
        (
            &mut scrub.bytes_per_second.0,
            default.broker.scrub.bytes_per_second.0,
            scrub_seconds.max(COPY_SECONDS),
        ),
    ] {
        if *rate == default {
            *rate = default.max((disk_bytes / seconds).next_multiple_of(MIB));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use flotilla_types::bytesize::ByteSize;
    use std::time::Duration;

    #[test]
    fn default_rates_grow_with_the_disk_and_configured_ones_stay() {
        const TB: u64 = 1_000_000_000_000;
        let keep: fn(&mut Config) = |_| {};
        // The disk, a change of the configuration, and the rates of copies and scrubs in MiB per second.
        for (disk, change, expected) in [
            (TB / 10, keep, (64, 8)),
            (10 * TB, keep, (442, 32)),
            (10 * TB, |config| config.broker.scrub.period = Duration::ZERO, (442, 32)),
            (10 * TB, |config| config.broker.scrub.period = Duration::from_secs(1), (442, 442)),
            (10 * TB, |config| config.broker.scrub.bytes_per_second = ByteSize(MIB), (442, 1)),
            (10 * TB, |config| config.raft.catch_up_bytes_per_second = 0, (0, 32)),
        ] {
            let mut config = Config::default();
            change(&mut config);
            scale_rates(&mut config, disk);
            let rates = (config.raft.catch_up_bytes_per_second, config.broker.scrub.bytes_per_second.0);
            assert_eq!((rates.0 / MIB, rates.1 / MIB), expected);
        }
    }
}
