//! Heals a quarantined node: registers a new or returning store through a peer, saves the result, and requests a restart.
//!
//! No file of the old store changes before the controller has accepted the registration. The next start then replaces the
//! store ([`journal`]), and the broker rebuilds its replicas. A removed node joins again in the same way, once approved.

pub(super) mod cleanup;
pub(super) mod cooldown;
pub(super) mod journal;
pub(super) mod request;

use super::blocking::blocking;
use super::context::Context;
use super::join::request::{Joiner, Response as JoinResponse};
use super::quarantine::{Loss, Quarantine};
use super::startup::Startup;
use crate::identity::{Exclusion, files, registration};
use crate::metrics::Metrics;
use crate::peer::PeerTransport;
use crate::peer::callers::Callers;
use crate::peer::discovery::DiscoveryService;
use crate::shutdown::Phase;
use flotilla_broker::NodeSpec;
use flotilla_broker::store::aside::Replaceable;
use flotilla_broker::store::{Expected, OpenError};
use flotilla_raft::Transport as _;
use flotilla_types::{Clock, StoreId};
use journal::Journal;
use request::{BACKOFF_MAX, BACKOFF_MIN, Registered, Response};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;
use std::time::SystemTime;
use tokio::sync::Notify;
use tokio::task::JoinSet;

/// Starts to heal, if the node can. Notifies `restart` when the node must start again.
pub(super) fn start(
    context: &Context,
    quarantine: &Quarantine,
    own: &NodeSpec,
    transport: &Arc<PeerTransport>,
    discovery: &DiscoveryService,
    restart: &Arc<Notify>,
    tasks: &mut JoinSet<()>,
) {
    let has_peers = !transport.peers().is_empty() || !context.config.join.is_empty();
    let Some(loss) = quarantine.loss else { return };
    let expected = Startup::Existing.expected(&context.config);
    let healer = Healer {
        why: quarantine.why.clone(),
        fingerprint: fingerprint(&expected.path),
        expected,
        is_automatic: context.config.heal.automatic,
        new_store: registration::replacement_id(),
        transport: Arc::clone(transport),
        discovery: discovery.clone(),
        metrics: context.metrics.clone(),
        clock: Arc::clone(&context.clock),
    };
    let joiner = (loss == Loss::Removed).then(|| Joiner {
        config: context.config.clone(),
        tls: context.tls.clone(),
        own: own.clone(),
        store: healer.new_store,
        was_removed: true,
        members: Arc::clone(&context.members),
    });
    if joiner.is_none() && has_peers {
        transport.accept_heal_requests();
    }
    let (phases, restart, callers) = (context.phases.clone(), Arc::clone(restart), context.callers.clone());
    tasks.spawn(async move {
        let recover = async {
            match joiner {
                Some(joiner) => healer.rejoin(joiner).await,
                None if has_peers => healer.run(loss, false).await,
                None => healer.run_after_call(loss, &callers).await,
            }
        };
        tokio::select! {
            () = recover => restart.notify_one(),
            () = phases.reached(Phase::Draining) => {}
        }
    });
}

struct Healer {
    /// Why the node is quarantined.
    why: String,
    expected: Expected,
    /// Of the directory that was quarantined.
    fingerprint: Fingerprint,
    is_automatic: bool,
    /// Used for all attempts of this start, so that retries are idempotent. It is not saved before the registration: a
    /// copy of the directory could otherwise create a second empty store with the same id.
    new_store: StoreId,
    transport: Arc<PeerTransport>,
    discovery: DiscoveryService,
    metrics: Metrics,
    clock: Arc<dyn Clock>,
}

/// Why an attempt did not end with a saved registration.
enum Failure {
    /// The attempt is repeated.
    Blocked(String),
    /// The directory is no longer the one that was quarantined, or another process uses it.
    DirectoryChanged,
    /// The store cannot return.
    Outdated,
    /// The controller and a peer disagree about the store, for this reason. Replacing it requires approval.
    Disputed(String),
}

