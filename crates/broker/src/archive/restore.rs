//! Restores shards from a restore point: a whole [cluster] offline, or one topic online.
//!
//! A restored shard gets its history and its chunks before it starts, so it never depends on its source. The transactions
//! that were open at the point end as their coordinators had decided, or else abort.
//!
//! Reading chunks from the source would start sooner, but every read, sweep and backup would have to handle a second
//! location, which could expire. The restore time therefore grows with the number of chunks.
//!
//! Entries are stored as applied, except for the commands that end the restore. A repeated restore truncates those, and
//! continues from the stored state. It keeps a hard-linked copy of the store, and deletes remote chunks only after its
//! commit, because the source is most likely to fail during the last update before a failover.
//!
//! The rest is a forced recovery whose only survivor is the bucket. A restored cluster has a new ID and writes only under it,
//! so a rehearsal cannot damage the source. Restored data is read-only until an operator finishes the restore: retention
//! would otherwise delete it, queue groups would redeliver jobs, and producers would write to a single replica.

pub mod cluster;
pub(crate) mod finish;
mod later;
mod losses;
mod replica;
mod seeding;
mod selection;
pub(crate) mod topic;

pub use finish::{Expiring, FinishReport};
pub use topic::{RestoreTopic, RestoredTopic};

use super::Error;
use super::point::Point;
use super::replay::Source;
use crate::recovery::amend::EndMarker;
use crate::recovery::contents::decision;
use crate::transactions::open::Open;
use flotilla_machine::Shard as State;
use flotilla_types::{ShardId, Term};
use futures::future::try_join_all;
use std::collections::BTreeMap;
use std::time::Duration;

/// The shards that are restored at a time.
const SHARDS_AT_ONCE: usize = 16;
/// How long a request is repeated after transient errors: while a cluster is written, and otherwise.
const RETRY_TIME: Duration = Duration::from_secs(300);
const PLAN_RETRY_TIME: Duration = Duration::from_secs(15);

/// The states of the coordinators at a restore point.
struct Coordinators {
    states: BTreeMap<ShardId, State>,
    count: u32,
}

impl Coordinators {
    async fn replay(source: Source<'_>) -> Result<Self, Error> {
        let mut states = BTreeMap::new();
        for shards in source.point.coordinators.chunks(SHARDS_AT_ONCE) {
            let mut replays = Vec::new();
            for shard in shards {
                replays.push(source.replay(*shard));
            }
            let replayed = shards.iter().zip(try_join_all(replays).await?);
            states.extend(replayed.filter_map(|(shard, replayed)| Some((*shard, replayed?.state))));
        }
        Ok(Self { states, count: source.point.coordinators.len() as u32 })
    }

    /// The markers for the transactions that are open in a shard.
    fn markers(&self, shard: ShardId, state: &State) -> Vec<EndMarker> {
        let marker = |Open { key, group, .. }: Open| {
            let coordinator =
                key.id.coordinator(self.count).and_then(|id| self.states.get(&id)?.coordinator());
            let commit = coordinator.and_then(|coordinator| decision(coordinator, &key)) == Some(true);
            EndMarker { group, producer: key.producer, epoch: key.epoch, commit }
        };
        Open::list(shard, state).into_iter().map(marker).collect()
    }
}

/// The first term of the shards that are restored from a point.
fn restored_term(point: &Point) -> Term {
    point.shards.values().map(|backup| backup.last.term).max().unwrap_or_default().after_recovery()
}
