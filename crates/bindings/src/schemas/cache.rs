//! Keeps the results of lookups. Only the first caller of a key waits: an expired value is used while it is refreshed.

use crate::runtime::spawn;
use flotilla_types::{Clock, Monotonic};
use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use parking_lot::RwLock;
use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Returns a value and its lifetime, which is unlimited if it is `None`.
pub(super) type Lookup<V> = BoxFuture<'static, (V, Option<Duration>)>;

pub(super) struct Cache<K, V> {
    clock: Arc<dyn Clock>,
    entries: Arc<RwLock<BTreeMap<K, Entry<V>>>>,
}

struct Entry<V> {
    /// `None` until the first lookup has ended.
    value: Option<V>,
    expires: Option<Monotonic>,
    /// The lookup in progress. It is a task, so that callers with short timeouts still make progress.
    lookup: Option<Shared<BoxFuture<'static, ()>>>,
}

impl<K, V> Cache<K, V>
where
    K: Ord + Send + Sync + 'static,
    V: Clone + Send + Sync + 'static,
{
    pub(super) fn new(clock: &Arc<dyn Clock>) -> Self {
        Self { clock: Arc::clone(clock), entries: Arc::default() }
    }

    pub(super) fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        self.entries.read().get(key)?.value.clone()
    }

    /// Returns the known value, or else waits for one. `lookup` receives the value that it replaces. Returns `None` only
    /// if the client is disconnected.
    pub(super) async fn load<Q>(&self, key: &Q, lookup: impl FnOnce(Option<V>) -> Lookup<V>) -> Option<V>
    where
        K: Borrow<Q>,
        Q: Ord + ToOwned<Owned = K> + ?Sized,
    {
        let known =
            self.entries.read().get(key).and_then(|entry| Some((entry.value.clone()?, entry.expires)));
        let Some((value, expires)) = known else { return self.reload(key, lookup).await };
        if expires.is_some_and(|expires| expires <= self.clock.monotonic()) {
            drop(self.start(key, lookup));
        }
        Some(value)
    }

    /// Like [`Self::load`], but always waits for a lookup.
    pub(super) async fn reload<Q>(&self, key: &Q, lookup: impl FnOnce(Option<V>) -> Lookup<V>) -> Option<V>
    where
        K: Borrow<Q>,
        Q: Ord + ToOwned<Owned = K> + ?Sized,
    {
        self.start(key, lookup).await;
        self.get(key)
    }

    fn start<Q>(&self, key: &Q, lookup: impl FnOnce(Option<V>) -> Lookup<V>) -> Shared<BoxFuture<'static, ()>>
    where
        Q: ToOwned<Owned = K> + ?Sized,
    {
        let mut entries = self.entries.write();
        let entry =
            entries.entry(key.to_owned()).or_insert(Entry { value: None, expires: None, lookup: None });
        let previous = entry.value.clone();
        let start = || {
            let (lookup, key) = (lookup(previous), key.to_owned());
            let (clock, entries) = (Arc::clone(&self.clock), Arc::clone(&self.entries));
            let task = spawn(async move {
                let (value, lifetime) = lookup.await;
                let expires = lifetime.map(|lifetime| clock.monotonic().plus(lifetime));
                entries.write().insert(key, Entry { value: Some(value), expires, lookup: None });
            });
            task.map(drop).boxed().shared()
        };
        entry.lookup.get_or_insert_with(start).clone()
    }
}
