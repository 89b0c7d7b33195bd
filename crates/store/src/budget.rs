//! Limits the bytes that wait for the log writer to what the disk writes in a few commits.
//!
//! A shard with few waiting bytes is outside that limit, so it does not wait for the backlog of another shard.

use flotilla_types::ShardId;
use parking_lot::Mutex;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use tokio::sync::oneshot;

/// The limit in commits, while the disk's bandwidth limits their size. Two would keep the disk busy.
const COMMITS: usize = 4;
/// A shard may have this much outside the limit.
const SPARE_SHARD_BYTES: usize = 64 << 10;
/// All shards together may have the maximum divided by this outside the limit.
const SPARE_DIVISOR: usize = 8;

#[derive(Debug)]
pub(crate) struct Budget(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    max: usize,
    limit: usize,
    /// One write may exceed the limit.
    used: usize,
    spare_used: usize,
    /// The reserved bytes of each shard that has any.
    shards: BTreeMap<ShardId, usize>,
    /// Empty unless the limit is reached.
    waiters: VecDeque<(Share, oneshot::Sender<Permit>)>,
}

#[derive(Clone, Copy, Debug)]
struct Share {
    shard: ShardId,
    bytes: usize,
    is_spare: bool,
}

/// The right to queue some bytes, until it is dropped.
#[derive(Debug)]
pub struct Permit {
    budget: Arc<Budget>,
    share: Share,
}

impl Budget {
    pub fn new(max: usize) -> Arc<Self> {
        Arc::new(Self(Mutex::new(State { max, limit: max, ..State::default() })))
    }

    /// Waits in arrival order.
    pub async fn reserve(self: Arc<Self>, shard: ShardId, bytes: usize) -> Permit {
        let bytes = bytes.clamp(1, u32::MAX as usize);
        let granted = {
            let mut state = self.0.lock();
            let share = Share { shard, bytes, is_spare: state.has_spare(shard, bytes) };
            if share.is_spare || state.used < state.limit {
                state.take(share);
                return Permit { budget: Arc::clone(&self), share };
            }
            let (sender, granted) = oneshot::channel();
            state.waiters.push_back((share, sender));
            granted
        };
        granted.await.expect("the budget outlives its waiters")
    }

    /// `commit_bytes` is as in [`DiskLoad`](crate::DiskLoad).
    pub fn adapt(self: &Arc<Self>, commit_bytes: Option<usize>) {
        self.update(|state| {
            state.limit = commit_bytes.map_or(state.max, |bytes| state.max.min(COMMITS * bytes));
        });
    }

    fn update(self: &Arc<Self>, change: impl FnOnce(&mut State)) {
        let mut granted = Vec::new();
        let mut state = self.0.lock();
        change(&mut state);
        while state.used < state.limit
            && let Some((share, sender)) = state.waiters.pop_front()
        {
            if !sender.is_closed() {
                state.take(share);
                granted.push((sender, Permit { budget: Arc::clone(self), share }));
            }
        }
        // A permit whose waiter has just left is dropped, which takes the lock.
        drop(state);
        for (sender, permit) in granted {
            drop(sender.send(permit));
        }
    }
}

impl State {
    fn has_spare(&self, shard: ShardId, bytes: usize) -> bool {
        self.shards.get(&shard).copied().unwrap_or(0) + bytes <= SPARE_SHARD_BYTES
            && self.spare_used + bytes <= self.max / SPARE_DIVISOR
            // Behind a huge write, the queue could refuse further ones.
            && self.used < 2 * self.max
    }

    fn take(&mut self, share: Share) {
        *(if share.is_spare { &mut self.spare_used } else { &mut self.used }) += share.bytes;
        *self.shards.entry(share.shard).or_default() += share.bytes;
    }

    fn give_back(&mut self, share: Share) {
        *(if share.is_spare { &mut self.spare_used } else { &mut self.used }) -= share.bytes;
        match self.shards.get_mut(&share.shard) {
            Some(bytes) if *bytes > share.bytes => *bytes -= share.bytes,
            _ => _ = self.shards.remove(&share.shard),
        }
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.budget.update(|state| state.give_back(self.share));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::pin::{Pin, pin};
    use std::task::{Context, Poll, Waker};

    const MIB: usize = 1 << 20;

    fn poll(reservation: Pin<&mut impl Future<Output = Permit>>) -> Option<Permit> {
        match reservation.poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(permit) => Some(permit),
            Poll::Pending => None,
        }
    }

    #[test]
    fn the_limit_follows_the_disk_and_spares_shards_without_a_backlog() {
        for (commit_bytes, expected) in
            [(None, 64), (Some(MIB), 4), (Some(10 * MIB), 40), (Some(30 * MIB), 64)]
        {
            let budget = Budget::new(64 * MIB);
            budget.adapt(commit_bytes);
            let reserve = |shard, bytes| Arc::clone(&budget).reserve(ShardId(shard), bytes);
            let mut permits: Vec<_> = std::iter::from_fn(|| poll(pin!(reserve(1, MIB)))).collect();
            assert_eq!(permits.len(), expected, "{commit_bytes:?}");

            let mut waiting = Box::pin(reserve(1, 100));
            assert!(poll(waiting.as_mut()).is_none());
            let spare: Vec<_> = (2..1000).map_while(|shard| poll(pin!(reserve(shard, 64 << 10)))).collect();
            assert_eq!(spare.len(), 128);
            permits.pop();
            assert!(poll(waiting.as_mut()).is_some());

            drop((permits, spare));
            let state = budget.0.lock();
            assert_eq!((state.used, state.spare_used, state.shards.len(), state.waiters.len()), (0, 0, 0, 0));
        }
    }
}
