//! Bugs planted on purpose, to see whether the tests find them.
//!
//! Only builds with the feature `mutants` can have one. In all others [`planted`] is a constant `false`, and
//! the compiler removes the mutants. The environment variable [`VARIABLE`] enables one of them for the whole
//! process; without it such a build behaves as any other.
//!
//! Each mutant is a bug that some message queue has shipped. A test suite that misses it has a gap.

/// Name of the environment variable.
pub const VARIABLE: &str = "FLOTILLA_MUTANT";

macro_rules! mutants {
    ($($variant:ident = $name:literal: $what:literal,)+) => {
        /// One planted bug.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Mutant {
            $(#[doc = $what] $variant,)+
        }

        impl Mutant {
            /// All of them.
            pub const ALL: &[Self] = &[$(Self::$variant,)+];

            /// Its name in [`VARIABLE`].
            pub const fn name(self) -> &'static str {
                match self { $(Self::$variant => $name,)+ }
            }

            /// What is wrong while it is enabled.
            pub const fn what(self) -> &'static str {
                match self { $(Self::$variant => $what,)+ }
            }
        }
    };
}

mutants! {
    NoFsync = "no_fsync": "every sync is answered without being done, as a disk that lies would",
    WalModePit = "wal_mode_pit": "RocksDB drops its log from the first flipped bit on, without a word",
    MarkerIgnored = "marker_ignored": "a database that is behind its durable-tail marker is opened all the same",
    SnapshotNotAtomic = "snapshot_not_atomic": "a snapshot is installed in two batches: first the old state goes",
    VoteNotSynced = "vote_not_synced": "a vote is told before it is on disk",
    AckBeforeSync = "ack_before_sync": "a replica reports entries as stored when they are queued for the disk",
    AckBeforeQuorum = "ack_before_quorum": "a follower that does not answer counts as one that stored the entries",
    StaleLeaderRead = "stale_leader_read": "a leader answers reads without hearing a majority first",
    OffsetReuseAfterTruncate = "offset_reuse_after_truncate": "entries that were cut off are still given out from memory",
    OldTermResumed = "old_term_resumed": "a leader that restarts goes on in its old term",
    RevertedFollowerTrusted = "reverted_follower_trusted": "a follower that lost what it acknowledged is believed again",
    LossCalledDefinite = "loss_called_definite": "a command that may yet take effect is reported as one that never will",
    AckBeforeApplyDedup = "ack_before_apply_dedup": "a producer's newest batch is not yet among those a repeat is compared with",
    DedupNotInSnapshot = "dedup_not_in_snapshot": "snapshots forget which batches producers have sent",
    EpochCheckOff = "epoch_check_off": "a producer with an older epoch may write",
    LsoIgnored = "lso_ignored": "the last stable offset is the end of the log",
    AbortedShown = "aborted_shown": "readers of committed records get aborted ones",
    LateMarkerApplied = "late_marker_applied": "a marker of an earlier transaction ends the producer's present one",
    LateEndTxnApplied = "late_endtxn_applied": "a late request to end a transaction ends the producer's present one",
    AbortedOffsetsKept = "aborted_offsets_kept": "offset commits of an aborted transaction count",
    GroupEpochNotChecked = "group_epoch_not_checked": "a member may act under any epoch",
    OffsetCommitUnfenced = "offset_commit_unfenced": "a member may commit offsets of partitions it does not own",
    ReassignedEarly = "given_on_early": "a partition goes to its next owner before the last one gave it up",
    TxnMarkerSkipped = "txn_marker_skipped": "the last partition of a transaction is taken as told without being told",
    ChecksumUnchecked = "checksum_unchecked": "a batch is not compared with the checksum its producer sent",
    NodeIdReuse = "node_id_reuse": "a node that comes back with another disk is believed to be the one that left",
    RetryWithoutSequence = "retry_without_sequence": "a repeated batch gets a fresh sequence number",
}

/// Whether this mutant is enabled in this process. Panics if [`VARIABLE`] is not a mutant's name, because a
/// run without the intended bug would prove nothing.
#[cfg(feature = "mutants")]
pub fn planted(mutant: Mutant) -> bool {
    static ALIVE: std::sync::LazyLock<Option<Mutant>> = std::sync::LazyLock::new(|| {
        let name = std::env::var(VARIABLE).ok().filter(|name| !name.is_empty())?;
        let found = Mutant::ALL.iter().copied().find(|mutant| mutant.name() == name);
        Some(found.unwrap_or_else(|| panic!("{VARIABLE}={name} is no mutant")))
    });
    *ALIVE == Some(mutant)
}

/// Whether this mutant is enabled in this process: never, in this build.
#[cfg(not(feature = "mutants"))]
#[inline]
pub const fn planted(_: Mutant) -> bool {
    false
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn names_are_one_mutants_each() {
        let names: BTreeSet<&str> = Mutant::ALL.iter().map(|mutant| mutant.name()).collect();
        assert_eq!(names.len(), Mutant::ALL.len());
    }

    #[test]
    #[cfg(not(feature = "mutants"))]
    fn no_mutant_lives_in_a_plain_build() {
        assert!(Mutant::ALL.iter().all(|mutant| !planted(*mutant)));
    }
}
