//! The host's maintenance task: sends liveness frames, publishes known leaders, quiesces and resumes shards.
//! Also the task that watches each shard.

use crate::host::Host;
use crate::metrics::CauseLabel;
use crate::shard::Shard;
use crate::status::Leadership;
use crate::transport::{Frame, PeerState};
use crate::types::Types;
use crate::wire::{self, Answer, LeaderClaim, QuiesceOffer};
use flotilla_machine::Command;
use flotilla_types::{NodeId, ShardId};
use openraft::alias::WatchReceiverOf;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::metrics::RaftServerMetrics;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// News about many shards at the same time are sent together.
const NEWS_PAUSE: Duration = Duration::from_millis(1);
/// Most shards that are asked to quiesce at a time.
const QUIESCE_MAX_SHARDS: usize = 4096;

impl Host {
    /// Starts the maintenance task.
    pub(crate) fn start_maintenance(self: &Arc<Self>) {
        let host = Arc::downgrade(self);
        let period = self.links.config.liveness();
        self.runtime.spawn(async move {
            let mut beat = tokio::time::interval(period);
            beat.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
            loop {
                let Some(this) = host.upgrade().filter(|host| !host.stopping.load(Ordering::Acquire)) else {
                    return;
                };
                tokio::select! {
                    _ = beat.tick() => this.maintain(),
                    () = this.news.notified() => {
                        tokio::time::sleep(NEWS_PAUSE).await;
                        this.send_liveness(true);
                    }
                }
                this.publish();
            }
        });
    }

    fn maintain(self: &Arc<Self>) {
        self.send_liveness(false);
        let now = self.clock.monotonic();
        let silent = self.links.table.lock().newly_silent(now, self.links.config.liveness_timeout());
        for (peer, silence) in silent {
            tracing::warn!(%peer, ?silence, "peer is not responding");
            self.resume_shards_with(peer, "peer is not responding");
            self.peer_silent(peer, silence);
        }
        let peers = self.links.transport.peers();
        self.links.table.lock().set_members(&peers);
        if let Some(idle) = self.links.config.quiesce_after() {
            self.offer_quiesce(idle);
        }
    }

    /// Sends a liveness frame to every peer, or with `news_only` to those that lack news.
    fn send_liveness(&self, news_only: bool) {
        for peer in self.links.transport.peers() {
            if peer == self.links.node || self.links.transport.state(peer) != PeerState::Up {
                continue;
            }
            let frame = self.links.table.lock().frame(peer, news_only);
            if let Some(frame) = frame {
                self.post(peer, wire::liveness(&frame));
            }
        }
    }

    fn publish(&self) {
        let known = self.links.table.lock().take_known();
        if let Some(known) = known {
            self.known.send_replace(Arc::new(known));
        }
    }

    /// Sends a frame from a task of its own.
    fn post(&self, peer: NodeId, frame: Frame) {
        let links = self.links.clone();
        self.runtime.spawn(async move {
            let _ = links.send(peer, frame).await;
        });
    }

    /// A liveness frame arrived.
    pub(crate) fn hear(self: &Arc<Self>, from: NodeId, frame: &Frame) {
        let Ok(frame) = wire::read_liveness(frame) else {
            self.links.metrics.frames_malformed.inc();
            return;
        };
        let news = self.links.table.lock().hear(from, frame, self.clock.monotonic());
        if news.restarted {
            self.resume_shards_with(from, "peer restarted");
        }
        if news.spoke_again {
            tracing::info!(peer = %from, "peer is responding again");
        }
        if news.returned {
            // The peer may have lost what it knew, and has to learn that this node hears it.
            self.news.notify_one();
            self.peer_returned(from);
        }
        for led in &news.led {
            self.follow_leader(from, *led);
        }
        if !news.led.is_empty() {
            self.publish();
        }
    }

    /// Quiesces or resumes this replica, as its leader reports of itself.
    fn follow_leader(&self, leader: NodeId, led: LeaderClaim) {
        let Some(shard) = self.shard(led.shard) else { return };
        if !shard.is_with(leader, led.term) {
            return;
        }
        let is_leader_quiesced = led.leads && led.quiesced;
        if shard.is_quiesced() && !is_leader_quiesced {
            shard.resume_as_follower("its leader has resumed", self.links.config.election_max());
        } else if is_leader_quiesced
            && !shard.is_quiesced()
            && let Some(last) = shard.last_if_applied()
        {
            shard.agree_to_quiesce(leader, &QuiesceOffer { shard: led.shard, last, term: led.term });
        }
    }

    pub(crate) fn peer_up(self: &Arc<Self>, peer: NodeId) {
        self.links.peer_connected();
        self.news.notify_one();
        self.peer_returned(peer);
    }

    /// Resumes the led shards with a replica on `peer`, which may have quiesced without it, and ends their backoff.
    fn peer_returned(&self, peer: NodeId) {
        let shards = self.shards();
        self.runtime.spawn(async move {
            for shard in shards.into_iter().filter(|shard| shard.leads()) {
                if let Some(replica) = shard.membership().on(peer) {
                    shard.resume("a peer has returned");
                    let _ = shard.raft.trigger().reset_backoff(Some(crate::types::raft_id(replica))).await;
                }
            }
        });
    }

    pub(crate) fn peer_down(self: &Arc<Self>, peer: NodeId) {
        self.links.disconnected(peer);
        for shard in self.shards() {
            shard.acknowledgements.forget(peer);
        }
        self.forget(|from, _| from == peer);
        if self.links.table.lock().lose(peer) {
            self.resume_shards_with(peer, "connection to a peer lost");
            self.peer_silent(peer, Duration::ZERO);
        }
    }

