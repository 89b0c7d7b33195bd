//! Caches the high watermarks that leaders have reported. An offset below a cached watermark needs no request.

use flotilla_types::ShardId;
use parking_lot::Mutex;
use std::collections::BTreeMap;

/// The highest watermark heard of each partition.
#[derive(Debug, Default)]
pub(crate) struct Watermarks(Mutex<BTreeMap<ShardId, u64>>);

impl Watermarks {
    pub fn heard(&self, shard: ShardId, high_watermark: u64) {
        let mut known = self.0.lock();
        let known = known.entry(shard).or_default();
        *known = high_watermark.max(*known);
    }

    pub fn known(&self, shard: ShardId) -> u64 {
        self.0.lock().get(&shard).copied().unwrap_or(0)
    }

    pub fn forget(&self, shard: ShardId) {
        self.0.lock().remove(&shard);
    }

    /// A forced recovery moves watermarks back.
    pub fn clear(&self) {
        self.0.lock().clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_watermark_never_goes_back() {
        let known = Watermarks::default();
        known.heard(ShardId(1024), 7);
        known.heard(ShardId(1024), 5);
        assert_eq!((known.known(ShardId(1024)), known.known(ShardId(1025))), (7, 0));
        known.forget(ShardId(1024));
        assert_eq!(known.known(ShardId(1024)), 0);
    }
}
