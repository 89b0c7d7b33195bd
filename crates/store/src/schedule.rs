//! Chooses the writes of the next commit.
//!
//! Writes are taken in the order of their submission. If they do not fit into one commit, the shards with the fewest
//! waiting bytes go first, so that a vote does not wait for the backlog of another shard. These orders always hold:
//!
//! - The writes of one shard keep their order.
//! - No write precedes an earlier one of the controller, whose state explains which replicas the store has.
//! - No write precedes an earlier deferrable one, unless that waits behind other writes of its shard. A restore relies on this.

use crate::commit_size::Limit;
use crate::write::{Done, Write};
use flotilla_types::{Monotonic, ShardId};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The writes that go first may have the size of a commit divided by this.
const SMALL_DIVISOR: usize = 4;

pub(crate) struct Job {
    pub write: Write,
    pub done: Done,
    /// When it was submitted.
    pub queued: Monotonic,
}

pub(crate) struct Commit {
    pub jobs: Vec<Job>,
    /// It has only writes that went first. On a slow disk, every second commit may be such a one: there, its sync costs
    /// little compared with the time for which the backlog's bytes would delay it.
    pub is_express: bool,
}

#[derive(Default)]
pub(crate) struct Schedule {
    jobs: VecDeque<Job>,
    bytes: usize,
    /// Number of `jobs` that are not deferrable.
    urgent: usize,
    was_express: bool,
}

