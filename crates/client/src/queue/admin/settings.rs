//! The optional settings of a queue group, which a policy update does not replace.

use flotilla_filter::Filter;
use flotilla_proto::convert::queue::rate_from_wire;
use flotilla_proto::v1;
use flotilla_types::queue_settings::{InvalidSetting, Setting};
use flotilla_types::{Rate, Selector, Share};
use std::collections::{BTreeMap, HashMap};
use std::num::NonZeroU32;

/// The optional settings of a queue group. [`get`](Self::get) also returns those that have no field.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueueSettings {
    /// The canonical text of the group's filter.
    pub filter: Option<String>,
    /// The limit on deliveries, across all workers and partitions.
    pub max_rate: Option<Rate>,
    /// The share of the records that canary workers receive.
    pub canary: Option<Share>,
    /// The header that holds a record's priority.
    pub priority_by: Option<Selector>,
    /// The key or the header that identifies a record's tenant.
    pub fair_by: Option<Selector>,
    /// The limit on one tenant's leased records per partition.
    pub max_in_flight_per_tenant: Option<NonZeroU32>,
    /// The settings without a field, including those that are newer than this library.
    others: BTreeMap<String, String>,
}

/// Both messages have the same fields for the settings.
macro_rules! from_wire {
    ($wire:expr) => {
        Self {
            filter: $wire.filter.as_ref().map(|filter| filter.expression.clone()),
            max_rate: $wire.max_rate.and_then(|rate| rate_from_wire(rate).ok()),
            canary: $wire.canary_percent.and_then(|percent| Share::from_percent(percent).ok()),
            priority_by: $wire.priority_by.parse().ok(),
            fair_by: $wire.fair_by.parse().ok(),
            max_in_flight_per_tenant: u32::try_from($wire.max_in_flight_per_tenant)
                .ok()
                .and_then(NonZeroU32::new),
            others: BTreeMap::new(),
        }
        .with_others(&$wire.queue_settings)
    };
}

impl QueueSettings {
    /// Returns any setting as text, such as `hold_retention`, or `None` if it is unset.
    pub fn get(&self, name: &str) -> Option<String> {
        let field = self.fields().into_iter().find(|field| field.name() == name);
        field.map_or_else(|| self.others.get(name).cloned(), |field| field.text())
    }

    /// Returns the name and the text of every setting that is set.
    pub fn texts(&self) -> BTreeMap<String, String> {
        let fields = self.fields().into_iter();
        let fields = fields.filter_map(|field| Some((field.name().to_owned(), field.text()?)));
        fields.chain(self.others.clone()).collect()
    }

    fn fields(&self) -> [Setting; 6] {
        [
            Setting::Filter(self.filter.clone()),
            Setting::MaxRate(self.max_rate),
            Setting::Canary(self.canary),
            Setting::PriorityBy(self.priority_by.clone()),
            Setting::FairBy(self.fair_by.clone()),
            Setting::MaxInFlightPerTenant(self.max_in_flight_per_tenant.map(NonZeroU32::get)),
        ]
    }

    fn with_others(mut self, all: &HashMap<String, String>) -> Self {
        self.others.extend(all.clone());
        for field in self.fields() {
            self.others.remove(field.name());
        }
        self
    }

    pub(crate) fn of_group(wire: &v1::Group) -> Self {
        from_wire!(wire)
    }

    pub(crate) fn of_state(wire: &v1::receive_response::GroupState) -> Self {
        from_wire!(wire)
    }
}

/// Changes to a group's [`QueueSettings`]. The default changes nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QueueChanges {
    changes: BTreeMap<&'static str, Setting>,
}

impl QueueChanges {
    /// Sets or removes any setting by its name. [`Setting::all`] describes the settings.
    ///
    /// ```
    /// # use flotilla_client::queue::admin::{InvalidSetting, QueueChanges};
    /// let changes = QueueChanges::default().set("hold_retention", Some("false"))?.set("max_rate", None)?;
    /// # Ok::<(), InvalidSetting>(())
    /// ```
    pub fn set(self, name: &str, value: Option<&str>) -> Result<Self, InvalidSetting> {
        Ok(self.with(Setting::parse(name, value)?))
    }

