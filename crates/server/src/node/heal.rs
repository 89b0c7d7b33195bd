//! Heals a quarantined node: registers a new or returning store through a peer, saves the result, and requests a restart.
//!
//! No file of the old store changes before the controller has accepted the registration. The next start then replaces the
//! store ([`journal`]), and the broker rebuilds its replicas.

pub(super) mod cleanup;
pub(super) mod cooldown;
pub(super) mod journal;
mod request;

use super::blocking::blocking;
use super::context::Context;
use super::quarantine::{Loss, Quarantine};
use crate::identity::{Exclusion, files, registration};
use crate::metrics::Metrics;
use crate::peer::PeerTransport;
use crate::peer::discovery::DiscoveryService;
use crate::shutdown::Phase;
use flotilla_broker::store::aside::Replaceable;
use flotilla_broker::store::{Expected, OpenError};
use flotilla_raft::Transport as _;
use flotilla_types::{Clock, StoreId};
use journal::Journal;
use request::{Registered, Response};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use tokio::sync::Notify;
use tokio::task::JoinSet;

const BACKOFF_MIN: Duration = Duration::from_millis(100);
const BACKOFF_MAX: Duration = Duration::from_secs(2);

/// Starts to heal, if the node can. Notifies `restart` when the node must start again.
pub(super) fn start(
    context: &Context,
    quarantine: &Quarantine,
    expected: Expected,
    transport: &Arc<PeerTransport>,
    discovery: &DiscoveryService,
    restart: &Arc<Notify>,
    tasks: &mut JoinSet<()>,
) {
    let Some(loss) = quarantine.loss.filter(|_| !transport.peers().is_empty()) else { return };
    let healer = Healer {
        why: quarantine.why.clone(),
        fingerprint: fingerprint(&expected.path),
        expected,
        is_automatic: context.config.heal.automatic,
        new_store: registration::replacement_id(),
        requests: transport.accept_heal_requests(),
        transport: Arc::clone(transport),
        discovery: discovery.clone(),
        metrics: context.metrics.clone(),
        clock: Arc::clone(&context.clock),
    };
    let (phases, restart) = (context.phases.clone(), Arc::clone(restart));
    tasks.spawn(async move {
        tokio::select! {
            () = healer.run(loss) => restart.notify_one(),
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
    requests: Arc<Notify>,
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
    async fn run(&self, mut loss: Loss) {
        let (mut is_approved, mut is_writable, mut dispute, mut backoff) = (false, false, None, BACKOFF_MIN);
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
        self.requests.notified().await;
        self.metrics.heal_waiting.set(0);
        self.report("registering a store with the controller");
    }

    async fn attempt(&self, loss: Loss, is_writable: &mut bool) -> Result<(), Failure> {
        self.check_unchanged(loss)?;
        // A registration marks the node's replicas as lost, which is only useful if it can be saved.
        if !*is_writable {
            self.while_locked(|data_dir| {
                let test = data_dir.join("write-test.new");
                files::write(&test, "\n").and_then(|()| files::remove(&test))
            })
            .await?;
            *is_writable = true;
        }
        let (store, last_batch) = match loss {
            Loss::Unregistered { store, last_batch } => (store, last_batch),
            Loss::Empty | Loss::Unusable => (self.new_store, 0),
        };
        let registered = match request::register(&self.transport, store, last_batch).await {
            Response::Registered(registered) => registered,
            Response::Outdated => return Err(Failure::Outdated),
            Response::Blocked(obstacle) => {
                return Err(Failure::Blocked(obstacle.describe(self.expected.node)));
            }
        };
        if let Some(peer) = registered.disputed_by.filter(|_| last_batch > 0) {
            return Err(Failure::Disputed(format!(
                "the controller has registered this store, but node {peer} has not; check the file `peers` of node \
                 {peer}, or replace this store"
            )));
        }
        self.check_unchanged(loss)?;
        let epoch = registered.registration.epoch;
        self.save(loss, store, registered).await?;
        tracing::warn!(%store, %epoch, "the controller has registered the store; restarting to rebuild the replicas");
        Ok(())
    }

    async fn save(&self, loss: Loss, store: StoreId, registered: Registered) -> Result<(), Failure> {
        let Registered { registration, peers, .. } = registered;
        if matches!(loss, Loss::Unregistered { .. }) {
            let save = move |data_dir: &Path| {
                registration::save(data_dir, store, registration)?;
                Exclusion::clear(data_dir)
            };
            return self.while_locked(save).await;
        }
        let journal = Journal {
            cluster: self.expected.cluster,
            node: self.expected.node,
            store,
            registration,
            time: self.clock.wall(),
            had_store: loss == Loss::Unusable,
            peers,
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
