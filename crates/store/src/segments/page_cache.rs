//! Drops the payloads of followers from the page cache, because consumers read from leaders.
//!
//! The cache then has room for more of what consumers read, and the next writes reuse the pages. Otherwise each write
//! needs pages that the kernel must reclaim, or that a hypervisor must provide.

use std::collections::VecDeque;
use std::fs::File;
use std::sync::Arc;

/// The newest payloads stay: the applier may still read them, and so may consumers just after a failover.
const KEPT_BYTES: u64 = 32 << 20;

/// The newest writes to segments, the oldest first.
#[derive(Debug, Default)]
pub(super) struct Evictions {
    ranges: VecDeque<FileRange>,
    bytes: u64,
}

/// One write to a segment.
#[derive(Debug)]
pub(super) struct FileRange {
    pub file: Arc<File>,
    pub offset: u64,
    pub len: u64,
    pub keep_cached: bool,
}

impl Evictions {
    pub fn add(&mut self, range: FileRange) {
        self.bytes += range.len;
        self.ranges.push_back(range);
    }

    /// Evicts the ranges that are due.
    pub fn run(&mut self) {
        while let Some(due) = self.next_due() {
            due.evict();
        }
    }

    fn next_due(&mut self) -> Option<FileRange> {
        loop {
            let old = self.ranges.pop_front_if(|oldest| self.bytes - oldest.len >= KEPT_BYTES)?;
            self.bytes -= old.len;
            if !old.keep_cached {
                return Some(old);
            }
        }
    }
}

impl FileRange {
    /// This is only advice: the kernel keeps pages that are not on the disk yet.
    fn evict(&self) {
        #[cfg(target_os = "linux")]
        {
            use rustix::fs::{Advice, fadvise};
            let len = std::num::NonZeroU64::new(self.len);
            if let Err(error) = fadvise(&self.file, self.offset, len, Advice::DontNeed) {
                tracing::debug!(%error, "payloads stay in the page cache");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_of_followers_are_due_once_enough_newer_bytes_follow() {
        let file = Arc::new(tempfile::tempfile().unwrap());
        let mut evictions = Evictions::default();
        let mut due_after = |offset, len, keep_cached| {
            evictions.add(FileRange { file: Arc::clone(&file), offset, len, keep_cached });
            std::iter::from_fn(|| evictions.next_due()).map(|due| (due.offset, due.len)).collect::<Vec<_>>()
        };
        assert_eq!(due_after(0, 100, false), []);
        assert_eq!(due_after(100, 400, true), []);
        assert_eq!(due_after(500, 200, false), []);
        assert_eq!(due_after(700, KEPT_BYTES - 601, true), []);
        assert_eq!(due_after(KEPT_BYTES + 99, 1, true), [(0, 100)]);
        assert_eq!(due_after(KEPT_BYTES + 100, 600, true), [(500, 200)]);
    }
}
