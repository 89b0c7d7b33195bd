//! The recent latency of the log's syncs, for health checks.

use flotilla_types::{Clock, Monotonic};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;

/// The median of this many syncs ignores single slow ones.
const SAMPLES: usize = 7;
/// An idle store does not keep reporting an old latency.
const SAMPLE_TTL: Duration = Duration::from_secs(30);
/// A commit that is still running counts from this duration.
const RUNNING_MIN: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(crate) struct SyncLatency {
    clock: Arc<dyn Clock>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    running_since: Option<Monotonic>,
    /// The start and end of the last syncs, the newest first.
    samples: [Option<(Monotonic, Monotonic)>; SAMPLES],
}

impl SyncLatency {
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        Self { clock, state: Mutex::default() }
    }

    pub fn start(&self, now: Monotonic) {
        self.state.lock().running_since = Some(now);
    }

    pub fn finish(&self, now: Monotonic, has_synced: bool) {
        self.state.lock().finish(now, has_synced);
    }

    pub fn current(&self) -> Duration {
        self.state.lock().latency(self.clock.monotonic())
    }
}

impl State {
    fn finish(&mut self, now: Monotonic, has_synced: bool) {
        if let Some(start) = self.running_since.take().filter(|_| has_synced) {
            self.samples.rotate_right(1);
            self.samples[0] = Some((start, now));
        }
    }

    fn latency(&self, now: Monotonic) -> Duration {
        let mut latencies = self.samples.map(|sample| match sample {
            Some((start, end)) if now.since(end) < SAMPLE_TTL => end.since(start),
            _ => Duration::ZERO,
        });
        latencies.sort_unstable();
        let running = self.running_since.map(|start| now.since(start)).filter(|time| *time >= RUNNING_MIN);
        latencies[SAMPLES / 2].max(running.unwrap_or_default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_repeatedly_slow_or_hung_syncs_count() {
        let ms = Duration::from_millis;
        // The completed syncs, whether another one is running, the time since, and the latency.
        for (syncs, is_running, elapsed, expected) in [
            (vec![2, 2, 2, 2, 900, 900], false, 0, 2),
            (vec![2, 500, 500, 500, 500], false, 0, 500),
            (vec![500, 500, 500, 500, 2, 2, 2, 2], false, 0, 2),
            (vec![500; 7], false, 30_000, 0),
            (vec![2; 7], true, 1_000, 2),
            (vec![2; 7], true, 8_000, 8_000),
        ] {
            let (mut state, mut now) = (State::default(), Monotonic::default());
            for sync in &syncs {
                state.running_since = Some(now);
                now = now.plus(ms(*sync));
                state.finish(now, true);
            }
            state.running_since = is_running.then_some(now);
            assert_eq!(state.latency(now.plus(ms(elapsed))), ms(expected), "{syncs:?}");
        }
    }
}
