//! Families of gauges that are measured in rounds. Each round replaces the values of the previous one.

use parking_lot::Mutex;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::{Atomic, Gauge};
use std::collections::HashSet;
use std::hash::Hash;
use std::ops::Deref;

/// A family of gauges whose labels change between rounds. A scrape finds each label's value of the newest round or of
/// the previous one. A label that is in both is never missing.
#[derive(Debug)]
pub struct Newest<L, G> {
    family: Family<L, G>,
    /// Labels of the newest round.
    shown: Mutex<HashSet<L>>,
}

impl<L: Clone + Eq + Hash, G: Default> Default for Newest<L, G> {
    fn default() -> Self {
        Self { family: Family::default(), shown: Mutex::default() }
    }
}

impl<L, G> Deref for Newest<L, G> {
    type Target = Family<L, G>;

    fn deref(&self) -> &Family<L, G> {
        &self.family
    }
}

impl<L: Clone + Eq + Hash, N, A: Atomic<N> + Default> Newest<L, Gauge<N, A>> {
    /// Sets the values of a round, and removes all other labels.
    pub fn show(&self, values: impl IntoIterator<Item = (L, N)>) {
        let mut shown = self.shown.lock();
        let mut now = HashSet::new();
        for (label, value) in values {
            self.family.get_or_create(&label).set(value);
            shown.remove(&label);
            now.insert(label);
        }
        for label in shown.drain() {
            self.family.remove(&label);
        }
        *shown = now;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_round_replaces_the_one_before_it() {
        let newest: Newest<Vec<(String, String)>, Gauge> = Newest::default();
        let label = |name: &str| vec![("of".to_owned(), name.to_owned())];
        let value = |name| newest.get(&label(name)).map(|gauge| gauge.get());
        newest.show([(label("a"), 1), (label("b"), 2)]);
        newest.show([(label("b"), 3), (label("c"), 4)]);
        assert_eq!(["a", "b", "c"].map(value), [None, Some(3), Some(4)]);
        newest.show([]);
        assert_eq!(["a", "b", "c"].map(value), [None; 3]);
    }
}
