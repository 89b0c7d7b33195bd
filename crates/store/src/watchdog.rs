//! Detects a disk that hangs: it reports no error, and every shard of the node waits for it.
//!
//! Threads register their disk operations. One that is still running after [`Config::sync_timeout`](crate::Config) ends
//! all writing, like a commit that fails. What counts is how often it was seen running, not a clock: after a pause of the
//! process or the machine, the watchdog has checked only once.

use flotilla_types::duration;
use parking_lot::{Condvar, Mutex};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Checks per timeout.
const CHECKS: u32 = 8;

#[derive(Debug)]
pub(crate) struct Watchdog {
    timeout: Duration,
    /// One slot per concurrent operation; free slots are reused.
    operations: Mutex<Vec<Option<Operation>>>,
    started: AtomicU64,
    stopped: Mutex<bool>,
    changed: Condvar,
}

#[derive(Debug)]
struct Operation {
    name: &'static str,
    /// In the order of their starts.
    number: u64,
    /// Checks that found it running.
    checks: u32,
}

/// Runs a closure when dropped, also after a panic.
struct Defer<F: FnMut()>(F);

impl<F: FnMut()> Drop for Defer<F> {
    fn drop(&mut self) {
        (self.0)();
    }
}

impl Watchdog {
    pub fn new(timeout: Duration) -> Self {
        Self {
            timeout,
            operations: Mutex::default(),
            started: AtomicU64::new(0),
            stopped: Mutex::new(false),
            changed: Condvar::new(),
        }
    }

    /// Runs `body` with a watchdog of its own, for the time before the store's threads start.
    pub fn scoped<T>(
        timeout: Duration,
        on_hang: &(dyn Fn(&str) + Send + Sync),
        body: impl FnOnce(&Self) -> T,
    ) -> T {
        let watchdog = Self::new(timeout);
        std::thread::scope(|scope| {
            scope.spawn(|| watchdog.run().unwrap_or_else(|why| on_hang(&why)));
            let _stop = Defer(|| watchdog.stop());
            body(&watchdog)
        })
    }

    /// Runs a disk operation that must end in time.
    pub fn watch<T>(&self, name: &'static str, operation: impl FnOnce() -> T) -> T {
        self.watch_steps(name, |_| operation())
    }

    /// Runs an operation of any length, of which each step must end in time. It calls its argument between the steps.
    pub fn watch_steps<T>(&self, name: &'static str, operation: impl FnOnce(&dyn Fn()) -> T) -> T {
        let start =
            || Some(Operation { name, number: self.started.fetch_add(1, Ordering::Relaxed), checks: 0 });
        let mut operations = self.operations.lock();
        let slot = operations.iter().position(Option::is_none).unwrap_or_else(|| {
            operations.push(None);
            operations.len() - 1
        });
        operations[slot] = start();
        drop(operations);
        let _release = Defer(|| self.operations.lock()[slot] = None);
        operation(&|| self.operations.lock()[slot] = start())
    }

    /// The number of the operation that has been running for the longest time.
    pub fn oldest(&self) -> Option<u64> {
        self.operations.lock().iter().flatten().map(|operation| operation.number).min()
    }

    /// Ends the thread.
    pub fn stop(&self) {
        *self.stopped.lock() = true;
        self.changed.notify_all();
    }

    /// The thread's main loop. Returns when stopped, or with the error that ends all writing.
    pub fn run(&self) -> Result<(), String> {
        let mut stopped = self.stopped.lock();
        while !*stopped {
            if let Some(name) = self.find_hanging() {
                let timeout = duration::format(self.timeout);
                return Err(format!(
                    "the disk is unresponsive: {name} takes longer than store.sync_timeout, {timeout}"
                ));
            }
            self.changed.wait_while_for(&mut stopped, |stopped| !*stopped, self.timeout / CHECKS);
        }
        Ok(())
    }

    fn find_hanging(&self) -> Option<&'static str> {
        self.operations.lock().iter_mut().flatten().find_map(|operation| {
            operation.checks += 1;
            (operation.checks > CHECKS).then_some(operation.name)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_operation_that_does_not_end_counts_as_hanging() {
        let watchdog = Watchdog::new(Duration::from_secs(60));
        for _ in 0..100 {
            assert_eq!(watchdog.find_hanging(), None, "nothing is running");
            watchdog.watch("a sync", || assert_eq!(watchdog.find_hanging(), None, "each is another one"));
        }
        watchdog.watch("a read", || {
            for _ in 0..CHECKS {
                assert_eq!(watchdog.watch("a sync", || watchdog.find_hanging()), None);
            }
            assert_eq!(watchdog.find_hanging(), Some("a read"), "other operations do not hide it");
            assert_eq!(watchdog.watch("a sync", || watchdog.oldest()), Some(100));
        });
        assert_eq!(watchdog.find_hanging(), None, "it has ended after all");
        assert_eq!(watchdog.oldest(), None);
    }

    #[test]
    fn each_step_has_the_whole_timeout() {
        let watchdog = Watchdog::new(Duration::from_secs(60));
        watchdog.watch_steps("a scan", |next_step| {
            for _ in 0..3 {
                next_step();
                (0..CHECKS).for_each(|_| assert_eq!(watchdog.find_hanging(), None));
            }
            assert_eq!(watchdog.find_hanging(), Some("a scan"));
        });
    }
}