    /// Resumes quiesced shards with a replica on `peer`: the exchange with that node no longer replaces their
    /// heartbeats.
    fn resume_shards_with(self: &Arc<Self>, peer: NodeId, why: &'static str) {
        for shard in self.shards() {
            if !shard.is_quiesced() {
                continue;
            }
            let leadership = shard.leadership();
            if leadership.leader == Some(peer) {
                // A fast election replaces the leader, soon if its process is gone. The replica's own
                // election timer is the fallback.
                shard.resume_as_follower(why, 2 * self.links.config.election_max());
            } else if leadership.leader == Some(self.links.node)
                && (leadership.voters.contains(&peer) || leadership.learners.contains(&peer))
            {
                shard.resume(why);
            }
        }
    }

    /// Asks the replicas of idle shards that this node leads to quiesce.
    fn offer_quiesce(self: &Arc<Self>, idle: Duration) {
        let now = self.clock.monotonic();
        let offers: Vec<(QuiesceOffer, BTreeSet<NodeId>)> = self
            .shards()
            .into_iter()
            .filter_map(|shard| shard.quiesce_offer(now, idle))
            .take(QUIESCE_MAX_SHARDS)
            .collect();
        if offers.is_empty() {
            return;
        }
        let host = self.clone();
        self.runtime.spawn(async move { host.quiesce(offers, idle).await });
    }

    async fn quiesce(&self, offers: Vec<(QuiesceOffer, BTreeSet<NodeId>)>, idle: Duration) {
        let mut by_peer: BTreeMap<NodeId, Vec<QuiesceOffer>> = BTreeMap::new();
        for (offer, others) in &offers {
            for peer in others {
                by_peer.entry(*peer).or_default().push(*offer);
            }
        }
        let asked = by_peer.into_iter().map(async |(peer, offers)| {
            let answer = self.links.ask(peer, wire::quiesce(&offers), self.links.config.call_timeout()).await;
            let agreed = match answer {
                Ok(Answer::Quiesce(agreed)) => agreed.into_iter().collect::<BTreeSet<ShardId>>(),
                _ => BTreeSet::new(),
            };
            (peer, agreed)
        });
        let agreed: BTreeMap<NodeId, BTreeSet<ShardId>> =
            futures::future::join_all(asked).await.into_iter().collect();
        let now = self.clock.monotonic();
        let mut not_after_all: BTreeMap<NodeId, Vec<ShardId>> = BTreeMap::new();
        for (offer, others) in offers {
            let Some(shard) = self.shard(offer.shard) else { continue };
            let all = others
                .iter()
                .all(|peer| agreed.get(peer).is_some_and(|agreed| agreed.contains(&offer.shard)));
            if all && shard.quiesce_as_leader(&offer, &others, now, idle) {
                self.announce(&shard, &shard.leadership());
                continue;
            }
            for peer in others {
                if agreed.get(&peer).is_some_and(|agreed| agreed.contains(&offer.shard)) {
                    not_after_all.entry(peer).or_default().push(offer.shard);
                }
            }
        }
        for (peer, shards) in not_after_all {
            self.post(peer, wire::resume(&shards));
        }
    }

    /// A leader asks this node's replicas to quiesce.
    pub(crate) fn quiesce_asked(&self, from: NodeId, frame: &Frame) {
        let Ok(offers) = wire::read_quiesce(frame) else {
            self.links.metrics.frames_malformed.inc();
            return;
        };
        let agreed: Vec<ShardId> = offers
            .iter()
            .filter(|offer| self.shard(offer.shard).is_some_and(|shard| shard.agree_to_quiesce(from, offer)))
            .map(|offer| offer.shard)
            .collect();
        let answer = wire::answer(ShardId(0), frame.call, &Answer::Quiesce(agreed));
        self.post(from, answer);
    }

    /// A peer says that shards must not be quiesced: their leader, or a replica that received a vote request.
    pub(crate) fn resume_asked(&self, from: NodeId, frame: &Frame) {
        let Ok(resumed) = wire::read_resume(frame) else {
            self.links.metrics.frames_malformed.inc();
            return;
        };
        for shard in resumed.into_iter().filter_map(|shard| self.shard(shard)) {
            if shard.leads() {
                if shard.resume("a replica asks") {
                    shard.send_heartbeats();
                }
            } else if shard.leadership().leader == Some(from) {
                shard.resume_as_follower("its leader asks", self.links.config.election_max());
            }
        }
    }

    pub(crate) fn ask_to_resume(&self, leader: NodeId, shard: ShardId) {
        self.post(leader, wire::resume(&[shard]));
    }

    /// Updates the liveness table with the leadership that this node's replica sees.
    fn announce(&self, shard: &Shard, now: &Leadership) {
        let leads = now.leader == Some(self.links.node) && !now.is_isolated && !shard.is_stopped();
        let led = LeaderClaim { shard: shard.id(), term: now.term, leads, quiesced: shard.is_quiesced() };
        let mut table = self.links.table.lock();
        let is_news = table.lead(led);
        if let Some(leader) = now.leader {
            table.observe(led.shard, leader, now.term);
        }
        drop(table);
        if is_news {
            self.news.notify_one();
        }
    }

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
        self.announce(shard, &now);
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
        shard.leadership.send_replace(now.clone());
        self.announce(shard, &now);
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
