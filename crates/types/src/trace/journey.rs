//! Timestamps of the stages of a command on a node. Each stage records its time, and the times are read when
//! the command completes.

use super::tracer::SpanIds;
use crate::time::Monotonic;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The stages of a command on a node, from its proposal to the response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[repr(usize)]
pub enum Stage {
    /// Proposed to Raft.
    Proposed = 0,
    /// Raft has appended it to the log; it waits for the log writer.
    Appended = 1,
    /// The log writer has taken it.
    Taken = 2,
    /// It is synced on this node.
    Synced = 3,
    /// It is committed: a majority has it.
    Quorum = 4,
    /// It is applied here, and its outcome goes to the caller.
    Applied = 5,
}

const STAGES: usize = 6;

/// The times at which one command passed its stages on this node, and its span if its trace is sampled. Each
/// stage keeps its first time.
#[derive(Debug)]
pub struct Journey {
    /// The parent of the spans that this node records for the command.
    place: Option<SpanIds>,
    /// Nanoseconds of the monotonic clock plus 1; 0 = not passed.
    passed: [AtomicU64; STAGES],
}

impl Journey {
    /// For a command without a sampled trace.
    pub fn unsampled() -> Self {
        Self { place: None, passed: Default::default() }
    }

    /// For a command of a sampled trace.
    pub fn sampled(place: SpanIds) -> Self {
        Self { place: Some(place), ..Self::unsampled() }
    }

    /// The command's span, if its trace is sampled.
    pub const fn place(&self) -> Option<SpanIds> {
        self.place
    }

    /// Records that the command has reached `stage`.
    pub fn pass(&self, stage: Stage, at: Monotonic) {
        let nanos = u64::try_from(at.0.as_nanos()).unwrap_or(u64::MAX - 1).saturating_add(1);
        let _ = self.passed[stage as usize].compare_exchange(0, nanos, Ordering::Relaxed, Ordering::Relaxed);
    }

    /// When the command passed `stage`.
    pub fn passed(&self, stage: Stage) -> Option<Monotonic> {
        let nanos = self.passed[stage as usize].load(Ordering::Relaxed);
        (nanos != 0).then(|| Monotonic(Duration::from_nanos(nanos - 1)))
    }
}
