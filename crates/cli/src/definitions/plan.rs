//! What `flotilla apply` changes: the differences that it prints, and the requests that remove them.

use super::reader::{Keys, Result, refused};
use crate::escape::printable;
use crate::queue::start;
use flotilla_client::admin::{
    Change, Changed, Compatibility, Confirm, Count, Effect, EffectKind, NewSchema, SubjectUpdate,
};
use flotilla_client::{Admin, NewTopic};
use flotilla_export::yaml::document::Line;
use flotilla_types::topic::TopicSettings;
use serde::{Serialize, Serializer};
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;
use std::fmt;

/// An object's keys and values, as they are compared. Objects of one kind have the same keys. An export omits the defaults.
#[derive(Clone, Default)]
pub(super) struct Fields(Vec<Field>);

#[derive(Clone)]
struct Field {
    key: &'static str,
    value: Value,
    is_default: bool,
}

impl Fields {
    /// The default is null, or an empty list or mapping.
    pub(super) fn with(self, key: &'static str, value: impl Serialize) -> Self {
        let value = json!(value);
        let is_default = [Value::Null, json!([]), json!({})].contains(&value);
        self.with_value(key, value, is_default)
    }

    pub(super) fn with_value(mut self, key: &'static str, value: Value, is_default: bool) -> Self {
        self.0.push(Field { key, value, is_default });
        self
    }

    /// Adds the text of a setting, so that a number or a boolean is printed without quotes.
    pub(super) fn with_setting(self, key: &'static str, text: Option<&str>, is_default: bool) -> Self {
        let typed = |text: &str| match serde_json::from_str(text) {
            Ok(value @ (Value::Bool(_) | Value::Number(_))) if value.to_string().eq(text) => value,
            _ => text.into(),
        };
        self.with_value(key, text.map_or(Value::Null, typed), is_default)
    }

    /// The old and the new field of each key that differs. A new object differs from the defaults.
    fn changes<'a>(
        &'a self,
        before: Option<&'a Self>,
    ) -> impl Iterator<Item = (Option<&'a Field>, &'a Field)> {
        let pairs = self.0.iter().enumerate().map(move |(index, new)| (before.map(|old| &old.0[index]), new));
        pairs.filter(|(old, new)| old.map_or(!new.is_default, |old| old.value != new.value))
    }
}

impl Serialize for Fields {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.changes(None).map(|(_, field)| (field.key, &field.value)))
    }
}

impl fmt::Display for Field {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let suffix = if self.is_default { " (default)" } else { "" };
        match &self.value {
            Value::Null => write!(f, "none{suffix}"),
            Value::String(text) if !text.is_empty() => write!(f, "{text}{suffix}"),
            other => write!(f, "{other}{suffix}"),
        }
    }
}

/// The difference in one object. It has no `before` if it is created, and no `after` if it is deleted.
#[derive(Default)]
pub(super) struct Difference {
    pub kind: &'static str,
    pub name: String,
    before: Option<Fields>,
    after: Option<Fields>,
    /// From the node's dry run.
    pub effects: Vec<Effect>,
    /// The stored records that a queue receives from its new topics.
    pub existing_records: Option<Count>,
}

impl Difference {
    fn action(&self) -> (char, &'static str) {
        match (&self.before, &self.after) {
            (_, None) => ('-', "DELETE"),
            (None, _) => ('+', "CREATE"),
            _ => ('~', "UPDATE"),
        }
    }

    fn changes(&self) -> impl Iterator<Item = (Option<&Field>, &Field)> {
        self.after.iter().flat_map(|after| after.changes(self.before.as_ref()))
    }

    pub(super) fn to_text(&self) -> String {
        let mut lines = vec![format!("{} {} {}", self.action().0, self.kind, self.name)];
        for (old, new) in self.changes() {
            lines.push(format!(
                "    {}: {}{new}",
                new.key,
                old.map_or(String::new(), |old| format!("{old} -> "))
            ));
        }
        lines.extend(self.existing_records.map(|count| format!("    {}", start::note(count))));
        lines.extend(self.effects.iter().map(|effect| format!("    ! this will {effect}")));
        lines.iter().map(|line| printable(line) + "\n").collect()
    }

