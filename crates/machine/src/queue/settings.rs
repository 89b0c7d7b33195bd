//! The optional settings of a queue group. A [`super::Policy`] is replaced as a whole, whereas each of these is changed
//! by itself, so a client that does not know a setting cannot clear it.
//!
//! They are stored as a list of tagged values, so a new setting changes no bytes until it is set.

use crate::encoding::{Bad, Field, Reader};
use flotilla_types::{FeatureLevel, Rate, Selector, Share, TimestampMs};
use xxhash_rust::xxh3::xxh3_64;

/// The settings of a group. Each partition has its own copy.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Settings {
    /// The canonical text of the filter. Only the leader parses it.
    pub filter: Option<String>,
    /// The limit on the deliveries of the whole group.
    pub max_rate: Option<Rate>,
    /// The share of the records that canary workers receive.
    pub canary: Option<Share>,
    /// The header that holds a record's priority.
    pub priority_by: Option<Selector>,
    /// The key or the header that identifies a record's tenant.
    pub fair_by: Option<Selector>,
    /// The limit on the leased records of one tenant in one partition.
    pub max_in_flight_per_tenant: Option<u32>,
    /// When the group is added to a partition, it skips the records that were appended until this time.
    pub start_after: Option<TimestampMs>,
}

/// The new value of one setting. `None` removes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Setting {
    /// See [`Settings::filter`].
    Filter(Option<String>),
    /// See [`Settings::max_rate`].
    MaxRate(Option<Rate>),
    /// See [`Settings::canary`].
    Canary(Option<Share>),
    /// See [`Settings::priority_by`].
    PriorityBy(Option<Selector>),
    /// See [`Settings::fair_by`].
    FairBy(Option<Selector>),
    /// See [`Settings::max_in_flight_per_tenant`].
    MaxInFlightPerTenant(Option<u32>),
    /// See [`Settings::start_after`].
    StartAfter(Option<TimestampMs>),
}

impl Setting {
    /// The feature level that the setting requires.
    pub const fn level(&self) -> FeatureLevel {
        match self {
            Self::Filter(_) => FeatureLevel::FILTERS,
            Self::MaxRate(_) | Self::Canary(_) => FeatureLevel::ROLLOUT,
            Self::PriorityBy(_) | Self::FairBy(_) | Self::MaxInFlightPerTenant(_) | Self::StartAfter(_) => {
                FeatureLevel::V0_2
            }
        }
    }
}

/// The level of the settings that follow a `T` in `fields`. Malformed fields have the lowest level; decoding rejects them.
pub(crate) fn settings_level_after<T: Field>(fields: &[u8]) -> FeatureLevel {
    let mut reader = Reader::new(fields);
    let settings: Vec<Setting> =
        T::take(&mut reader).and_then(|_| Field::take(&mut reader)).unwrap_or_default();
    settings.iter().map(Setting::level).max().unwrap_or(FeatureLevel::FILTERS)
}

impl Settings {
    /// Whether nothing is set.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Returns the settings with these changes applied.
    #[must_use]
    pub fn with(mut self, changes: &[Setting]) -> Self {
        for change in changes {
            match change {
                Setting::Filter(filter) => self.filter.clone_from(filter),
                Setting::MaxRate(rate) => self.max_rate = *rate,
                Setting::Canary(share) => self.canary = *share,
                Setting::PriorityBy(selector) => self.priority_by.clone_from(selector),
                Setting::FairBy(selector) => self.fair_by.clone_from(selector),
                Setting::MaxInFlightPerTenant(limit) => self.max_in_flight_per_tenant = *limit,
                Setting::StartAfter(time) => self.start_after = *time,
            }
        }
        self
    }

