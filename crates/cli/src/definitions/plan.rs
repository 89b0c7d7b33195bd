//! What `flotilla apply` changes: the differences that it prints, and the requests that remove them.

use crate::escape::printable;
use flotilla_client::admin::{Compatibility, NewSchema, SubjectUpdate};
use flotilla_client::queue::admin::{QueueChanges, QueuePolicy, ScheduleSpec};
use flotilla_client::{NewTopic, TopicUpdate};
use flotilla_export::yaml::document::NodeId;
use flotilla_types::access::AclChanges;
use flotilla_types::quota::{QuotaEntity, QuotaLimits};
use flotilla_types::topic::TopicSettings;
use serde::{Serialize, Serializer};
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;

/// An object's keys and values, as they are exported and compared. Defaults are omitted.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Fields(Vec<(&'static str, Value)>);

impl Fields {
    /// Omits null and an empty list or mapping.
    pub(super) fn with(mut self, key: &'static str, value: impl Serialize) -> Self {
        let value = json!(value);
        if ![Value::Null, json!([]), json!({})].contains(&value) {
            self.0.push((key, value));
        }
        self
    }

    /// Adds the text of a setting, so that a number or a boolean is printed without quotes.
    pub(super) fn with_setting(self, key: &'static str, text: Option<String>) -> Self {
        let typed = |text: String| match serde_json::from_str(&text) {
            Ok(value @ (Value::Bool(_) | Value::Number(_))) if value.to_string().eq(&text) => value,
            _ => Value::String(text),
        };
        self.with(key, text.map(typed))
    }

    fn get(&self, key: &str) -> Option<&Value> {
        self.0.iter().find(|(name, _)| *name == key).map(|(_, value)| value)
    }
}

impl Serialize for Fields {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.iter().map(|(key, value)| (key, value)))
    }
}

/// The difference in one object. It has no `before` if it is created, and no `after` if it is deleted.
#[derive(Debug, PartialEq)]
pub(super) struct Change {
    pub kind: &'static str,
    pub name: String,
    pub before: Option<Fields>,
    pub after: Option<Fields>,
}

impl Change {
    fn action(&self) -> (char, &'static str) {
        match (&self.before, &self.after) {
            (None, _) => ('+', "CREATE"),
            (_, None) => ('-', "DELETE"),
            _ => ('~', "UPDATE"),
        }
    }

    /// Each key whose value differs, with the old and the new value.
    fn differences(&self) -> Vec<(&'static str, Option<&Value>, Option<&Value>)> {
        let Some(after) = &self.after else { return Vec::new() };
        let removed =
            self.before.iter().flat_map(|before| &before.0).filter(|(key, _)| after.get(key).is_none());
        let values = |key: &'static str| {
            (key, self.before.as_ref().and_then(|before| before.get(key)), after.get(key))
        };
        after.0.iter().chain(removed).map(|(key, _)| values(key)).filter(|(_, old, new)| old != new).collect()
    }

    pub(super) fn to_text(&self) -> String {
        let shown = |value: Option<&Value>| match value {
            None => "(default)".to_owned(),
            Some(Value::String(text)) if !text.is_empty() => text.clone(),
            Some(other) => other.to_string(),
        };
        let mut lines = vec![format!("{} {} {}", self.action().0, self.kind, self.name)];
        for (key, old, new) in self.differences() {
            let old = if self.before.is_some() { shown(old) + " -> " } else { String::new() };
            lines.push(format!("    {key}: {old}{}", shown(new)));
        }
        lines.iter().map(|line| printable(line) + "\n").collect()
    }

    pub(super) fn to_row(&self) -> Value {
        let (mut before, mut after) = (Map::new(), Map::new());
        for (key, old, new) in self.differences() {
            before.extend(old.map(|old| (key.to_owned(), old.clone())));
            after.extend(new.map(|new| (key.to_owned(), new.clone())));
        }
        json!({ "action": self.action().1, "kind": self.kind, "name": self.name, "before": before, "after": after })
    }
}

/// A subject, and the number of one of its versions as the file counts them.
pub(super) type VersionKey = (String, i32);

/// One request.
pub(super) enum Step {
    SetGlobalCompatibility(Compatibility),
    UpdateSubject(String, SubjectUpdate),
    /// The references of the schema use the file's numbers.
    Register(VersionKey, NewSchema),
    CreateTopic(NewTopic, TopicSettings),
    UpdateTopic(String, TopicUpdate, TopicSettings),
    SetReplicationFactor(String, u32),
    PutQueue(String, Vec<String>, QueuePolicy, QueueChanges),
    PutSchedule(ScheduleSpec),
    PauseSchedule(String, bool),
    SetQuota(QuotaEntity, QuotaLimits),
    DeleteSchedule(String),
    /// A group and one of its topics.
    LeaveTopic(String, String),
    DeleteQueue(String),
    DeleteTopic(String),
    DeleteSchema(String, i32),
    ChangeAcls(AclChanges),
}

#[derive(Default)]
pub(super) struct Plan {
    /// Whether objects that the file does not declare are deleted.
    pub prunes: bool,
    pub changes: Vec<Change>,
    /// The requests in order, each with the part of the file that causes it.
    pub steps: Vec<(NodeId, Step)>,
    /// The registry's number for each declared version that exists.
    pub versions: BTreeMap<VersionKey, i32>,
    /// The number of objects that only `--prune` would delete.
    pub undeclared: usize,
    pub warnings: Vec<String>,
}

impl Plan {
    /// Records a declared object, and returns whether it differs.
    pub(super) fn differs(
        &mut self,
        kind: &'static str,
        name: &str,
        before: Option<Fields>,
        after: Fields,
    ) -> bool {
        let differs = before.as_ref() != Some(&after);
        if differs {
            self.changes.push(Change { kind, name: name.to_owned(), before, after: Some(after) });
        }
        differs
    }

    /// Records an object that the file does not declare, and returns whether it is deleted.
    pub(super) fn deletes(&mut self, kind: &'static str, name: &str) -> bool {
        if self.prunes {
            self.changes.push(Change {
                kind,
                name: name.to_owned(),
                before: Some(Fields::default()),
                after: None,
            });
        } else {
            self.undeclared += 1;
        }
        self.prunes
    }

    pub(super) fn deletions(&self) -> impl Iterator<Item = &Change> {
        self.changes.iter().filter(|change| change.after.is_none())
    }

    pub(super) fn is_deleted(&self, kind: &str, name: &str) -> bool {
        self.prunes && self.deletions().any(|change| change.kind == kind && change.name == name)
    }
}
