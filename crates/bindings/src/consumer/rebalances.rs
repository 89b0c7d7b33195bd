//! Passes rebalances to the application's polls, in which its callbacks run. The Rust client waits for them.

use crate::value::{Value, structure};
use flotilla_client::GroupHandle;
use flotilla_client::groups::{Listener, TopicPartition};
use futures::FutureExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use std::collections::{BTreeSet, VecDeque};
use tokio::sync::{Notify, oneshot};

/// The names of the callbacks.
pub(super) const ASSIGN: &str = "on_assign";
pub(super) const REVOKE: &str = "on_revoke";
pub(super) const LOST: &str = "on_lost";

pub(super) struct Rebalances {
    /// Those that the application has.
    callbacks: Vec<&'static str>,
    state: Mutex<State>,
    added: Notify,
}

#[derive(Default)]
struct State {
    /// Bounded, because a member leaves its group while the application does not poll.
    pending: VecDeque<Rebalance>,
    /// The partitions as of the application's last poll.
    assignment: BTreeSet<TopicPartition>,
    is_closed: bool,
}

struct Rebalance {
    callback: &'static str,
    partitions: Vec<TopicPartition>,
    is_invoked: bool,
    /// Dropping it lets the Rust client continue.
    _done: oneshot::Sender<()>,
}

pub(super) fn to_value(callback: &'static str, partitions: Vec<TopicPartition>) -> Value {
    structure!(Rebalance { callback: callback, partitions: Value::list(partitions) })
}

impl Rebalances {
    pub(super) fn new(callbacks: Vec<&'static str>) -> Self {
        Self { callbacks, state: Mutex::default(), added: Notify::new() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.state.lock().pending.is_empty()
    }

    /// Whether the application has yet to learn that it has lost a partition.
    pub(super) fn has_lost(&self) -> bool {
        let State { pending, assignment, .. } = &*self.state.lock();
        pending
            .iter()
            .any(|it| it.callback == LOST && it.partitions.iter().any(|lost| assignment.contains(lost)))
    }

    pub(super) fn contains(&self, partition: &TopicPartition) -> bool {
        self.state.lock().assignment.contains(partition)
    }

    pub(super) fn assignment(&self) -> Vec<TopicPartition> {
        self.state.lock().assignment.iter().cloned().collect()
    }

    /// The assigned partitions whose `on_revoke` has not started.
    pub(super) fn unrevoked(&self) -> Vec<TopicPartition> {
        let State { pending, assignment, .. } = &*self.state.lock();
        let revoking = pending.front().filter(|first| first.is_invoked && first.callback == REVOKE);
        assignment
            .iter()
            .filter(|it| revoking.is_none_or(|first| !first.partitions.contains(it)))
            .cloned()
            .collect()
    }

    /// Waits for a callback to invoke. The same one is returned until [`Self::complete`].
    pub(super) async fn next(&self) -> Value {
        loop {
            if let Some(rebalance) = self.first() {
                return rebalance;
            }
            self.added.notified().await;
        }
    }

    fn first(&self) -> Option<Value> {
        let State { pending, assignment, .. } = &mut *self.state.lock();
        loop {
            let Rebalance { callback, partitions, is_invoked, .. } = pending.front_mut()?;
            partitions.retain(|partition| assignment.contains(partition) != (*callback == ASSIGN));
            *is_invoked = !partitions.is_empty() && self.callbacks.contains(callback);
            match *callback {
                ASSIGN => assignment.extend(partitions.iter().cloned()),
                // The callback can still commit them.
                REVOKE if *is_invoked => {}
                _ => partitions.iter().for_each(|partition| _ = assignment.remove(partition)),
            }
            if *is_invoked {
                return Some(to_value(callback, partitions.clone()));
            }
            pending.pop_front();
        }
    }

    /// Ends the current callback. A failed `on_assign` is invoked again, because it may not have completed its seeks.
    /// `discard` receives the partitions of a failed `on_revoke`.
    pub(super) fn complete(&self, has_failed: bool, discard: impl FnOnce(&[TopicPartition])) {
        let State { pending, assignment, .. } = &mut *self.state.lock();
        let Some(Rebalance { callback, partitions, .. }) = pending.front() else { return };
        if has_failed || *callback == REVOKE {
            partitions.iter().for_each(|partition| _ = assignment.remove(partition));
        }
        match *callback {
            ASSIGN if has_failed => return,
            REVOKE if has_failed => discard(partitions),
            _ => {}
        }
        pending.pop_front();
    }

    /// The Rust client no longer waits for callbacks.
    pub(super) fn close(&self) {
        *self.state.lock() = State { is_closed: true, ..State::default() };
    }

    fn add(&self, callback: &'static str, partitions: &[TopicPartition]) -> BoxFuture<'static, ()> {
        let ((done, is_done), mut state) = (oneshot::channel(), self.state.lock());
        if !state.is_closed {
            state.pending.push_back(Rebalance {
                callback,
                partitions: partitions.to_vec(),
                is_invoked: false,
                _done: done,
            });
            self.added.notify_one();
        }
        if self.callbacks.contains(&callback) { is_done.map(drop).boxed() } else { async {}.boxed() }
    }
}

impl Listener for Rebalances {
    fn assigned<'a>(&'a self, partitions: &'a [TopicPartition], _: &'a GroupHandle) -> BoxFuture<'a, ()> {
        self.add(ASSIGN, partitions)
    }

    fn revoked<'a>(&'a self, partitions: &'a [TopicPartition], _: &'a GroupHandle) -> BoxFuture<'a, ()> {
        self.add(REVOKE, partitions)
    }

    fn lost<'a>(&'a self, partitions: &'a [TopicPartition], _: &'a GroupHandle) -> BoxFuture<'a, ()> {
        self.add(LOST, partitions)
    }
}
