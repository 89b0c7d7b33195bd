//! The options and the output of the queue group settings that are not part of the policy, derived from their table.

use super::rollout::RolloutArgs;
use crate::args::pair;
use crate::exit::Failed;
use crate::record_filter::FilterArgs;
use clap::Args;
use clap::builder::PossibleValue;
use flotilla_client::Filter;
use flotilla_client::queue::admin::{QueueChanges, QueueSettings, Selector};
use flotilla_types::limits;
use flotilla_types::queue_settings::{Setting, SettingInfo};
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::LazyLock;

#[derive(Debug, Args)]
pub(super) struct SettingArgs {
    #[command(flatten)]
    filter: FilterArgs,
    #[command(flatten)]
    rollout: RolloutArgs,
    /// Deliver records by the priority in this header, from 9 (first) to 0. A record without a valid priority has 4
    #[arg(long, value_name = "header:NAME")]
    priority_by: Option<Selector>,
    /// Identify tenants by key or header:NAME, and serve the tenant with the fewest in-flight records first
    #[arg(long, value_name = "key|header:NAME")]
    fair_by: Option<Selector>,
    /// Maximum number of in-flight records per tenant and partition, from 1 to 10000. Requires --fair-by
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..=i64::from(limits::QUEUE_IN_FLIGHT_MAX)))]
    max_in_flight_per_tenant: Option<u32>,
    /// Set one of the settings that `flotilla queue create --help` lists, such as dead_letters=false. Can be repeated
    #[arg(long = "set", value_name = "NAME=VALUE", value_parser = assignment)]
    assignments: Vec<Setting>,
}

impl SettingArgs {
    /// The specified settings that have a flag of the same name. Such a flag takes precedence over `--unset`.
    pub(super) fn flags(&self) -> impl Iterator<Item = Setting> + use<> {
        let flags = [
            Setting::MaxRate(self.rollout.max_rate),
            Setting::Canary(self.rollout.canary),
            Setting::PriorityBy(self.priority_by.clone()),
            Setting::FairBy(self.fair_by.clone()),
            Setting::MaxInFlightPerTenant(self.max_in_flight_per_tenant),
        ];
        flags.into_iter().filter(|setting| setting.text().is_some())
    }

    /// The values of `--set`.
    pub(super) fn assignments(&self) -> &[Setting] {
        &self.assignments
    }

    /// The canonical text of each specified setting, by name.
    pub(super) fn requested(&self) -> Result<BTreeMap<&'static str, String>, Failed> {
        let filter =
            Setting::Filter(self.filter.without_warnings()?.map(|filter| filter.as_str().to_owned()));
        let all = self.flags().chain([filter]).chain(self.assignments.iter().cloned());
        Ok(all.filter_map(|setting| Some((setting.name(), canonical_text(&setting).ok()??))).collect())
    }

    /// `unset` has names in the form of [`flag_name`].
    pub(super) fn changes(&self, unset: &[String]) -> Result<QueueChanges, Failed> {
        let removed = Setting::all().filter(|info| unset.contains(&flag_name(info.name)));
        let mut values: BTreeMap<&str, Option<String>> = removed.map(|info| (info.name, None)).collect();
        values.extend(self.flags().map(|setting| (setting.name(), setting.text())));
        if let Some(filter) = self.filter.filter()?
            && values.insert("filter", Some(filter.as_str().to_owned())).is_some()
        {
            return Err(Failed::Usage("--unset filter cannot be used with --route or --where".to_owned()));
        }
        for setting in &self.assignments {
            let name = setting.name();
            if values.insert(name, setting.text()).is_some() {
                return Err(Failed::Usage(format!(
                    "--set {name} cannot be used with another option that sets or unsets {name}"
                )));
            }
            if let Setting::Filter(Some(text)) = setting {
                Filter::parse(text).map_err(|error| Failed::Usage(format!("--set filter: {error}")))?;
            }
        }
        let changes = values
            .into_iter()
            .try_fold(QueueChanges::default(), |changes, (name, value)| changes.set(name, value.as_deref()));
        changes.map_err(|error| Failed::Usage(error.to_string()))
    }
}

/// A setting's value as the cluster reports it.
pub(crate) fn canonical_text(setting: &Setting) -> Result<Option<String>, String> {
    match setting {
        Setting::Filter(Some(text)) => {
            Ok(Some(Filter::parse(text).map_err(|error| error.to_string())?.as_str().to_owned()))
        }
        other => Ok(other.text()),
    }
}

fn assignment(text: &str) -> Result<Setting, String> {
    let (name, value) = pair(text)?;
    Setting::parse(&name.to_lowercase().replace('-', "_"), Some(&value)).map_err(|error| error.to_string())
}

/// A setting's name as `--unset` lists it.
pub(super) fn flag_name(name: &str) -> String {
    name.to_lowercase().replace('_', "-")
}

/// The values of `--unset`.
pub(super) fn names() -> impl Iterator<Item = PossibleValue> {
    // clap requires static names.
    static NAMES: LazyLock<Vec<String>> =
        LazyLock::new(|| Setting::all().map(|info| flag_name(info.name)).collect());
    NAMES.iter().zip(Setting::all()).map(|(name, info)| PossibleValue::new(name.as_str()).alias(info.name))
}

pub(super) fn help() -> String {
    let mut text = "Settings for --set:".to_owned();
    for SettingInfo { name, description, default, expected, .. } in Setting::all() {
        text.push_str(&format!("\n  {name}: {expected} (default: {default})\n      {description}"));
    }
    text
}

/// Every setting with its value or its default, as text.
pub(super) fn effective(settings: &QueueSettings) -> Value {
    Setting::all()
        .map(|info| (info.name, settings.get(info.name).unwrap_or_else(|| info.default.to_owned())))
        .collect()
}
