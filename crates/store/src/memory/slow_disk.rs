//! A disk with a latency and a bandwidth for the store in memory, with the log writer's rules for its commits.

use super::MemoryStore;
use crate::commit_size::CommitSize;
use crate::config::Config;
use crate::interface::DiskLoad;
use crate::schedule::{Job, Schedule};
use crate::write::Written;
use flotilla_types::Monotonic;
use std::time::Duration;

impl MemoryStore {
    /// From now on, only this future writes. It never returns. The store must not crash, fail or be closed afterwards.
    pub async fn run_slow_disk(&self, sync_time: Duration, bytes_per_second: usize) {
        self.inner.lock().has_slow_disk = true;
        let mut size = CommitSize::new(Config::default().commit_max_bytes.get());
        size.record_sync(0, sync_time);
        let mut schedule = Schedule::default();
        for number in 0..u64::MAX {
            let commit_bytes = size.lowered_limit();
            self.budget.adapt(commit_bytes);
            self.inner.lock().load =
                DiskLoad { oldest_operation: None, base_latency: size.latency(), commit_bytes };
            if schedule.jobs().is_empty() {
                self.wait_for_writes().await;
            }
            let queue = std::mem::take(&mut self.inner.lock().queue);
            for (write, done) in queue {
                schedule.push(Job { write, done, queued: Monotonic::default() });
            }
            let jobs = schedule.take(size.limit()).jobs;
            let bytes: usize = jobs.iter().map(|job| job.write.weight()).sum();
            if jobs.iter().any(|job| job.write.needs_sync()) {
                let took = sync_time + Duration::from_secs_f64(bytes as f64 / bytes_per_second as f64);
                self.inner.lock().load.oldest_operation = Some(number);
                tokio::time::sleep(took).await;
                size.record_commit(bytes, took);
            }
            self.inner.lock().write(jobs.iter().map(|job| &job.write));
            jobs.into_iter().for_each(|job| (job.done)(Ok(Written::default())));
        }
    }
}