    /// Sets or removes the filter. Records that the previous filter has skipped remain settled.
    #[must_use]
    pub fn filter(self, filter: Option<&Filter>) -> Self {
        self.with(Setting::Filter(filter.map(|filter| filter.as_str().to_owned())))
    }

    /// Sets or removes the rate limit.
    #[must_use]
    pub fn max_rate(self, rate: Option<Rate>) -> Self {
        self.with(Setting::MaxRate(rate))
    }

    /// Sets or removes the share of the [canary workers](crate::queue::QueueBuilder::canary).
    #[must_use]
    pub fn canary(self, share: Option<Share>) -> Self {
        self.with(Setting::Canary(share))
    }

    /// Sets or removes the header that holds a record's priority, an integer that is clamped to 0 to 9. Higher
    /// priorities are delivered first. A record without a valid priority has 4.
    #[must_use]
    pub fn priority_by(self, header: Option<Selector>) -> Self {
        self.with(Setting::PriorityBy(header))
    }

    /// Sets or removes what identifies a record's tenant. Within a priority, the tenant with the fewest leased records
    /// is served first.
    #[must_use]
    pub fn fair_by(self, tenant: Option<Selector>) -> Self {
        self.with(Setting::FairBy(tenant))
    }

    /// Sets or removes the limit on one tenant's leased records per partition. It requires [`fair_by`](Self::fair_by).
    #[must_use]
    pub fn max_in_flight_per_tenant(self, limit: Option<NonZeroU32>) -> Self {
        self.with(Setting::MaxInFlightPerTenant(limit.map(NonZeroU32::get)))
    }

    /// Whether nothing is changed.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    fn with(mut self, change: Setting) -> Self {
        self.changes.insert(change.name(), change);
        self
    }

    /// An empty text removes a setting.
    pub(crate) fn to_wire(&self) -> HashMap<String, String> {
        let changes = self.changes.iter();
        changes.map(|(name, change)| ((*name).to_owned(), change.text().unwrap_or_default())).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use flotilla_proto::convert::log::filter_to_wire;

    #[test]
    fn settings_are_sent_and_reported_as_text() {
        let group = v1::Group::default;
        let rate = flotilla_proto::convert::queue::rate_to_wire("50/s".parse().unwrap());
        for (name, text, mut reported) in [
            ("filter", "key == \"a\"", v1::Group { filter: Some(filter_to_wire("key == \"a\"")), ..group() }),
            ("max_rate", "50/s", v1::Group { max_rate: Some(rate), ..group() }),
            ("canary", "5%", v1::Group { canary_percent: Some(5.0), ..group() }),
            ("priority_by", "header:p", v1::Group { priority_by: "header:p".to_owned(), ..group() }),
            ("fair_by", "key", v1::Group { fair_by: "key".to_owned(), ..group() }),
            ("max_in_flight_per_tenant", "3", v1::Group { max_in_flight_per_tenant: 3, ..group() }),
            ("hold_retention", "false", group()),
        ] {
            let sent = |value| QueueChanges::default().set(name, value).unwrap().to_wire();
            let entry = |text: &str| HashMap::from([(name.to_owned(), text.to_owned())]);
            assert_eq!((sent(None), sent(Some(text))), (entry(""), entry(text)));

            reported.queue_settings = entry(text);
            let reported = QueueSettings::of_group(&reported);
            assert_eq!(reported.get(name).as_deref(), Some(text));
            assert_eq!(HashMap::from_iter(reported.texts()), entry(text));
        }
    }

    #[test]
    fn a_setting_of_a_newer_node_is_reported() {
        let queue_settings = HashMap::from([("newer".to_owned(), "7".to_owned())]);
        let group = v1::Group { queue_settings, ..v1::Group::default() };
        assert_eq!(QueueSettings::of_group(&group).get("newer").as_deref(), Some("7"));
    }
}