    /// The settings that are set, in the order of their tags.
    pub fn entries(&self) -> Vec<Setting> {
        let entries = [
            self.filter.clone().map(Some).map(Setting::Filter),
            self.max_rate.map(Some).map(Setting::MaxRate),
            self.canary.map(Some).map(Setting::Canary),
            self.priority_by.clone().map(Some).map(Setting::PriorityBy),
            self.fair_by.clone().map(Some).map(Setting::FairBy),
            self.max_in_flight_per_tenant.map(Some).map(Setting::MaxInFlightPerTenant),
            self.start_after.map(Some).map(Setting::StartAfter),
        ];
        entries.into_iter().flatten().collect()
    }

    /// Whether records are delivered by priority or by tenant instead of in log order.
    pub const fn has_classes(&self) -> bool {
        self.priority_by.is_some() || self.fair_by.is_some()
    }

    /// Identifies the filter in a [`super::Command::Skip`].
    pub fn filter_hash(&self) -> Option<u64> {
        self.filter.as_ref().map(|filter| xxh3_64(filter.as_bytes()))
    }

    /// A hash for comparing the copies of several partitions. `None` if nothing is set.
    pub fn digest(&self) -> Option<u64> {
        (!self.is_empty()).then(|| {
            let mut encoded = Vec::new();
            self.put(&mut encoded);
            xxh3_64(&encoded)
        })
    }
}

impl Field for Settings {
    fn put(&self, out: &mut Vec<u8>) {
        self.entries().put(out);
    }

    fn take(reader: &mut Reader<'_>) -> Result<Self, Bad> {
        let entries: Vec<Setting> = Field::take(reader)?;
        let settings = Self::default().with(&entries);
        // Settings have exactly one encoding.
        if settings.entries() == entries {
            Ok(settings)
        } else {
            Err(Bad("unordered or empty queue settings"))
        }
    }
}

impl Field for Setting {
    fn put(&self, out: &mut Vec<u8>) {
        match self {
            Self::Filter(filter) => {
                out.push(1);
                filter.put(out);
            }
            Self::MaxRate(rate) => {
                out.push(2);
                rate.put(out);
            }
            Self::Canary(share) => {
                out.push(3);
                share.put(out);
            }
            Self::PriorityBy(selector) => {
                out.push(4);
                selector.put(out);
            }
            Self::FairBy(selector) => {
                out.push(5);
                selector.put(out);
            }
            Self::MaxInFlightPerTenant(limit) => {
                out.push(6);
                limit.put(out);
            }
            Self::StartAfter(time) => {
                out.push(7);
                time.put(out);
            }
        }
    }

    fn take(reader: &mut Reader<'_>) -> Result<Self, Bad> {
        match u8::take(reader)? {
            1 => Field::take(reader).map(Self::Filter),
            2 => Field::take(reader).map(Self::MaxRate),
            3 => Field::take(reader).map(Self::Canary),
            4 => Field::take(reader).map(Self::PriorityBy),
            5 => Field::take(reader).map(Self::FairBy),
            6 => Field::take(reader).map(Self::MaxInFlightPerTenant),
            7 => Field::take(reader).map(Self::StartAfter),
            _ => Err(Bad("a queue setting unknown to this build")),
        }
    }
}

impl Field for Rate {
    fn put(&self, out: &mut Vec<u8>) {
        (self.records(), self.period()).put(out);
    }

    fn take(reader: &mut Reader<'_>) -> Result<Self, Bad> {
        Self::new(Field::take(reader)?, Field::take(reader)?).map_err(|_| Bad("an invalid rate"))
    }
}

impl Field for Share {
    fn put(&self, out: &mut Vec<u8>) {
        u32::from(*self).put(out);
    }

    fn take(reader: &mut Reader<'_>) -> Result<Self, Bad> {
        Self::try_from(u32::take(reader)?).map_err(|_| Bad("an invalid share"))
    }
}

impl Field for Selector {
    fn put(&self, out: &mut Vec<u8>) {
        self.to_string().put(out);
    }

    fn take(reader: &mut Reader<'_>) -> Result<Self, Bad> {
        String::take(reader)?.parse().map_err(|_| Bad("an invalid selector"))
    }
}
