//! Proposes changes to a group's parked jobs, one command at a time, and applies their results to the table.

use crate::queue::partition::backlog::InFlight;
use crate::queue::partition::{QueuePartition, refused};
use crate::queue::table::Table;
use crate::queue::types::error::Error;
use bytes::Bytes;
use flotilla_machine::queue::parked::{Change, Fields, Index, Key, Park, Parking, Place};
use flotilla_machine::queue::{Command, Outcome, Queue};
use flotilla_machine::{Command as Entry, Outcome as Applied};
use flotilla_types::Offset;
use futures::future::FutureExt;
use std::sync::Arc;

impl QueuePartition {
    /// A command without changes, which expects the present rows.
    pub(super) fn new_park(&self, table: &Table) -> Result<Park, Error> {
        let (first, closed_keys) =
            self.with_parking(|parking| (parking.first(), closable_keys(parking, table)))?;
        Ok(Park {
            group: self.group.clone(),
            created: self.created,
            version: self.backlog.lock().version,
            closed_keys,
            changes: Vec::new(),
            first,
            swept_to: None,
            copied_to: None,
            written_after: None,
            now: self.now(),
        })
    }

    /// Proposes a command and applies its result.
    pub(super) async fn commit(&self, park: Park) -> Result<(), Error> {
        self.propose_park(park);
        self.finish_command().await
    }

    pub(super) fn propose_park(&self, park: Park) {
        let proposal = self.shard.propose(Entry::Queue(Command::Park(Box::new(park.clone()))), Bytes::new());
        let applied = async move {
            match proposal.await.map_err(refused)? {
                Applied::Queue(outcome) if *outcome == Outcome::Parked => Ok(()),
                _ => Err(Error::Moved),
            }
        };
        self.backlog.lock().in_flight =
            Some(InFlight { park: Arc::new(park), applied: applied.boxed().shared() });
    }

    /// Applies the result of the command in flight, if there is one, and does what it has left to do. Cancel safe.
    pub(super) async fn finish_command(&self) -> Result<(), Error> {
        let in_flight = self.backlog.lock().in_flight.clone();
        if let Some(InFlight { park, applied }) = in_flight {
            let result = tokio::time::timeout(self.env.core.config.forward_timeout, applied).await;
            let result =
                result.map_err(|_| Error::Unavailable("its jobs were not parked in time".to_owned()))?;
            self.backlog.lock().in_flight = None;
            let is_loaded = self.backlog.lock().is_loaded;
            if result.is_err() || (is_loaded && !self.apply_park(&park)?) {
                // The table has anticipated the command. If that is applied later, the version shows it.
                self.rebuild_table()?;
                // No worker's request has had an effect, so it can be repeated.
                return Err(Error::Unavailable("its parked jobs could not be changed".to_owned()));
            }
            self.notify();
        }
        self.skip_taken().await?;
        self.refresh_keys().await
    }

    /// Returns `false` if the table lacks a job that is open now.
    fn apply_park(&self, park: &Park) -> Result<bool, Error> {
        let (now, mut table) = (self.now(), self.table.lock());
        let mut backlog = self.backlog.lock();
        let mut is_complete = true;
        let is_open = |state: &Queue, offset| {
            !state.is_closed(offset) && state.record(offset).is_none_or(|record| record.dead.is_none())
        };
        let (version, open) = self.read_state(|state| {
            let open = park.changes.iter().map(|change| is_open(state, change.offset()));
            (state.parking().version(), open.collect::<Vec<_>>())
        })?;
        (backlog.version, backlog.commands) = (version, backlog.commands + 1);
        backlog.excluded.sort_unstable();
        for (change, is_open) in park.changes.iter().zip(open) {
            let offset = change.offset();
            match change {
                Change::Park { .. } if is_open => table.keep(offset, now),
                Change::Park { fields, place, .. } | Change::Move { fields, place, .. } => {
                    table.parked(offset, (fields, *place), now);
                    backlog.stale_keys.extend(table.key_of(fields));
                    for key in timed_keys(offset, fields, *place) {
                        backlog.lower_floor(key);
                    }
                    if let Some(at) =
                        fields.expire_at.filter(|_| matches!(place, Place::Ready | Place::Blocked))
                    {
                        backlog.next_expiry = Some(backlog.next_expiry.map_or(at, |next| next.min(at)));
                    }
                }
                Change::Take { .. } if !is_open => table.settled(offset, now),
                Change::Take { .. } => {
                    // A rewound job is scanned again.
                    is_complete &= !table.misses(offset) || backlog.excluded.binary_search(&offset).is_ok();
                }
                Change::Keep { .. } => {}
            }
        }
        Ok(is_complete)
    }

    /// Reads the first parked job of each key for which it may have changed.
    async fn refresh_keys(&self) -> Result<(), Error> {
        let stale = self.backlog.lock().stale_keys.clone();
        if stale.is_empty() {
            return Ok(());
        }
        let (needed, unused): (Vec<u64>, Vec<u64>) = {
            let table = self.table.lock();
            self.with_parking(|parking| {
                stale.iter().partition(|key| table.has_key(**key) || parking.keys().contains(key))
            })?
        };
        let mut found = self.first_parked(needed).await?;
        found.extend(unused.into_iter().map(|key| (key, None)));
        let now = self.now();
        self.table.lock().with_parked_keys(&found, now, |_| ());
        self.backlog.lock().stale_keys.clear();
        Ok(())
    }
}

/// The listed keys whose first parked job is not blocked.
pub(super) fn closable_keys(parking: &Parking, table: &Table) -> Vec<u64> {
    // Without per-key order, the table does not read them.
    let is_closable = |key: &u64| table.policy().order_by_key && !table.has_blocked_parked(*key);
    parking.keys().iter().copied().filter(is_closable).collect()
}

/// Keys that are not above a job's rows in the indexes that are read from their start.
fn timed_keys(offset: Offset, fields: &Fields, place: Place) -> impl Iterator<Item = Key> {
    let by_place = match place {
        Place::Delayed(until) => Some(Key::timed(Index::Timers, until, offset)),
        Place::Ready | Place::Blocked => fields.expire_at.map(|at| Key::timed(Index::Expiries, at, offset)),
        Place::Expired => Some(Key::new(Index::Expired, 0, offset)),
        Place::Dead => Some(Key::new(Index::Dead, 0, offset)),
    };
    by_place.into_iter().chain([Key::timed(Index::Ages, fields.due(), offset)])
}