impl Healer {
    /// Returns when the node must restart.
    async fn run(&self, mut loss: Loss, mut is_approved: bool) {
        let (mut is_writable, mut dispute, mut backoff) = (false, None, BACKOFF_MIN);
        self.report("registering a store with the controller");
        loop {
            if !is_approved && let Some(why) = dispute.take().or_else(|| self.needs_approval(loss)) {
                self.wait_for_approval(&why).await;
                is_approved = true;
            }
            match self.attempt(loss, &mut is_writable).await {
                Ok(()) => {
                    self.metrics.heals.inc();
                    return;
                }
                Err(Failure::DirectoryChanged) => {
                    tracing::warn!(
                        "the data directory has changed or is locked; restarting to check it again"
                    );
                    return;
                }
                Err(Failure::Outdated) => {
                    tracing::warn!(
                        "the store cannot return: its replicas were rebuilt, or it is an old copy"
                    );
                    loss = Loss::Unusable;
                }
                Err(Failure::Disputed(why)) => {
                    (loss, dispute, is_approved) = (Loss::Unusable, Some(why), false);
                }
                Err(Failure::Blocked(why)) => {
                    self.report(&why);
                    tokio::time::sleep(backoff).await;
                    backoff = (backoff * 2).min(BACKOFF_MAX);
                }
            }
        }
    }

    /// Heals a node that knows no peer, once a member has connected. If it has a store, it has created a second cluster.
    async fn run_after_call(&self, loss: Loss, callers: &Callers) {
        while callers.members().is_empty() {
            tokio::time::sleep(BACKOFF_MIN).await;
        }
        self.transport.update_members(|members| members.merge(&callers.members()));
        if matches!(loss, Loss::Unregistered { .. }) {
            let why = "this node has created a second cluster while its own existed, and healing deletes the records that \
                       were written to it";
            self.wait_for_approval(why).await;
            return self.run(Loss::Unusable, true).await;
        }
        self.run(loss, false).await;
    }

    /// Requests to join until the removed node is approved. Returns when the node must restart.
    async fn rejoin(&self, mut joiner: Joiner) {
        let (node, mut is_writable, mut backoff) = (self.expected.node, false, BACKOFF_MIN);
        loop {
            let response = match self.check_directory(Loss::Removed, &mut is_writable).await {
                Ok(()) => joiner.attempt().await,
                Err(Failure::Blocked(why)) => JoinResponse::Blocked(why),
                Err(_) => return,
            };
            let is_own_address = joiner.members.read().address_of(node) == Some(joiner.own.peer.as_str());
            let why = match response {
                JoinResponse::Registered(_, registered) => {
                    let Err(Failure::Blocked(why)) =
                        self.save(Loss::Removed, self.new_store, registered).await
                    else {
                        return;
                    };
                    why
                }
                // An earlier process was approved and joined, but stopped before it saved the registration.
                JoinResponse::Member { .. } if is_own_address => {
                    self.transport.sync_links();
                    return self.run(Loss::Unusable, false).await;
                }
                JoinResponse::Member { .. } => {
                    format!("node {node} has joined again at another address: stop this node")
                }
                JoinResponse::Blocked(why) | JoinResponse::Invalid(why) => why,
            };
            if self.discovery.set_reason(&format!("{}; waiting to join again: {why}", self.why)) {
                tracing::warn!("waiting to join again: {why}");
            }
            tokio::time::sleep(backoff).await;
            backoff = (backoff * 2).min(BACKOFF_MAX);
        }
    }

    /// Why the node must wait for `flotilla node heal`.
    fn needs_approval(&self, loss: Loss) -> Option<String> {
        if !self.is_automatic {
            return Some("heal.automatic is false".to_owned());
        }
        (loss == Loss::Unusable && cooldown::is_active(&self.expected.path))
            .then(|| "this is the second quarantine within 24 hours, so the disk may be failing".to_owned())
    }

    async fn wait_for_approval(&self, why: &str) {
        self.metrics.heal_waiting.set(1);
        self.report(&format!("{why}: waiting for `flotilla node heal {}`", self.expected.node));
        self.transport.accept_heal_requests().notified().await;
        self.metrics.heal_waiting.set(0);
        self.report("registering a store with the controller");
    }

