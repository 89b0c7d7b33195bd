//! Requests that wait for the previous transaction of their id to end.
//!
//! When all markers of that transaction are written, its completion is offered to these requests. One log entry then
//! completes it and starts the next one, which saves a busy producer one round of consensus per transaction.

use flotilla_machine::transactions::{Command, Decision};
use flotilla_types::TransactionalId;
use futures::future::join_all;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use tokio::sync::oneshot;

#[derive(Debug, Default)]
pub(crate) struct Waiters(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// Dropping a sender wakes its request without an offer.
    waiting: BTreeMap<TransactionalId, Vec<oneshot::Sender<Offer>>>,
    /// The transactions whose completion is on offer.
    offered: BTreeMap<TransactionalId, Decision>,
}

/// While a request holds this, its command completes the previous transaction too.
#[derive(Debug)]
pub(super) struct Offer {
    _returned: oneshot::Sender<()>,
}

/// A registered request. Dropping it removes the registration.
pub(super) struct Waiter<'a> {
    waiters: &'a Waiters,
    id: &'a TransactionalId,
    woken: oneshot::Receiver<Offer>,
}

impl Waiters {
    pub(super) fn register<'a>(&'a self, id: &'a TransactionalId) -> Waiter<'a> {
        let (sender, woken) = oneshot::channel();
        self.0.lock().waiting.entry(id.clone()).or_default().push(sender);
        Waiter { waiters: self, id, woken }
    }

    pub(super) fn wake(&self, id: &TransactionalId) {
        self.0.lock().waiting.remove(id);
    }

    pub(super) fn wake_all(&self) {
        self.0.lock().waiting.clear();
    }

    /// Offers the completion of a transaction whose markers are all written. Returns when each waiting request has made
    /// its attempt, which may have failed.
    pub(super) async fn offer(&self, id: &TransactionalId, decision: Decision) {
        let Some(waiting) = self.0.lock().waiting.remove(id) else { return };
        self.0.lock().offered.insert(id.clone(), decision);
        let attempts = waiting.into_iter().map(|request| {
            let (returned, attempt) = oneshot::channel();
            request.send(Offer { _returned: returned }).ok();
            attempt
        });
        join_all(attempts).await;
        self.0.lock().offered.remove(id);
    }

    /// Adds the completion that is on offer for `id`, if there is one, to `command`.
    pub(super) fn with_completion(&self, id: &TransactionalId, command: Command) -> Command {
        match self.0.lock().offered.get(id) {
            Some(&Decision { producer, epoch, .. }) => {
                Command::CompleteAndApply { id: id.clone(), producer, epoch, next: Box::new(command) }
            }
            None => command,
        }
    }

    #[cfg(test)]
    pub(super) fn is_empty(&self) -> bool {
        let state = self.0.lock();
        state.waiting.is_empty() && state.offered.is_empty()
    }
}

impl Waiter<'_> {
    /// Waits for a change of the id's state, or for an offer.
    pub(super) async fn woken(&mut self) -> Option<Offer> {
        (&mut self.woken).await.ok()
    }
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        self.woken.close();
        let mut state = self.waiters.0.lock();
        let Some(senders) = state.waiting.get_mut(self.id) else { return };
        senders.retain(|sender| !sender.is_closed());
        if senders.is_empty() {
            state.waiting.remove(self.id);
        }
    }
}
