//! Notes on a group's policy: when the attempts of a failing job end, whether it is lost then, and what differs from a
//! request.

use super::fields::Field;
use crate::escape::shell;
use flotilla_client::queue::admin::{QueueGroup, QueuePolicy, QueueSettings};
use flotilla_types::duration;
use flotilla_types::plural::counted;
use flotilla_types::queue_settings::Setting;
use std::collections::BTreeMap;
use std::time::Duration;

/// The average sum of the backoffs between a job's first and last attempt, rounded to a readable unit.
pub(super) fn retry_window(policy: &QueuePolicy) -> Option<String> {
    let (mut backoff, max) =
        (policy.backoff_initial?.as_millis() as f64, policy.backoff_max?.as_millis() as f64);
    let mut total: f64 = 0.0;
    for _ in 1..policy.max_deliveries? {
        backoff = backoff.min(max);
        total += backoff;
        backoff *= policy.backoff_multiplier?;
    }
    // Jitter only shortens a backoff.
    let ms = (total * (1.0 - policy.backoff_jitter? / 2.0)) as u64;
    let unit: u64 =
        [86_400_000, 3_600_000, 60_000, 1_000].into_iter().find(|unit: &u64| ms >= 3 * unit).unwrap_or(1);
    Some(duration::format(Duration::from_millis((ms + unit / 2) / unit * unit)))
}

pub(super) fn attempts(policy: &QueuePolicy, settings: &QueueSettings) -> Option<String> {
    if settings.get("unlimited_attempts").as_deref() == Some("true") {
        let remedy = "for --max-attempts to apply, add --unset unlimited-attempts";
        return Some(format!("a job that keeps failing is retried without a limit; {remedy}"));
    }
    let backoff = if policy.max_deliveries? > 1 {
        format!(" and about {} of backoff", retry_window(policy)?)
    } else {
        String::new()
    };
    Some(format!(
        "a job that keeps failing is {} after {}{backoff}; to outlast a longer outage, increase --max-attempts or --backoff",
        if discards(policy, settings) { "discarded" } else { "dead-lettered" },
        counted(policy.max_deliveries?, "attempt"),
    ))
}

/// Names the command that gives a group the retention and the dead letters that it lacks, except those that `requested`
/// disables.
pub(super) fn missing_protection(
    group: &QueueGroup,
    settings: &QueueSettings,
    requested: &[Setting],
) -> Option<String> {
    let (mut effects, mut options) = (Vec::new(), vec![("-g", Some(group.group_id.as_str()))]);
    if is_disabled(settings, "hold_retention") && !requested.contains(&Setting::HoldRetention(Some(false))) {
        effects.push("lets retention delete unprocessed jobs");
        options.push(("--set", Some("hold_retention=true")));
    }
    if discards(&group.policy, settings) && !requested.contains(&Setting::DeadLetters(Some(false))) {
        effects.push("stores no dead letters");
        options.push(("--set", Some("dead_letters=true")));
    }
    (!effects.is_empty()).then(|| {
        format!(
            "group {} {}; to change that, run `{}`",
            group.group_id,
            effects.join(" and "),
            shell::command("queue update", &[], &options)
        )
    })
}

/// A warning for each requested topic, policy field and setting that an existing group does not have.
pub(super) fn ignored(
    group: &QueueGroup,
    settings: &QueueSettings,
    (topics, policy, requested): (&[String], &QueuePolicy, &BTreeMap<&str, String>),
) -> Vec<String> {
    let exists = format!("has no effect: queue group {} already exists", group.group_id);
    let fields = Field::all().filter_map(|field| {
        let actual = field.text(&group.policy).unwrap_or_else(|| "the default".to_owned());
        Some((format!("--{}", field.flag()), field.text(policy)?, actual))
    });
    let others = Setting::all().filter_map(|info| {
        let actual = settings.get(info.name).unwrap_or_else(|| info.default.to_owned());
        Some((info.name.to_owned(), requested.get(info.name)?.clone(), actual))
    });
    let differing = fields.chain(others).filter(|(_, requested, actual)| requested != actual);
    let missing = topics.iter().filter(|topic| !group.topics.contains(topic));
    missing
        .map(|topic| format!("topic {topic} {exists} without it"))
        .chain(
            differing.map(|(name, requested, actual)| format!("{name} {requested} {exists} with {actual}")),
        )
        .collect()
}

fn discards(policy: &QueuePolicy, settings: &QueueSettings) -> bool {
    is_disabled(settings, "dead_letters") && policy.dead_letter_topic.is_none()
}

fn is_disabled(settings: &QueueSettings, name: &str) -> bool {
    settings.get(name).as_deref() == Some("false")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_requested_value_that_differs_has_a_warning() {
        let mut policy = QueuePolicy::default();
        for field in Field::all() {
            let default = field.name_and_default().1;
            field.set(&mut policy, if default.is_empty() { "dead" } else { default }).unwrap();
        }
        let requested: BTreeMap<_, _> = Setting::all().map(|info| (info.name, "other".to_owned())).collect();
        let defaults = Setting::all().map(|info| (info.name, info.default.to_owned())).collect();
        let (topics, settings) = (vec!["a".to_owned()], QueueSettings::default());
        let empty =
            QueueGroup { group_id: "g".to_owned(), topics: Vec::new(), policy: QueuePolicy::default() };
        let warnings = ignored(&empty, &settings, (&topics, &policy, &requested));
        assert_eq!(warnings.len(), 1 + Field::all().count() + requested.len(), "{warnings:?}");
        let equal = QueueGroup { topics: topics.clone(), policy: policy.clone(), ..empty };
        assert_eq!(ignored(&equal, &settings, (&topics, &policy, &defaults)), [""; 0]);
    }

    #[test]
    fn the_retry_window_is_the_average_sum_of_the_backoffs() {
        for (attempts, initial, multiplier, jitter, expected) in [
            (5, 1, 2.0, 0.2, "14s"),
            (5, 1, 2.0, 0.0, "15s"),
            (1, 1, 2.0, 0.2, "0ms"),
            (2, 1, 2.0, 1.0, "500ms"),
            (20, 1, 2.0, 0.2, "53m"),
            (1_000, 1, 100.0, 0.0, "3d"),
            (1_000, 0, 100.0, 0.0, "0ms"),
        ] {
            let policy = QueuePolicy {
                max_deliveries: Some(attempts),
                backoff_initial: Some(Duration::from_secs(initial)),
                backoff_max: Some(Duration::from_secs(300)),
                backoff_multiplier: Some(multiplier),
                backoff_jitter: Some(jitter),
                ..QueuePolicy::default()
            };
            assert_eq!(retry_window(&policy).as_deref(), Some(expected), "{policy:?}");
        }
    }
}
