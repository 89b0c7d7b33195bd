//! The partitions that a long poll waits for. A partition is read again only after it has changed.

use super::Reading;
use super::time_slice::TimeSlice;
use flotilla_types::Monotonic;
use futures::future::{BoxFuture, OptionFuture};
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use tokio::task::coop::unconstrained;

/// Each future returns the index of its partition when the progress or the leadership changes, or when a follower's
/// lease may have ended.
#[derive(Default)]
pub(super) struct Watches(FuturesUnordered<BoxFuture<'static, usize>>);

impl Watches {
    /// Returns when a partition has changed since it was last read.
    pub async fn wait(
        &mut self,
        readings: &mut [Option<Reading>],
        now: Monotonic,
        slice: &mut TimeSlice<'_>,
    ) {
        let mut has_changed = false;
        for index in 0..readings.len() {
            let Some(reading) = readings[index].as_mut().filter(|reading| !reading.is_watched) else {
                continue;
            };
            reading.is_watched = true;
            self.0.push(watch(index, reading, now));
            // The first poll registers the watch, which is most of the work.
            has_changed |= self.mark_changed(readings);
            slice.tick().await;
        }
        if !has_changed && let Some(index) = self.0.next().await {
            unwatch(readings, index);
        }
    }

    /// Clears [`Reading::is_watched`] of the partitions that have changed, and returns whether there are any.
    pub fn mark_changed(&mut self, readings: &mut [Option<Reading>]) -> bool {
        let watched = self.0.len();
        while let Some(Some(index)) = unconstrained(self.0.next()).now_or_never() {
            unwatch(readings, index);
        }
        self.0.len() < watched
    }
}

fn watch(index: usize, reading: &Reading, now: Monotonic) -> BoxFuture<'static, usize> {
    let (mut progress, mut leadership) = (reading.progress.clone(), reading.leadership.clone());
    let lease = reading.lease.clone().map(|mut lease| {
        let left = lease.borrow().expires.since(now);
        Box::pin(async move { tokio::time::timeout(left, lease.changed()).await })
    });
    Box::pin(async move {
        tokio::select! {
            biased;
            _ = progress.changed() => index,
            _ = leadership.changed() => index,
            Some(_) = OptionFuture::from(lease) => index,
        }
    })
}

fn unwatch(readings: &mut [Option<Reading>], index: usize) {
    if let Some(reading) = &mut readings[index] {
        reading.is_watched = false;
    }
}
