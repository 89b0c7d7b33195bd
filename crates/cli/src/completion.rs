//! Completion candidates for topic and group names, from the cluster of the environment or the current profile.

use crate::args::Global;
use crate::environment::Environment;
use crate::session::Session;
use clap_complete::engine::{ArgValueCandidates, CompletionCandidate};
use flotilla_client::Admin;
use flotilla_client::groups::admin::GroupType;
use std::collections::BTreeSet;
use std::time::Duration;

/// Longest wait for suggestions.
const PATIENCE: Duration = Duration::from_millis(800);

/// The topics there are.
pub fn topics() -> ArgValueCandidates {
    ArgValueCandidates::new(|| {
        names(async |admin: Admin| Ok(admin.topics().await?.into_iter().map(|topic| topic.topic).collect()))
    })
}

/// The subjects of the schema registry.
pub fn subjects() -> ArgValueCandidates {
    ArgValueCandidates::new(|| {
        names(async |admin: Admin| {
            Ok(admin.subjects(false).await?.into_iter().map(|subject| subject.subject).collect())
        })
    })
}

/// The names of the schedules.
pub fn schedules() -> ArgValueCandidates {
    ArgValueCandidates::new(|| {
        names(async |admin: Admin| {
            Ok(admin.list_schedules(None).await?.into_iter().map(|found| found.spec.name).collect())
        })
    })
}

/// The groups there are.
pub fn groups() -> ArgValueCandidates {
    ArgValueCandidates::new(|| group_names(&[GroupType::Consumer, GroupType::Queue]))
}

/// The consumer groups there are.
pub fn consumer_groups() -> ArgValueCandidates {
    ArgValueCandidates::new(|| group_names(&[GroupType::Consumer]))
}

/// The queue groups there are.
pub fn queue_groups() -> ArgValueCandidates {
    ArgValueCandidates::new(|| group_names(&[GroupType::Queue]))
}

/// For an argument that is a queue's name, or with `-g` a topic.
pub fn queues_and_topics() -> ArgValueCandidates {
    ArgValueCandidates::new(|| {
        names(async |admin: Admin| {
            let (queues, topics) = tokio::try_join!(admin.queue_groups(), admin.topics())?;
            let queues = queues.into_iter().map(|queue| queue.group_id);
            let all: BTreeSet<String> = queues.chain(topics.into_iter().map(|topic| topic.topic)).collect();
            Ok(all.into_iter().collect())
        })
    })
}

fn group_names(types: &[GroupType]) -> Vec<CompletionCandidate> {
    names(async |admin: Admin| {
        let groups = admin.groups("").await?.into_iter();
        Ok(groups.filter(|group| types.contains(&group.group_type)).map(|group| group.group_id).collect())
    })
}

fn names(ask: impl AsyncFnOnce(Admin) -> flotilla_client::Result<Vec<String>>) -> Vec<CompletionCandidate> {
    let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_all().build() else {
        return Vec::new();
    };
    let asked = async {
        // Completion requests are never traced, regardless of the profile.
        let global = Global { no_progress: true, otlp: Some(String::new()), ..Global::default() };
        let session = Session::new(global, Environment::of_process()).terse(true);
        let client = session.client().await.ok()?;
        ask(client.admin()).await.ok()
    };
    let names = runtime.block_on(async { tokio::time::timeout(PATIENCE, asked).await.ok().flatten() });
    names
        .unwrap_or_default()
        .into_iter()
        .filter(|name| is_plain_word(name))
        .map(CompletionCandidate::new)
        .collect()
}

/// Bash inserts a candidate without quoting it, and a name such as `--force` would become an option.
fn is_plain_word(name: &str) -> bool {
    flotilla_types::name::check(name).is_ok() && !name.starts_with('-')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_plain_names_are_candidates() {
        assert!(is_plain_word("orders.eu-1_a"));
        for name in ["--force", "a b", "$(a)", "*", "a\nb", "\x1b[2J"] {
            assert!(!is_plain_word(name), "{name:?}");
        }
    }
}
