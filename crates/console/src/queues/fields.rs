//! The fields of a queue's policy and settings, for the forms that create and edit it.
//!
//! Only the fields that differ from their initial values change anything, so two users can edit different ones.

use crate::error::Error;
use crate::params::Params;
use crate::ui;
use flotilla_broker::ChangeResult;
use flotilla_broker::queue::{Policy, PolicyField, QueueChange, Setting, Settings};
use flotilla_types::{GroupId, duration, shell};
use maud::{Markup, html};
use std::collections::BTreeMap;
use std::time::Duration;

/// A field of the policy.
struct Field {
    /// The flag of the CLI.
    name: &'static str,
    id: PolicyField,
    label: &'static str,
    hint: &'static str,
    get: fn(&Policy) -> String,
    set: fn(&mut Policy, &str) -> Result<(), String>,
}

const ORDER: &str = "order";
const FIELDS: [Field; 6] = [
    Field {
        name: "max-deliveries",
        id: PolicyField::MaxDeliveries,
        label: "Max attempts",
        hint: "A job is dead after this many failures",
        get: |policy| policy.max_deliveries.to_string(),
        set: |policy, text| count(text).map(|count| policy.max_deliveries = count),
    },
    Field {
        name: "lease-duration",
        id: PolicyField::LeaseDuration,
        label: "Lease",
        hint: "A silent worker loses its job after this time",
        get: |policy| time(policy.lease_ms),
        set: |policy, text| milliseconds(text).map(|ms| policy.lease_ms = ms),
    },
    Field {
        name: "backoff-initial",
        id: PolicyField::BackoffInitial,
        label: "Backoff",
        hint: "The wait after the first failure",
        get: |policy| time(policy.backoff.initial_ms),
        set: |policy, text| milliseconds(text).map(|ms| policy.backoff.initial_ms = ms),
    },
    Field {
        name: "backoff-max",
        id: PolicyField::BackoffMax,
        label: "Max backoff",
        hint: "The longest wait between attempts",
        get: |policy| time(policy.backoff.max_ms),
        set: |policy, text| milliseconds(text).map(|ms| policy.backoff.max_ms = ms),
    },
    Field {
        name: "max-in-flight",
        id: PolicyField::MaxInFlight,
        label: "Max running",
        hint: "In each partition",
        get: |policy| policy.max_in_flight.to_string(),
        set: |policy, text| count(text).map(|count| policy.max_in_flight = count),
    },
    Field {
        name: ORDER,
        id: PolicyField::Order,
        label: "Order",
        hint: "",
        get: |policy| if policy.order_by_key { "key" } else { "none" }.to_owned(),
        set: |policy, text| {
            policy.order_by_key = text == "key";
            if ["key", "none"].contains(&text) { Ok(()) } else { Err("expected key or none".to_owned()) }
        },
    },
];

fn time(ms: u64) -> String {
    duration::format(Duration::from_millis(ms))
}

fn milliseconds(text: &str) -> Result<u64, String> {
    duration::parse(text).map(|time| u64::try_from(time.as_millis()).unwrap_or(u64::MAX))
}

fn count(text: &str) -> Result<u32, String> {
    text.parse().map_err(|_| "expected a whole number".to_owned())
}

/// The hidden field with a field's initial value.
fn initial(name: &str) -> String {
    format!("was.{name}")
}

pub(super) fn render(params: &Params, policy: &Policy, settings: &Settings) -> Markup {
    let texts: BTreeMap<String, String> = settings.texts().collect();
    let was = |name: &str, current: String| params.raw(&initial(name)).map_or(current, str::to_owned);
    let value = |name: &str, was: &str| params.raw(name).unwrap_or(was).to_owned();
    let optional = html! {
        div.fields {
            @for setting in Setting::all() {
                @let was = was(setting.name, texts.get(setting.name).cloned().unwrap_or_default());
                (ui::hidden(&initial(setting.name), &was))
                (ui::field(setting.name, &super::policy::label(setting.name))
                    .value(&value(setting.name, &was)).placeholder(setting.default).hint(setting.description))
            }
        }
    };
    let has_settings = !texts.is_empty() || Setting::all().any(|setting| params.text(setting.name).is_some());
    html! {
        div.fields {
            @for Field { name, label, hint, get, .. } in FIELDS {
                @let was = was(name, get(policy));
                (ui::hidden(&initial(name), &was))
                @if name == ORDER {
                    (ui::select(name, label, &[("none", "Unordered"), ("key", "By key")], &value(name, &was)))
                } @else {
                    (ui::field(name, label).value(&value(name, &was)).required().hint(hint))
                }
            }
        }
        (ui::disclosure("Settings", has_settings, optional))
    }
}

/// What a submitted form changes.
pub(super) struct Changes {
    pub queue: QueueChange,
    /// The options of the CLI for the changed fields of the policy.
    options: Vec<(String, String)>,
}

impl Changes {
    pub fn parse(params: &Params, group: GroupId) -> Result<Self, Error> {
        let changed = |name: &str| {
            let was = params.raw(&initial(name)).unwrap_or_default();
            params.raw(name).map(str::trim).filter(|text| *text != was)
        };
        let (mut queue, mut options) = (QueueChange::new(group), Vec::new());
        for field in FIELDS {
            let Some(text) = changed(field.name) else { continue };
            params.required_with(field.name, |_| (field.set)(&mut queue.policy, text))?;
            queue.fields.push(field.id);
            options.push((format!("--{}", field.name), text.to_owned()));
        }
        for setting in Setting::all() {
            let Some(text) = changed(setting.name) else { continue };
            let parsed = Setting::parse(setting.name, Some(text).filter(|text| !text.is_empty()));
            queue.settings.push(match parsed.map_err(|error| Error::invalid(error.to_string()))? {
                Setting::Filter(Some(_)) => {
                    let filter = params.required_with(setting.name, flotilla_filter::Filter::parse)?;
                    Setting::Filter(Some(filter.as_str().to_owned()))
                }
                other => other,
            });
        }
        Ok(Self { queue, options })
    }

    pub fn command(&self, path: &str, names: &[&str], first: &[(&str, String)]) -> String {
        let mut options: Vec<(String, String)> =
            first.iter().map(|(flag, value)| ((*flag).to_owned(), value.clone())).collect();
        options.extend(self.options.iter().cloned());
        options.extend(self.queue.settings.iter().map(|setting| match setting.text() {
            Some(text) => ("--set".to_owned(), format!("{}={text}", setting.name())),
            None => ("--unset".to_owned(), setting.name().replace('_', "-")),
        }));
        let options: Vec<_> =
            options.iter().map(|(flag, value)| (flag.as_str(), Some(value.as_str()))).collect();
        shell::command(path, names, &options)
    }
}

pub(super) fn warnings(result: ChangeResult) -> Vec<String> {
    let ChangeResult::Queue(group) = result else { return Vec::new() };
    group.warnings.into_iter().map(|warning| warning.message).collect()
}
