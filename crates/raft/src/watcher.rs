//! The task that watches each shard, and publishes its leadership.

use crate::host::Host;
use crate::metrics::CauseLabel;
use crate::shard::Shard;
use crate::types::Types;
use crate::wire::liveness::LeaderClaim;
use flotilla_machine::Command;
use openraft::alias::WatchReceiverOf;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::metrics::RaftServerMetrics;
use std::sync::Arc;
use std::sync::atomic::Ordering;

impl Shard {
    /// Updates this node's claim and the known leader.
    pub(crate) fn announce(&self) {
        let (links, shard) = (&self.links, self.id());
        // Locked first, so that the latest state is stored last.
        let mut claims = links.claims.lock();
        let now = self.leadership();
        let leads = now.leader == Some(links.node) && !now.is_isolated && !self.is_stopped();
        if claims.lead(LeaderClaim { shard, term: now.term, leads }) {
            links.support.news.notify_one();
        }
        if let Some(leader) = now.leader {
            claims.observe(shard, leader, now.term);
        }
    }
}

impl Host {
    /// Watches one shard: publishes its leadership, purges its log, handles its end.
    pub(crate) fn watch(self: &Arc<Self>, shard: Arc<Shard>) {
        let host = Arc::downgrade(self);
        let mut server = shard.raft.server_metrics();
        self.runtime.spawn(async move {
            loop {
                let Some(this) = host.upgrade() else { return };
                let seen = server.borrow_watched().clone();
                this.refresh(&shard).await;
                drop(this);
                let is_over = tokio::select! {
                    is_open = role_changed(&mut server, &seen) => !is_open,
                    () = shard.replica.changed.notified() => shard.is_stopped(),
                };
                if is_over {
                    break;
                }
            }
            if let Some(this) = host.upgrade() {
                this.ended(&shard).await;
            }
        });
    }

    async fn refresh(&self, shard: &Arc<Shard>) {
        let (before, now) = (shard.leadership(), shard.observe());
        if before != now {
            if (before.leader, before.term) != (now.leader, now.term) {
                self.links.metrics.leader_changes.inc();
                if let Some(leader) = now.leader {
                    let cause = shard.take_cause();
                    shard.campaign.ends(&self.links.spans, shard.id(), now.term, leader, cause);
                    if now.leader == Some(self.links.node) {
                        self.links.metrics.elections.get_or_create(&CauseLabel { cause }).inc();
                    }
                }
                shard.resume("another leader");
            }
            if before.is_leader != now.is_leader {
                self.links.metrics.shards_led.inc_by(i64::from(now.is_leader) - i64::from(before.is_leader));
            }
            shard.leadership.send_replace(now.clone());
            self.observer().leadership(shard.id(), &now);
        }
        shard.announce();
        shard.update_own_timer();
        shard.review_leader();
        if now.is_leader
            && let Some(audit) = shard.replica.take_audit_due()
        {
            // No caller needs the outcome: a replica whose chain differs stops its shard.
            drop(shard.propose(audit, bytes::Bytes::new()));
        }
        if now.is_leader {
            self.checkpoint_if_due(shard);
        }
        if shard.replica.take_purge_wanted().is_some() {
            let _ = shard.raft.trigger().snapshot().await;
        }
    }

    fn checkpoint_if_due(&self, shard: &Shard) {
        let replica = shard.replica.clone();
        if !shard.read(|machine| replica.is_checkpoint_due(machine)) {
            return;
        }
        replica.is_checkpointing.store(true, Ordering::Release);
        // A time of 0 leaves the log time unchanged.
        let proposal = shard.propose(Command::Checkpoint { now: 0 }, bytes::Bytes::new());
        self.runtime.spawn(async move {
            let is_applied = proposal.await.is_ok();
            replica.is_checkpointing.store(false, Ordering::Release);
            // A trim may have followed it. After a failure, the next entry causes another attempt.
            if is_applied {
                replica.changed.notify_one();
            }
        });
    }

    /// Consensus of this shard has ended: the shard was stopped, is broken, or cannot go on.
    async fn ended(&self, shard: &Arc<Shard>) {
        self.links.metrics.shards_led.dec_by(i64::from(shard.leadership().is_leader));
        let mut now = shard.observe();
        (now.leader, now.is_leader) = (now.leader.filter(|leader| *leader != self.links.node), false);
        shard.leadership.send_replace(now);
        self.observer().known_leader_changed(shard.id());
        shard.announce();
        if !self.stopping.load(Ordering::Acquire) {
            self.request_heartbeat(shard.id());
        }
        if let Some(why) = shard.broken() {
            self.links.metrics.shards_broken.inc();
            tracing::error!(shard = %shard.id(), why, "the shard is broken on this node");
            self.observer().broken(shard.id(), shard.replica.health.cause(), &why);
            shard.stop().await;
        } else if !shard.is_stopped() {
            let running = shard.raft.metrics().borrow_watched().running_state.clone();
            let why = running.err().map_or_else(|| "Raft stopped".to_owned(), |fatal| fatal.to_string());
            tracing::error!(shard = %shard.id(), why, "Raft cannot continue");
            self.observer().fatal(shard.id(), &why);
        }
    }
}

/// Waits until the metrics differ from `seen` in more than the time of the last contact with the leader, which changes with
/// every append. Returns false once openraft has stopped.
async fn role_changed(
    metrics: &mut WatchReceiverOf<Types, RaftServerMetrics<Types>>,
    seen: &RaftServerMetrics<Types>,
) -> bool {
    while metrics.changed().await.is_ok() {
        let now = metrics.borrow_watched();
        if (now.vote, now.state, now.current_leader) != (seen.vote, seen.state, seen.current_leader)
            || now.membership_config.log_id() != seen.membership_config.log_id()
            || now.committed_membership_config.log_id() != seen.committed_membership_config.log_id()
        {
            return true;
        }
    }
    false
}
