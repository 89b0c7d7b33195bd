//! The timed work of all shards on a node. It visits only those that are not [quiesced](crate::quiesce).

use crate::disk_lag::DiskWaits;
use crate::host::Host;
use crate::shard::Shard;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

/// A loop over shards lets other tasks run after this many.
pub(crate) const SHARDS_PER_YIELD: usize = 128;

impl Host {
    /// Starts the tasks. They continue while a stopping node hands over its leaders.
    pub(crate) fn start_ticker(self: &Arc<Self>) {
        let (host, peers_changed) = (Arc::downgrade(self), self.peers_changed.clone());
        let period = self.links.config.heartbeat();
        self.runtime.spawn(async move {
            // The notices of a visit then leave half an interval later, with the next liveness frames.
            tokio::time::sleep(period / 2).await;
            let mut interval = tokio::time::interval(period);
            interval.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Skip);
            loop {
                let is_tick = tokio::select! {
                    biased;
                    () = peers_changed.notified() => false,
                    _ = interval.tick() => true,
                };
                let Some(host) = running(&host) else { return };
                if is_tick {
                    for_each(host.links.active.list(), Shard::visit).await;
                } else {
                    for_each(host.shards(), Shard::review_followers).await;
                }
            }
        });
        let host = Arc::downgrade(self);
        self.runtime.spawn(async move {
            let mut waits = DiskWaits::new();
            loop {
                tokio::time::sleep(period).await;
                let Some(host) = running(&host) else { return };
                if host.is_working(host.links.node) {
                    host.hand_over_slowed_leaders(&mut waits).await;
                } else {
                    // The node's links work, so it remains a follower.
                    host.hand_over(&|node| host.links.detector.lock().is_better_off(node)).await;
                }
            }
        });
    }
}

fn running(host: &Weak<Host>) -> Option<Arc<Host>> {
    host.upgrade().filter(|host| !host.stopped.load(Ordering::Acquire))
}

async fn for_each(shards: Vec<Arc<Shard>>, visit: fn(&Shard)) {
    for (number, shard) in (1usize..).zip(shards) {
        if !shard.is_stopped() {
            visit(&shard);
        }
        if number.is_multiple_of(SHARDS_PER_YIELD) {
            tokio::task::yield_now().await;
        }
    }
}

impl Shard {
    fn visit(&self) {
        let leads = self.leads();
        self.check_commits(leads);
        // An isolated leader sends nothing. Followers that hear it but cannot respond would never elect another.
        let is_settled = !self.update_isolation(leads)
            && if leads { self.serve_followers() } else { self.trusted_leader().is_some() };
        if !leads && !is_settled {
            self.review_leader();
        }
        self.quiesce_if_idle(is_settled);
    }
}
