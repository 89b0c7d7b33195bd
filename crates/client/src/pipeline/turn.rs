//! A partition's turn to send a batch that is not full.
//!
//! A batch costs the nodes as much as dozens of records. With many partitions, small batches would queue at
//! the node, where they cannot grow. So they queue here, first come first served, and gather records meanwhile.

use flotilla_types::Monotonic;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{AcquireError, OwnedSemaphorePermit, Semaphore};

/// A turn passes on after this long without an answer, so that stuck partitions do not stop the others.
const TURN_MAX: Duration = Duration::from_millis(250);

type Place = Pin<Box<dyn Future<Output = Result<OwnedSemaphorePermit, AcquireError>> + Send + Sync>>;

#[derive(Default)]
pub(super) enum Turn {
    #[default]
    None,
    Queued(Place),
    Held {
        _permit: Option<OwnedSemaphorePermit>,
        until: Monotonic,
    },
}

impl std::fmt::Debug for Turn {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Turn").field("ends_at", &self.ends_at()).finish_non_exhaustive()
    }
}

impl Turn {
    fn held(permit: Option<OwnedSemaphorePermit>, now: Monotonic) -> Self {
        Self::Held { _permit: permit, until: now.plus(TURN_MAX) }
    }

    /// Whether it is the partition's turn. If not, the partition is queued for one of `turns`.
    pub fn ask(&mut self, turns: &Arc<Semaphore>, now: Monotonic) -> bool {
        if matches!(self, Self::None) {
            *self = match Arc::clone(turns).try_acquire_owned() {
                Ok(permit) => Self::held(Some(permit), now),
                Err(_) => Self::Queued(Box::pin(Arc::clone(turns).acquire_owned())),
            };
        }
        matches!(self, Self::Held { .. })
    }

    /// Returns when a queued partition gets its turn. The partition keeps its place if this is dropped.
    pub async fn granted(&mut self, now: impl FnOnce() -> Monotonic) {
        let Self::Queued(place) = self else { return std::future::pending().await };
        let permit = place.await.ok();
        *self = Self::held(permit, now());
    }

    /// When the turn passes on at the latest, if the partition has it.
    pub fn ends_at(&self) -> Option<Monotonic> {
        match self {
            Self::Held { until, .. } => Some(*until),
            Self::None | Self::Queued(_) => None,
        }
    }

    /// Gives up the turn, or the place in the queue.
    pub fn pass(&mut self) {
        *self = Self::None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;

    #[test]
    fn turns_come_in_the_order_they_were_asked_for() {
        let (turns, now) = (Arc::new(Semaphore::new(1)), Monotonic::default());
        let has = |turn: &mut Turn| turn.ask(&turns, now) || turn.granted(|| now).now_or_never().is_some();
        let mut partitions: [Turn; 3] = Default::default();
        assert_eq!(partitions.each_mut().map(has), [true, false, false]);
        partitions[0].pass();
        assert_eq!(partitions.each_mut().map(has), [false, true, false]);
        partitions[1].pass();
        assert_eq!(partitions.each_mut().map(has), [false, false, true]);
    }
}
