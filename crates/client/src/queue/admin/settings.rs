//! The optional settings of a queue group, which a policy update does not replace.

use flotilla_filter::Filter;
use flotilla_proto::convert::log::filter_to_wire;
use flotilla_proto::convert::queue::{rate_from_wire, rate_to_wire, selector_to_wire};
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

    /// Whether any setting is present that a worker's stream cannot set.
    pub(crate) fn needs_update(&self) -> bool {
        Self { filter: None, ..self.clone() } != Self::default()
    }

    pub(crate) fn filter_to_wire(&self) -> Option<v1::Filter> {
        self.filter.as_ref().map(filter_to_wire)
    }
}

/// Changes to a group's [`QueueSettings`]. The default changes nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QueueChanges {
    changes: BTreeMap<&'static str, Setting>,
    /// The values that a node has reported, which this library may be unable to parse.
    restored: BTreeMap<String, String>,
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

    /// The changes that give a new group these settings.
    pub(crate) fn restoring(settings: QueueSettings) -> Self {
        let fields = settings.fields().into_iter().filter(|field| field.text().is_some());
        fields.fold(Self { restored: settings.others, ..Self::default() }, Self::with)
    }

    /// A request for these changes, and for the policy of `group` if it has one.
    pub(super) fn to_request(&self, mut group: v1::Group) -> v1::UpdateGroupRequest {
        let mut paths: Vec<String> = group.queue_policy.iter().map(|_| "queue_policy".to_owned()).collect();
        paths.extend(self.changes.values().map(|change| write_change(&mut group, change)));
        paths.extend(
            self.restored.iter().map(|(name, text)| write_entry(&mut group, name, Some(text.clone()))),
        );
        v1::UpdateGroupRequest { group: Some(group), update_mask: Some(prost_types::FieldMask { paths }) }
    }
}

/// Uses the setting's own field if it has one, because older nodes know only those. Returns the path for the update mask.
fn write_change(group: &mut v1::Group, change: &Setting) -> String {
    match change {
        Setting::Filter(filter) => group.filter = filter.as_ref().map(filter_to_wire),
        Setting::MaxRate(rate) => group.max_rate = rate.map(rate_to_wire),
        Setting::Canary(share) => {
            group.canary_percent = share.map(Share::percent);
            return "canary_percent".to_owned();
        }
        Setting::PriorityBy(header) => group.priority_by = selector_to_wire(header.as_ref()),
        Setting::FairBy(tenant) => group.fair_by = selector_to_wire(tenant.as_ref()),
        // In the field, an invalid 0 would remove the limit.
        Setting::MaxInFlightPerTenant(limit) if *limit != Some(0) => {
            group.max_in_flight_per_tenant = i32::try_from(limit.unwrap_or(0)).unwrap_or(i32::MAX);
        }
        _ => return write_entry(group, change.name(), change.text()),
    }
    change.name().to_owned()
}

fn write_entry(group: &mut v1::Group, name: &str, text: Option<String>) -> String {
    group.queue_settings.extend(text.map(|text| (name.to_owned(), text)));
    format!("queue_settings.{name}")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(changes: &QueueChanges) -> (v1::Group, Vec<String>) {
        let request = changes.to_request(v1::Group::default());
        (request.group.unwrap(), request.update_mask.unwrap().paths)
    }

    #[test]
    fn settings_are_sent_in_the_oldest_form_and_are_restored() {
        for (name, text, path) in [
            ("filter", "key == \"a\"", "filter"),
            ("max_rate", "50/s", "max_rate"),
            ("canary", "5%", "canary_percent"),
            ("priority_by", "header:p", "priority_by"),
            ("fair_by", "key", "fair_by"),
            ("max_in_flight_per_tenant", "3", "max_in_flight_per_tenant"),
            ("hold_retention", "false", "queue_settings.hold_retention"),
        ] {
            let change = |value| request(&QueueChanges::default().set(name, value).unwrap());
            assert_eq!(change(None), (v1::Group::default(), vec![path.to_owned()]));
            let (mut group, paths) = change(Some(text));
            assert_eq!(paths, [path]);
            assert_eq!(QueueSettings::of_group(&group).get(name).as_deref(), Some(text));

            group.queue_settings.insert(name.to_owned(), text.to_owned());
            let reported = QueueSettings::of_group(&group);
            assert_eq!(reported.needs_update(), name != "filter");
            assert_eq!(request(&QueueChanges::restoring(reported)), change(Some(text)));
        }
    }

    #[test]
    fn a_setting_of_a_newer_node_is_restored() {
        let queue_settings = HashMap::from([("newer".to_owned(), "7".to_owned())]);
        let group = v1::Group { queue_settings, ..v1::Group::default() };
        let changes = QueueChanges::restoring(QueueSettings::of_group(&group));
        assert_eq!(request(&changes), (group, vec!["queue_settings.newer".to_owned()]));
    }
}