impl Schedule {
    pub fn jobs(&self) -> &VecDeque<Job> {
        &self.jobs
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn has_urgent(&self) -> bool {
        self.urgent > 0
    }

    pub fn push(&mut self, job: Job) {
        self.bytes += job.write.weight();
        self.urgent += usize::from(!job.write.is_deferrable());
        self.jobs.push_back(job);
    }

    pub fn take_all(&mut self) -> Vec<Job> {
        std::mem::take(self).jobs.into()
    }

    /// About `limit.bytes`, but at least one write if there is any.
    pub fn take(&mut self, limit: Limit) -> Commit {
        let small_bytes = limit.bytes / SMALL_DIVISOR;
        let has_backlog = self.bytes > if limit.is_slow { small_bytes } else { limit.bytes };
        let mut jobs = if has_backlog { self.take_small(small_bytes) } else { Vec::new() };
        let is_express = limit.is_slow && !self.was_express && !jobs.is_empty() && !self.jobs.is_empty();
        self.was_express = is_express;
        if !is_express {
            self.take_oldest(&mut jobs, limit);
        }
        for job in &jobs {
            self.bytes -= job.write.weight();
            self.urgent -= usize::from(!job.write.is_deferrable());
        }
        Commit { jobs, is_express }
    }

    /// All writes of the shards that have the fewest bytes. Writes that must not be overtaken count as none.
    fn take_small(&mut self, max_bytes: usize) -> Vec<Job> {
        let mut sizes: BTreeMap<ShardId, usize> = BTreeMap::new();
        for Job { write, .. } in &self.jobs {
            let is_free = write.shard() == ShardId::CONTROLLER || write.is_deferrable();
            *sizes.entry(write.shard()).or_default() += if is_free { 0 } else { write.weight() };
        }
        let mut ranked: Vec<(usize, ShardId)> =
            sizes.into_iter().map(|(shard, bytes)| (bytes, shard)).collect();
        ranked.sort_unstable();
        let (mut chosen, mut total) = (BTreeSet::new(), 0);
        for (bytes, shard) in ranked {
            total += bytes;
            if total > max_bytes {
                break;
            }
            chosen.insert(shard);
        }
        let (small, rest): (Vec<Job>, Vec<Job>) =
            self.jobs.drain(..).partition(|job| chosen.contains(&job.write.shard()));
        self.jobs = rest.into();
        small
    }

    /// Fills the commit. The oldest write always makes progress.
    fn take_oldest(&mut self, jobs: &mut Vec<Job>, limit: Limit) {
        let mut taken: usize = jobs.iter().map(|job| job.write.weight()).sum();
        if limit.is_slow
            && let Some(part) = self.split_oldest(limit.bytes.saturating_sub(taken))
        {
            jobs.push(part);
            return;
        }
        while let Some(job) = self.jobs.pop_front() {
            taken += job.write.weight();
            jobs.push(job);
            if taken + self.jobs.front().map_or(0, |job| job.write.weight()) > limit.bytes {
                break;
            }
        }
    }

    /// The first entries of the oldest write, if that is an append of more than `max_bytes`. The rest keeps its `done`.
    fn split_oldest(&mut self, max_bytes: usize) -> Option<Job> {
        let oldest = self.jobs.front_mut()?;
        let before = oldest.write.weight();
        let Write::Append { shard, rows, keep_cached } = &mut oldest.write else { return None };
        let mut total = 0;
        let fitting = rows.iter().take_while(|row| {
            total += row.weight();
            total <= max_bytes
        });
        let count = fitting.count().max(1);
        if count >= rows.len() {
            return None;
        }
        let write =
            Write::Append { shard: *shard, rows: rows.drain(..count).collect(), keep_cached: *keep_cached };
        self.bytes += write.weight() + oldest.write.weight() - before;
        self.urgent += 1;
        Some(Job { write, done: Box::new(drop), queued: oldest.queued })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::write::{EntryKind, LogRow};
    use bytes::Bytes;
    use flotilla_types::{LogId, WriteSet};

    /// `v7` is a vote of shard 7, `d7` a large deferrable write, and `7x3` an append of three entries of 300 KiB.
    fn parse(word: &str) -> Write {
        let (shard, large) = (|text: &str| ShardId(text.parse().unwrap()), Bytes::from(vec![0; 300 << 10]));
        if let Some(id) = word.strip_prefix('v') {
            return Write::Vote { shard: shard(id), vote: Bytes::new() };
        }
        if let Some(id) = word.strip_prefix('d') {
            let (changes, applied) = (WriteSet::default(), LogId::default());
            return Write::Apply { shard: shard(id), changes, applied, membership: large, checkpoint: None };
        }
        let (id, count) = word.split_once('x').unwrap();
        let row =
            LogRow { id: LogId::default(), kind: EntryKind::Command, header: Bytes::new(), payload: large };
        Write::Append { shard: shard(id), rows: vec![row; count.parse().unwrap()], keep_cached: false }
    }

    fn describe(job: &Job) -> String {
        match &job.write {
            Write::Append { shard, rows, .. } => format!("{}x{}", shard.get(), rows.len()),
            Write::Vote { shard, .. } => format!("v{}", shard.get()),
            write => format!("d{}", write.shard().get()),
        }
    }

    #[test]
    fn small_writes_overtake_only_the_backlogs_of_other_shards() {
        for (case, is_slow, writes, expected) in [
            ("no backlog", false, "1x1 2x1 v3", "1x1 2x1 v3"),
            ("a backlog", false, "1x3 2x3 v3", "v3 1x3 | 2x3"),
            ("the same shard", false, "1x3 1x3 v1", "1x3 | 1x3 v1"),
            ("the controller", false, "1x3 0x2 v3", "0x2 v3 1x3"),
            ("a deferrable write", false, "1x3 d2 v0", "d2 v0 1x3"),
            ("a large append", false, "1x7", "1x7"),
            ("a slow disk", true, "1x7 v1 v2 v3", "v2 v3 | 1x3 | 1x3 | 1x1 v1"),
        ] {
            let mut schedule = Schedule::default();
            for word in writes.split(' ') {
                schedule.push(Job { write: parse(word), done: Box::new(drop), queued: Monotonic::default() });
            }
            let mut commits = Vec::new();
            while !schedule.jobs().is_empty() {
                let commit = schedule.take(Limit { bytes: 1 << 20, is_slow });
                commits.push(commit.jobs.iter().map(describe).collect::<Vec<_>>().join(" "));
            }
            assert_eq!(commits.join(" | "), expected, "{case}");
            assert_eq!((schedule.bytes(), schedule.has_urgent()), (0, false), "{case}");
        }
    }

    #[test]
    fn small_writes_do_not_starve_a_backlog() {
        let mut schedule = Schedule::default();
        let job = |word| Job { write: parse(word), done: Box::new(drop), queued: Monotonic::default() };
        schedule.push(job("1x6"));
        for is_express in [true, false, true, false] {
            schedule.push(job("v2"));
            assert_eq!(schedule.take(Limit { bytes: 1 << 20, is_slow: true }).is_express, is_express);
        }
        assert!(schedule.jobs().is_empty());
    }
}
