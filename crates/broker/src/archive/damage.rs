//! The damage that checks have found in the archive, as the controller stores it.
//!
//! A lost pack restarts every chain that spans its point, which avoids a list of packs per shard. Points stay complete while
//! a chunk is permanently lost, because nothing would expire otherwise. The controller stores 40 findings each for packs and
//! chunks; after more, it reads all chunks once those are repaired.

use super::point::ShardBackup;
use super::{Error, PointSummary};
use flotilla_types::{ChunkId, Mutant, ShardId, planted};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The stored findings of each kind, and the length of their messages. Together they fit in a setting.
pub(super) const FINDINGS_MAX: usize = 40;
const MESSAGE_MAX_BYTES: usize = 600;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Damaged {
    /// The point with this number, or a pack that was written for it.
    Log(u64),
    Chunk(ShardId, ChunkId),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Finding {
    pub object: Damaged,
    pub why: String,
    /// The last point that may have been cut before the finding was stored.
    pub point: u64,
}

/// The results of all verifications.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Verification {
    pub findings: Vec<Finding>,
    /// Whether every chunk must be read after the repairs, because findings were dropped or a lost log has hidden chunks.
    pub is_incomplete: bool,
    /// The newest complete point in which no damage was found.
    pub last: Option<PointSummary>,
    /// Why the last regular verification did not finish.
    pub error: Option<String>,
    /// The number of the point at which the next one is due.
    pub due: u64,
}

impl Finding {
    pub fn new(object: Damaged, error: &Error) -> Self {
        Self { object, why: error.to_string(), point: 0 }
    }

    pub const fn is_log(&self) -> bool {
        matches!(self.object, Damaged::Log(_))
    }
}

impl Verification {
    /// Whether a chain may have a damaged piece.
    pub(super) fn affects(&self, backup: &ShardBackup) -> bool {
        self.findings.iter().any(|found| matches!(found.object, Damaged::Log(point) if backup.spans(point)))
    }

    pub(super) fn chunks(&self) -> BTreeSet<(ShardId, ChunkId)> {
        let chunk = |found: &Finding| match found.object {
            Damaged::Chunk(shard, id) => Some((shard, id)),
            Damaged::Log(_) => None,
        };
        self.findings.iter().filter_map(chunk).collect()
    }

    /// Nothing has been verified in a bucket that was just adopted.
    pub(super) fn restart(&mut self) {
        (self.last, self.due) = (None, 0);
    }

    /// Adds the result of a check, and returns the number of new findings.
    pub(super) fn add(
        &mut self,
        findings: Vec<Finding>,
        is_full: bool,
        verified: Option<PointSummary>,
        point: u64,
    ) -> usize {
        let before = self.findings.len();
        let is_intact = findings.is_empty() && before == 0 && !self.is_incomplete;
        for mut found in findings.into_iter().filter(|_| !planted(Mutant::FindingsIgnored)) {
            self.is_incomplete |= is_full && found.is_log();
            if self.findings.iter().any(|known| known.object == found.object) {
                continue;
            }
            if self.findings.iter().filter(|known| known.is_log() == found.is_log()).count() >= FINDINGS_MAX {
                self.is_incomplete = true;
                continue;
            }
            tracing::warn!(why = found.why, "the archive has a missing or corrupt object");
            found.why.truncate(found.why.floor_char_boundary(MESSAGE_MAX_BYTES));
            self.findings.push(Finding { point, ..found });
        }
        let number = |point: &Option<PointSummary>| point.as_ref().map(|point| point.number);
        if is_intact && number(&verified) > number(&self.last) {
            self.last = verified;
        }
        self.findings.len() - before
    }
}
