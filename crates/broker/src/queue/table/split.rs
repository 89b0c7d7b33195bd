//! Divides the ready records between the stable and the canary workers. Only ready records have a side, so per-key order
//! does not depend on the share. If one side is absent, the other takes over. Each record of a key would otherwise wait
//! for a lease duration.
//!
//! | Record | Side |
//! | --- | --- |
//! | outside the canary share | stable |
//! | in the share, without a failed attempt | canary, unless it is absent; an idle stable worker takes it after a lease duration |
//! | in the share, with a failed attempt | stable, unless it is absent, so that a share of 100% needs no stable worker |

use super::ranking::Ranking;
use super::{Entry, Holder, Table, WINDOW};
use crate::queue::types::request::Side;
use flotilla_types::{Offset, Share, TimestampMs};
use std::collections::BTreeSet;

/// A side is absent after a lease duration without a request, but not before this time, which exceeds the interval of a
/// waiting `Pull`.
const ABSENT_MIN_MS: i64 = 10_000;
/// A side scans for more records only while the other side has fewer ready ones than this, given the largest window.
const STABLE_LEAD_MAX: usize = 50_000;
const CANARY_LEAD_MAX: usize = 10_000;

/// The ready records of one side.
#[derive(Debug, Default)]
pub(super) struct Lane {
    pub ready: BTreeSet<Offset>,
    /// Those of them that must be delivered alone.
    pub alone: BTreeSet<Offset>,
    /// The worker that receives the next record of `alone`, once it has settled its current records.
    pub reserved: Option<Holder>,
    /// The records of `ready`, if the table is ranked.
    pub ranking: Ranking,
}

impl Lane {
    pub fn is_empty(&self) -> bool {
        self.ready.is_empty()
    }
}

#[derive(Debug, Default)]
pub(super) struct Split {
    /// When each side last requested records. The first request counts for both, so that the other has time to connect.
    polled_at: Option<[TimestampMs; 2]>,
    is_absent: [bool; 2],
    /// The canary's ready records, by the time at which they first became ready.
    pub offered: BTreeSet<(TimestampMs, Offset)>,
    /// Records count as offered no earlier than this.
    offered_from: TimestampMs,
}

impl Table {
    /// Records a worker's request. Returns whether records may have changed sides.
    pub fn record_poll(&mut self, side: Side, now: TimestampMs) -> bool {
        if self.settings.canary.is_none() {
            return false;
        }
        if self.split.polled_at.is_none() {
            self.split.offered_from = now;
        }
        let polled_at = self.split.polled_at.get_or_insert([now; 2]);
        polled_at[side as usize] = now;
        let timeout = (self.policy.lease_ms as i64).max(ABSENT_MIN_MS);
        let mut is_absent = polled_at.map(|at| now.saturating_sub(at) >= timeout);
        // A failed record waits for a busy stable worker instead of returning to the canary.
        is_absent[Side::Stable as usize] =
            is_absent[Side::Stable as usize] && self.workers_of(Side::Stable) == 0;
        if std::mem::replace(&mut self.split.is_absent, is_absent) == is_absent {
            return false;
        }
        let ready: Vec<Offset> = self.lanes.iter().flat_map(|lane| &lane.ready).copied().collect();
        for offset in ready {
            self.place(offset, now);
        }
        true
    }

    /// Records that a pause or the rate limit has refused a request. That wait does not make a record overdue.
    pub fn record_refusal(&mut self, side: Side, now: TimestampMs) {
        if side == Side::Canary {
            self.split.offered_from = now;
        }
    }

    /// The number of workers of a side that have a stream.
    pub fn workers_of(&self, side: Side) -> usize {
        self.streams.values().filter(|stream| stream.options.side == side).count()
    }

    pub(super) fn lane(&self, side: Side) -> &Lane {
        &self.lanes[side as usize]
    }

    pub(super) fn side_of(&self, entry: &Entry) -> Side {
        let [no_stable, no_canary] = self.split.is_absent;
        let is_in_share = self.settings.canary.is_some_and(|share| share.includes(entry.fields.canary_hash));
        let is_canary = is_in_share && if entry.failures == 0 { !no_canary } else { no_stable };
        if is_canary { Side::Canary } else { Side::Stable }
    }

    /// The records of the other side that have waited long enough for this side to take them.
    pub(super) fn overdue_for(&self, side: Side, now: TimestampMs) -> impl Iterator<Item = Offset> {
        let limit = now.saturating_sub(self.policy.lease_ms as i64);
        let may_take = side == Side::Stable && self.split.offered_from <= limit;
        self.split
            .offered
            .iter()
            .take_while(move |(at, _)| may_take && *at <= limit)
            .map(|(_, offset)| *offset)
    }

    /// Whether a side that wants this many records should scan for more.
    pub(super) fn needs_records(&self, side: Side, wanted: usize) -> bool {
        let [stable_lead, canary_lead] =
            [STABLE_LEAD_MAX, CANARY_LEAD_MAX].map(|max| max * self.window / WINDOW);
        let may_lead = match side {
            Side::Stable => self.lane(Side::Canary).ready.len() < stable_lead,
            Side::Canary => {
                self.settings.canary.is_some_and(|share| share != Share::ZERO)
                    && self.lane(Side::Stable).ready.len() < canary_lead
            }
        };
        let lane = self.lane(side);
        // Records that wait for their tenant's limit would not make a longer search end.
        let has_enough = if self.is_ranked() {
            lane.ready.len() - lane.alone.len() >= wanted
        } else {
            self.has_ready_records(side, wanted)
        };
        // Isolated records do not count as enough.
        may_lead && !has_enough && lane.ready.len() < stable_lead
    }
}
