//! Injected faults: syncs that fail or take long. Syncs that are silently skipped are a mutant
//! ([`Mutant::NoFsync`]), which tests for lost records must find.
//!
//! Only builds with the feature `mutants` have faults. They read them from the environment variable
//! `FLOTILLA_FAULT`, one or more of these, separated by commas:
//!
//! - `fail-sync-after=N`: the sync after the first N fails, once. Its write may be on disk.
//! - `delay-sync-ms=N`: every sync takes N milliseconds longer.

use flotilla_types::{Mutant, planted};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The faults to inject. None in a plain build.
#[derive(Debug, Default)]
pub struct Faults {
    fail_sync_after: Option<u64>,
    delay_sync: Duration,
    syncs: AtomicU64,
}

/// What happens to one sync.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Sync {
    Done,
    /// It is skipped without an error.
    Skipped,
    Failed,
}

impl Faults {
    /// Name of the environment variable.
    pub const VARIABLE: &str = "FLOTILLA_FAULT";

    /// The faults in the environment variable; none in a build without the feature.
    pub(crate) fn from_environment() -> Result<Self, String> {
        match std::env::var(Self::VARIABLE) {
            Ok(text) if cfg!(feature = "mutants") => {
                tracing::warn!(
                    faults = text,
                    "fault injection is enabled in this build; records may be lost"
                );
                Self::parse(&text)
            }
            Ok(text) if !text.is_empty() => {
                tracing::warn!(faults = text, "this build has no fault injection; the variable is ignored");
                Ok(Self::default())
            }
            _ => Ok(Self::default()),
        }
    }

    /// Parses the environment variable's value.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let mut faults = Self::default();
        for word in text.split(',').map(str::trim).filter(|word| !word.is_empty()) {
            let (name, number) = word.split_once('=').map_or((word, None), |(name, n)| (name, Some(n)));
            let number = number.map(str::parse::<u64>).transpose().map_err(|_| refused(word))?;
            match (name, number) {
                ("fail-sync-after", Some(count)) => faults.fail_sync_after = Some(count),
                ("delay-sync-ms", Some(ms)) => faults.delay_sync = Duration::from_millis(ms),
                _ => return Err(refused(word)),
            }
        }
        Ok(faults)
    }

    /// To be called before each sync of the log.
    pub(crate) fn next_sync(&self) -> Sync {
        let before = self.syncs.fetch_add(1, Ordering::Relaxed);
        if !self.delay_sync.is_zero() {
            std::thread::sleep(self.delay_sync);
        }
        match self.fail_sync_after {
            Some(count) if count == before => Sync::Failed,
            _ if planted(Mutant::NoFsync) => Sync::Skipped,
            _ => Sync::Done,
        }
    }

    /// The time that [`Faults::next_sync`] adds to a sync.
    pub(crate) fn sync_delay(&self) -> Duration {
        self.delay_sync
    }

    /// Whether syncs are skipped, the marker's too.
    pub(crate) fn loses_syncs(&self) -> bool {
        planted(Mutant::NoFsync)
    }
}

fn refused(word: &str) -> String {
    format!("{word:?} is not one of fail-sync-after=N, delay-sync-ms=N")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn faults_are_read_from_their_words() {
        let faults = Faults::parse("fail-sync-after=1, delay-sync-ms=0").unwrap();
        let syncs: Vec<Sync> = (0..3).map(|_| faults.next_sync()).collect();
        assert_eq!(syncs, [Sync::Done, Sync::Failed, Sync::Done]);
        assert!(Faults::parse("fail-sync").is_err());
        assert!(Faults::parse("fail-sync-after=x").is_err());
    }
}
