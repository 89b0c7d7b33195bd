//! Decides how the transactions end that a recovery affects. It has no side effects.
//!
//! - An undecided transaction may have lost records in a forced shard, so its coordinator aborts it.
//! - A forced shard may have lost a marker that the coordinator will not send again, and a forced coordinator forgets its
//!   transactions. The recovery writes those markers: a commit if any survivor has recorded one, and otherwise an abort.

use super::amend::{Amendment, EndMarker};
use super::contents::Contents;
use super::report::EndedTransaction;
use super::sources::Sources;
use super::survey::Topology;
use crate::transactions::open::{Open, TransactionKey};
use flotilla_types::{Mutant, ShardId, TimestampMs, planted};
use std::collections::BTreeMap;

/// The affected transactions.
#[derive(Debug, Default)]
pub(super) struct Affected<'a> {
    /// Those that an available coordinator aborts, with that coordinator and their participants.
    aborted: BTreeMap<&'a TransactionKey, (ShardId, Vec<String>)>,
    /// Those that need markers.
    open: BTreeMap<&'a TransactionKey, Vec<&'a Open>>,
}

impl<'a> Affected<'a> {
    pub fn find(contents: &'a Contents, topology: &Topology, sources: &Sources) -> Self {
        let coordinators = topology.coordinator_count();
        let is_forced = |shard: &ShardId| sources.forced.contains_key(shard);
        let mut affected = Self::default();
        for ongoing in &contents.ongoing {
            let Some(coordinator) = ongoing.key.id.coordinator(coordinators) else { continue };
            let groups = ongoing.groups.iter().filter_map(|group| group.coordinator(coordinators));
            let mut shards = ongoing.partitions.iter().copied().chain(groups);
            if !is_forced(&coordinator) && shards.any(|shard| is_forced(&shard)) {
                let partitions =
                    ongoing.partitions.iter().filter(|shard| topology.shards.contains_key(shard));
                let groups = ongoing.groups.iter().map(|group| format!("group {group}"));
                let names = partitions.map(|shard| topology.log_name(*shard)).chain(groups).collect();
                affected.aborted.insert(&ongoing.key, (coordinator, names));
            }
        }
        for open in &contents.open {
            let Some(coordinator) = open.key.id.coordinator(coordinators) else { continue };
            // A skipped coordinator may still know the outcome.
            let is_orphaned = is_forced(&coordinator)
                || (is_forced(&open.shard) && !sources.skipped.contains_key(&coordinator));
            if is_orphaned && !affected.aborted.contains_key(&open.key) {
                affected.open.entry(&open.key).or_default().push(open);
            }
        }
        affected
    }

    /// The transactions whose outcome is needed, each with a time at which it was ongoing.
    pub fn undecided(&self) -> Vec<(TransactionKey, TimestampMs)> {
        let since = |places: &[&Open]| places.iter().map(|open| open.since).min().unwrap_or_default();
        self.open.iter().map(|(key, places)| ((*key).clone(), since(places))).collect()
    }

    /// Adds the aborts and the markers to `amendments`.
    pub fn decide(
        self,
        outcomes: &[(TransactionKey, bool)],
        topology: &Topology,
        amendments: &mut BTreeMap<ShardId, Amendment>,
    ) -> Vec<EndedTransaction> {
        let ended = |key: &TransactionKey, outcome: Option<bool>, participants| EndedTransaction {
            id: key.id.clone(),
            producer: key.producer,
            epoch: key.epoch,
            commit: outcome == Some(true),
            is_uncertain: outcome.is_none(),
            participants,
        };
        let mut all = Vec::new();
        for (key, (coordinator, participants)) in self.aborted {
            amendments.entry(coordinator).or_default().aborts.push(key.id.clone());
            all.push(ended(key, Some(false), participants));
        }
        for (key, places) in self.open {
            let recorded = outcomes.iter().filter(|(other, _)| other == key).map(|(_, commit)| *commit);
            let outcome = recorded.max().filter(|_| !planted(Mutant::RecoveryIgnoresMarkers));
            let (producer, epoch, commit) = (key.producer, key.epoch, outcome == Some(true));
            let mut participants = Vec::new();
            for Open { shard, group, .. } in places {
                let marker = EndMarker { group: group.clone(), producer, epoch, commit };
                amendments.entry(*shard).or_default().markers.push(marker);
                participants.push(
                    group
                        .as_ref()
                        .map_or_else(|| topology.log_name(*shard), |group| format!("group {group}")),
                );
            }
            all.push(ended(key, outcome, participants));
        }
        all
    }
}