    /// A registration marks the node's replicas as lost, which is only useful if it can be saved.
    async fn check_directory(&self, loss: Loss, is_writable: &mut bool) -> Result<(), Failure> {
        self.check_unchanged(loss)?;
        if !*is_writable {
            self.while_locked(files::check_writable).await?;
            *is_writable = true;
        }
        Ok(())
    }

    async fn attempt(&self, loss: Loss, is_writable: &mut bool) -> Result<(), Failure> {
        self.check_directory(loss, is_writable).await?;
        let (store, last_batch) = match loss {
            Loss::Unregistered { store, last_batch } => (store, last_batch),
            Loss::Empty | Loss::Unusable | Loss::Removed | Loss::NotJoined => (self.new_store, 0),
        };
        let registered = match request::register(&self.transport, store, last_batch).await {
            Response::Registered(registered) => registered,
            Response::Outdated => return Err(Failure::Outdated),
            Response::Blocked(blocker) => {
                return Err(Failure::Blocked(blocker.describe()));
            }
        };
        if let Some(peer) = registered.disputed_by.filter(|_| last_batch > 0) {
            return Err(Failure::Disputed(format!(
                "the controller has registered this store, but node {peer} has not; check the file `peers` of node \
                 {peer}, or replace this store"
            )));
        }
        let epoch = registered.registration.epoch;
        self.save(loss, store, registered).await?;
        tracing::warn!(%store, %epoch, "the controller has registered the store; restarting to rebuild the replicas");
        Ok(())
    }

    async fn save(&self, loss: Loss, store: StoreId, registered: Registered) -> Result<(), Failure> {
        self.check_unchanged(loss)?;
        if matches!(loss, Loss::Unregistered { .. }) {
            let registration = registered.registration;
            let save = move |data_dir: &Path| {
                registration::save(data_dir, store, registration)?;
                Exclusion::clear(data_dir)
            };
            return self.while_locked(save).await;
        }
        let members = self.transport.registry().members().read().clone();
        let journal = Journal {
            had_store: loss != Loss::Empty,
            was_removed: loss == Loss::Removed,
            ..Journal::new(&self.expected, store, registered, members, self.clock.wall())
        };
        self.while_locked(move |data_dir| journal.save(data_dir)).await
    }

    /// An operator may mount or restore the original directory while the node waits.
    fn check_unchanged(&self, loss: Loss) -> Result<(), Failure> {
        let [identity, _] = &self.fingerprint;
        let was_filled = loss == Loss::Empty && identity.is_some();
        if was_filled || fingerprint(&self.expected.path) != self.fingerprint {
            return Err(Failure::DirectoryChanged);
        }
        Ok(())
    }

    async fn while_locked(
        &self,
        write: impl FnOnce(&Path) -> Result<(), String> + Send + 'static,
    ) -> Result<(), Failure> {
        let expected = self.expected.clone();
        let cannot_heal = |why: String| Failure::Blocked(format!("cannot heal: {why}"));
        blocking(move || match Replaceable::lock(&expected) {
            Ok(_locked) => write(&expected.path).map_err(cannot_heal),
            Err(OpenError::Locked(_)) => Err(Failure::DirectoryChanged),
            Err(error) => Err(cannot_heal(error.to_string())),
        })
        .await
    }

    /// Updates the reason that probes and `/readyz` return.
    fn report(&self, status: &str) {
        if self.discovery.set_reason(&format!("{}; {status}", self.why)) {
            tracing::warn!("healing: {status}");
        }
    }
}

/// The device, inode and modification time of the identity and the marker.
type Fingerprint = [Option<(u64, u64, Option<SystemTime>)>; 2];

fn fingerprint(data_dir: &Path) -> Fingerprint {
    ["identity", "marker"].map(|name| {
        let file = data_dir.join(name).metadata().ok()?;
        Some((file.dev(), file.ino(), file.modified().ok()))
    })
}