    pub(super) fn to_row(&self) -> Value {
        let entry =
            |field: &Field| (!field.value.is_null()).then(|| (field.key.to_owned(), field.value.clone()));
        let before: Map<_, _> = self.changes().filter_map(|(old, _)| entry(old?)).collect();
        let after: Map<_, _> = self.changes().filter_map(|(_, new)| entry(new)).collect();
        let effects: Vec<Value> = self.effects.iter().map(crate::confirm::effect_row).collect();
        json!({
            "action": self.action().1, "kind": self.kind, "name": self.name,
            "before": before, "after": after, "effects": effects,
            "existing_records": self.existing_records.and_then(Count::number),
        })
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
    DeleteSchema(String, i32),
    CreateTopic(NewTopic, TopicSettings),
    PauseSchedule(String, bool),
    /// The node refuses it if an earlier step or another client has given it an effect that was not listed.
    Change(Box<Change>, Confirm),
}

#[derive(Default)]
pub(super) struct Plan {
    /// Whether the objects and keys that the file omits are deleted and reset.
    pub prunes: bool,
    pub differences: Vec<Difference>,
    /// The requests in order, each with the part of the file that causes it.
    pub steps: Vec<(Line, Step)>,
    /// The registry's number for each declared version that exists.
    pub versions: BTreeMap<VersionKey, i32>,
    /// The number of objects that only `--prune` would delete.
    pub undeclared: usize,
    /// The number of declared objects with an omitted key that does not have its default.
    pub incomplete: usize,
    pub warnings: Vec<String>,
}

impl Plan {
    /// Records a declared object that has the default of each key that is not `given`. Returns the keys that change, unless
    /// the object exists and none does.
    pub(super) fn declare(
        &mut self,
        object: (&'static str, &str),
        current: Option<Fields>,
        (declared, given): (Fields, &Keys),
    ) -> Option<Vec<&'static str>> {
        let merge = |base: Option<&Fields>| {
            let pairs = declared.0.iter().zip(&base.unwrap_or(&declared).0);
            Fields(pairs.map(|(new, old)| if given.contains(new.key) { new } else { old }).cloned().collect())
        };
        self.declare_with(object, current.as_ref(), merge, Fields::clone).1
    }

    /// Also returns the object after the plan. `merge` takes the omitted keys from its argument, or gives them their defaults.
    pub(super) fn declare_with<T>(
        &mut self,
        (kind, name): (&'static str, &str),
        current: Option<&T>,
        merge: impl Fn(Option<&T>) -> T,
        fields: impl Fn(&T) -> Fields,
    ) -> (T, Option<Vec<&'static str>>) {
        let (kept, reset) = (merge(current), merge(None));
        self.incomplete += usize::from(fields(&reset).changes(Some(&fields(&kept))).next().is_some());
        let after = if self.prunes { reset } else { kept };
        let changed = self.compare(kind, name, current.map(&fields), fields(&after));
        (after, changed)
    }

    /// Records an object unless it is unchanged, and returns the keys that change.
    pub(super) fn compare(
        &mut self,
        kind: &'static str,
        name: &str,
        before: Option<Fields>,
        after: Fields,
    ) -> Option<Vec<&'static str>> {
        let keys: Vec<_> = after.changes(before.as_ref()).map(|(_, field)| field.key).collect();
        (before.is_none() || !keys.is_empty()).then(|| {
            let (name, after) = (name.to_owned(), Some(after));
            self.differences.push(Difference { kind, name, before, after, ..Difference::default() });
            keys
        })
    }

    /// Records an object that the file does not declare, and returns whether it is deleted.
    pub(super) fn deletes(&mut self, kind: &'static str, name: &str) -> bool {
        if self.prunes {
            let name = name.to_owned();
            self.differences.push(Difference { kind, name, ..Difference::default() });
        } else {
            self.undeclared += 1;
        }
        self.prunes
    }

    /// Adds a change of the object that was recorded last, if the node accepts its dry run.
    pub(super) async fn request(&mut self, admin: &Admin, at: Line, change: Change) -> Result<()> {
        let effects = self.dry_run(admin, &change).await.map_err(refused(at))?;
        self.push(at, change, &effects);
        Ok(())
    }

    /// Lists the effects under the object that was recorded last. If a change depends on an earlier step, `trial` is the
    /// part of it that does not.
    pub(super) async fn dry_run(
        &mut self,
        admin: &Admin,
        trial: &Change,
    ) -> flotilla_client::Result<Vec<Effect>> {
        let Changed { mut effects, topic, existing_records, .. } =
            admin.change(trial, Confirm::DryRun).await?;
        self.warnings.extend(topic.and_then(|topic| topic.warnings).into_iter().flatten());
        if matches!(trial, Change::DeleteTopic { .. }) {
            // Earlier steps remove the topic's queues and schedules, and list these effects.
            effects
                .retain(|it| !matches!(it.kind, EffectKind::Queue | EffectKind::Jobs | EffectKind::Schedule));
        }
        if let Some(last) = self.differences.last_mut() {
            last.effects.extend(effects.clone());
            last.existing_records = existing_records;
        }
        Ok(effects)
    }

    /// Adds a change that may have only these effects.
    pub(super) fn push(&mut self, at: Line, change: Change, effects: &[Effect]) {
        self.steps.push((at, Step::Change(Box::new(change), Confirm::of(effects))));
    }

    pub(super) fn deletions(&self) -> impl Iterator<Item = &Difference> {
        self.differences.iter().filter(|difference| difference.after.is_none())
    }

    pub(super) fn is_deleted(&self, kind: &str, name: &str) -> bool {
        self.prunes && self.deletions().any(|deleted| deleted.kind == kind && deleted.name == name)
    }
}
