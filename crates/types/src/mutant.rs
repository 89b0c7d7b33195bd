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
    NoFsync = "no_fsync": "syncs are skipped but reported as successful",
    WalModePit = "wal_mode_pit": "RocksDB silently drops the WAL after the first corrupt record",
    MarkerIgnored = "marker_ignored": "a database that is behind its durable-tail marker is opened",
    SnapshotNotAtomic = "snapshot_not_atomic": "a snapshot is installed in two write batches",
    VoteNotSynced = "vote_not_synced": "a vote is sent before it is synced",
    AckBeforeSync = "ack_before_sync": "a replica acknowledges entries before they are synced",
    AckBeforeQuorum = "ack_before_quorum": "an unresponsive follower counts toward the quorum",
    StaleLeaderRead = "stale_leader_read": "a leader serves reads without confirming its leadership",
    OffsetReuseAfterTruncate = "offset_reuse_after_truncate": "truncated entries are still served from the cache",
    RevertedFollowerTrusted = "reverted_follower_trusted": "a follower that lost acknowledged entries is still trusted",
    LossCalledDefinite = "loss_called_definite": "an unknown outcome is reported as a definite failure",
    AckBeforeApplyDedup = "ack_before_apply_dedup": "duplicate detection ignores the producer's latest batch",
    DedupNotInSnapshot = "dedup_not_in_snapshot": "snapshots omit producer state",
    EpochCheckOff = "epoch_check_off": "a producer with a stale epoch can write",
    LsoIgnored = "lso_ignored": "the last stable offset ignores open transactions",
    AbortedShown = "aborted_shown": "read-committed consumers receive aborted records",
    LateMarkerApplied = "late_marker_applied": "a marker of an earlier transaction ends the current one",
    LateEndTxnApplied = "late_endtxn_applied": "a delayed EndTransaction request ends the current transaction",
    AbortedOffsetsKept = "aborted_offsets_kept": "offset commits of an aborted transaction take effect",
    GroupEpochNotChecked = "group_epoch_not_checked": "a member's epoch is not validated",
    OffsetCommitUnfenced = "offset_commit_unfenced": "a member can commit offsets for partitions that it does not own",
    ReassignedEarly = "given_on_early": "a partition is reassigned before its owner acknowledges the revocation",
    TxnMarkerSkipped = "txn_marker_skipped": "the last partition of a transaction receives no marker",
    ChecksumUnchecked = "checksum_unchecked": "the producer's checksum is not verified",
    NodeIdReuse = "node_id_reuse": "a node that rejoins with a different disk is accepted",
    RetryWithoutSequence = "retry_without_sequence": "a retried batch gets a new sequence number",
    GenerationUnchecked = "generation_unchecked": "a replica accepts frames for another generation",
    TombstoneIgnored = "tombstone_ignored": "a removed replica starts again with an empty log",
    MovedReplicaInitializes = "moved_replica_initializes": "a moved replica creates a new, empty Raft group",
    LaggingLearnerPromoted = "lagging_learner_promoted": "a learner becomes a voter before it has caught up",
    StaleMembershipChanged = "stale_membership_changed": "a membership change that was planned for an earlier membership is applied",
    ReplicaDeletedEarly = "replica_deleted_early": "a replica is deleted before its removal is committed",
    GenerationReused = "generation_reused": "a new store takes over the Raft ids of the store that it replaces",
    RegistrationIgnored = "registration_ignored": "a new store acts on the controller's state from before its registration",
    OldCopyRestored = "old_copy_restored": "an old copy of a lost store gets that store's replicas back",
    NodeRemovedEarly = "node_removed_early": "a node is removed while shards still need its leaving replicas",
    RemovedNodeRejoins = "removed_node_rejoins": "a removed node joins again without approval",
    BalancerSwings = "balancer_swings": "the balancer moves replicas between nodes whose counts differ by one",
    RepairUnverified = "repair_unverified": "an entry from a peer is written without verifying its checksums",
    RepairIgnoresTerm = "repair_ignores_term": "a damaged entry is replaced by any entry with the same index",
    RepairAfterTruncate = "repair_after_truncate": "a repair overwrites an entry that has replaced the damaged one",
    RebuildWithoutMajority = "rebuild_without_majority": "a damaged replica is rebuilt although the others are not an intact majority",
    RecoveryFromShorterLog = "recovery_from_shorter_log": "a forced recovery continues from the survivor with the shortest log",
    RecoveryReusesIds = "recovery_reuses_ids": "a recovered controller issues ids that its lost replicas may have issued",
    RecoveryIgnoresMarkers = "recovery_ignores_markers": "a forced recovery aborts a transaction that a survivor has committed",
    RecoveryKeepsOffsets = "recovery_keeps_offsets": "a group's offset stays beyond the end of a recovered partition",
    CutWithoutHold = "cut_without_hold": "the nodes record their positions for a restore point at different times",
    ReleaseUnverified = "release_unverified": "records leave the log although their remote chunk was not read back",
    FindingsIgnored = "findings_ignored": "the damage that a verification of the archive finds is not stored",
    AckIdsRepeat = "ack_ids_repeat": "every subscription numbers its records from the same ID",
    LeasesForgotten = "leases_forgotten": "a new leader ignores the leases that its predecessor granted",
    LateOpenAccepted = "late_open_accepted": "a delayed stream of a worker replaces its later one",
    ParkedRowsPurged = "parked_rows_purged": "the log is purged although it has the only write of a parked job's rows",
    VoteDuringSupport = "vote_during_support": "a replica votes for another leader without withdrawing its support",
    SupportOutlivesRestart = "support_outlives_restart": "a leader relies on acknowledgements from before a follower's restart",
    DataStallIgnored = "data_stall_ignored": "a node counts as working although its data connections are stalled",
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
