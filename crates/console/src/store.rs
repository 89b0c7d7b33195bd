//! A bounded map from random ids to values that expire, for sessions and notices. It needs no timer: an insertion removes
//! the expired entries.

use flotilla_types::{Monotonic, Principal};
use parking_lot::Mutex;
use std::cmp::Reverse;
use std::collections::HashMap;
use std::time::Duration;

pub(crate) struct Store<T> {
    entries: Mutex<HashMap<String, Entry<T>>>,
    capacity: usize,
    lifetime: Duration,
}

#[derive(Clone)]
pub(crate) struct Entry<T> {
    pub owner: Principal,
    pub value: T,
    expires_at: Monotonic,
}

impl<T> Store<T> {
    pub fn new(capacity: usize, lifetime: Duration) -> Self {
        Self { entries: Mutex::default(), capacity, lifetime }
    }

    /// Returns the id of the new entry.
    pub fn insert(&self, owner: Principal, value: T, now: Monotonic) -> String {
        let mut random = [0; 16];
        getrandom::fill(&mut random).expect("the system provides random bytes");
        let id = format!("{:032x}", u128::from_le_bytes(random));
        let mut entries = self.entries.lock();
        entries.retain(|_, entry| now < entry.expires_at);
        if entries.len() >= self.capacity
            && let Some(evicted) = select_evicted(&entries, &owner)
        {
            entries.remove(&evicted);
        }
        entries.insert(id.clone(), Entry { owner, value, expires_at: now.plus(self.lifetime) });
        id
    }

    pub fn get(&self, id: &str, now: Monotonic) -> Option<Entry<T>>
    where
        T: Clone,
    {
        self.entries.lock().get(id).filter(|entry| now < entry.expires_at).cloned()
    }

    pub fn remove(&self, id: &str, now: Monotonic) -> Option<Entry<T>> {
        self.entries.lock().remove(id).filter(|entry| now < entry.expires_at)
    }
}

/// The oldest entry of the principal with the most entries, so that one principal cannot displace the others.
fn select_evicted<T>(entries: &HashMap<String, Entry<T>>, inserting: &Principal) -> Option<String> {
    let mut counts = HashMap::from([(inserting, 1_usize)]);
    for entry in entries.values() {
        *counts.entry(&entry.owner).or_default() += 1;
    }
    let evicted = entries.iter().max_by_key(|(_, entry)| (counts[&entry.owner], Reverse(entry.expires_at)));
    evicted.map(|(id, _)| id.clone())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Monotonic {
        Monotonic::default().plus(Duration::from_secs(seconds))
    }

    #[test]
    fn use_does_not_extend_the_lifetime() {
        let store = Store::new(3, Duration::from_secs(60));
        let id = store.insert(Principal::Administrator, (), at(0));
        assert!(store.get(&id, at(59)).is_some());
        assert!(store.get(&id, at(60)).is_none());
        store.insert(Principal::Administrator, (), at(60));
        assert_eq!(store.entries.lock().len(), 1);
    }

    #[test]
    fn a_principal_that_fills_the_store_evicts_its_own_oldest_entries() {
        let store = Store::new(4, Duration::from_secs(60));
        let owners = ["a", "busy", "busy", "busy", "busy", "b", "busy"];
        let insert =
            |(owner, time): (&str, u64)| store.insert(Principal::Named(owner.into()), time, at(time));
        let ids: Vec<String> = owners.into_iter().zip(0..).map(insert).collect();
        let kept: Vec<u64> = ids.iter().filter_map(|id| Some(store.get(id, at(10))?.value)).collect();
        assert_eq!(kept, [0, 4, 5, 6]);
    }
}
