//! Orders waiting records: by priority, then by the number of leases of their tenant, then in turns.

use flotilla_machine::queue::parked::Fields;
use flotilla_types::Offset;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Unbounded};

/// The records of a class are delivered in log order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::queue) struct Class {
    /// The hash of the tenant's name.
    pub tenant: u64,
    pub priority: u8,
}

impl Class {
    pub const fn of(fields: &Fields) -> Self {
        Self { tenant: fields.tenant, priority: fields.priority }
    }
}

/// The class with the lowest rank is served first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    priority: Reverse<u8>,
    leases: u32,
    turn: u64,
    tenant: u64,
}

#[derive(Debug, Default)]
pub(super) struct Ranking {
    records: BTreeSet<(Class, Offset)>,
    /// The rank and the number of records of each class that has any.
    classes: BTreeMap<Class, (Rank, usize)>,
    ranks: BTreeSet<Rank>,
    turns: u64,
    /// The number of classes of each priority.
    by_priority: BTreeMap<u8, usize>,
}

impl Ranking {
    /// `leases` is the current number of leases of the class's tenant.
    pub fn insert(&mut self, class: Class, offset: Offset, leases: u32) {
        if !self.records.insert((class, offset)) {
            return;
        }
        let (_, count) = self.classes.entry(class).or_insert_with(|| {
            self.turns += 1;
            let rank =
                Rank { priority: Reverse(class.priority), leases, turn: self.turns, tenant: class.tenant };
            self.ranks.insert(rank);
            *self.by_priority.entry(class.priority).or_default() += 1;
            (rank, 0)
        });
        *count += 1;
    }

    pub fn remove(&mut self, class: Class, offset: Offset) {
        if self.records.remove(&(class, offset))
            && let Some((rank, count)) = self.classes.get_mut(&class)
        {
            *count -= 1;
            if *count == 0 {
                self.ranks.remove(rank);
                self.classes.remove(&class);
                self.by_priority.entry(class.priority).and_modify(|classes| *classes -= 1);
            }
        }
    }

    /// Updates a tenant's number of leases. An increase ends its turn.
    pub fn set_leases(&mut self, tenant: u64, leases: u32) {
        let of_tenant = Class { tenant, priority: 0 }..=Class { tenant, priority: u8::MAX };
        for (_, (rank, _)) in self.classes.range_mut(of_tenant) {
            self.ranks.remove(rank);
            if std::mem::replace(&mut rank.leases, leases) < leases {
                self.turns += 1;
                rank.turn = self.turns;
            }
            self.ranks.insert(*rank);
        }
    }

    pub fn classes(&self) -> impl ExactSizeIterator<Item = Class> {
        self.classes.keys().copied()
    }

    pub fn classes_of(&self, priority: u8) -> usize {
        self.by_priority.get(&priority).copied().unwrap_or(0)
    }

    /// The leases of the tenant that is served next at a priority.
    pub fn fewest_leases(&self, priority: u8) -> Option<u32> {
        let first = Rank { priority: Reverse(priority), leases: 0, turn: 0, tenant: 0 };
        self.ranks
            .range(first..)
            .next()
            .filter(|rank| rank.priority == first.priority)
            .map(|rank| rank.leases)
    }

    pub fn count(&self, class: Class) -> usize {
        self.classes.get(&class).map_or(0, |(_, count)| *count)
    }

    /// The records of a class, in log order.
    pub fn records(&self, class: Class) -> impl DoubleEndedIterator<Item = Offset> {
        self.records.range((class, Offset(0))..=(class, Offset(u64::MAX))).map(|(_, offset)| *offset)
    }

    /// The records in the order in which they would be leased one by one. A class ends when its tenant has `limit` leases.
    /// The `paused` tenants are left out.
    pub fn walk(&self, limit: u32, paused: BTreeSet<u64>) -> impl Iterator<Item = (Class, Offset)> {
        let mut unvisited = self.ranks.first().copied();
        // The visited classes with the rank that they would have by now, and their next offset.
        let mut visited: BTreeMap<Rank, Offset> = BTreeMap::new();
        let mut turn = self.turns;
        std::iter::from_fn(move || {
            loop {
                let first = visited.first_key_value().map(|(rank, _)| *rank);
                let (rank, from) = match unvisited.filter(|rank| first.is_none_or(|first| *rank < first)) {
                    Some(rank) => {
                        // The remaining classes of this priority have at least as many leases.
                        let last = if rank.leases >= limit {
                            Rank { leases: u32::MAX, turn: u64::MAX, ..rank }
                        } else {
                            rank
                        };
                        unvisited = self.ranks.range((Excluded(last), Unbounded)).next().copied();
                        (rank, Offset(0))
                    }
                    None => visited.pop_first()?,
                };
                let class = Class { tenant: rank.tenant, priority: rank.priority.0 };
                if let Some(&(found, offset)) = self.records.range((class, from)..).next()
                    && found == class
                    && rank.leases < limit
                    && !paused.contains(&rank.tenant)
                {
                    turn += 1;
                    visited.insert(Rank { leases: rank.leases + 1, turn, ..rank }, offset.next());
                    return Some((class, offset));
                }
            }
        })
    }
}
