//! A value of the archive's state, stored as JSON in a setting of the controller.
//!
//! A later release may have written it. A value that cannot be parsed is therefore never taken as absent by a change, and
//! unknown fields are kept.

use super::Archiver;
use crate::core::Core;
use crate::core::control::Error;
use flotilla_machine::controller::{Command, Controller};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::marker::PhantomData;

pub(crate) struct Setting<T> {
    pub name: &'static str,
    value: PhantomData<fn() -> T>,
}

impl<T: DeserializeOwned> Setting<T> {
    pub const fn new(name: &'static str) -> Self {
        Self { name, value: PhantomData }
    }

    pub fn get(&self, controller: &Controller) -> Result<Option<T>, Error> {
        controller.settings().get(self.name).map(|text| parse(self.name, text)).transpose()
    }

    /// For reports. [`super::state::check`] stops the archive while a value cannot be parsed.
    pub fn get_or_default(&self, controller: &Controller) -> T
    where
        T: Default,
    {
        self.get(controller).ok().flatten().unwrap_or_default()
    }
}

pub(super) fn parse<T: DeserializeOwned>(name: &str, text: &str) -> Result<T, Error> {
    serde_json::from_str(text).map_err(|error| {
        Error::Refused(format!(
            "this build cannot read the archive's state {name}: {error}; run the newest release that the cluster has had"
        ))
    })
}

pub(super) fn encode(value: &impl Serialize) -> String {
    serde_json::to_string(value).expect("the keys are numbers or strings")
}

/// Changes a setting of the controller, which must be led here.
pub(super) async fn set(core: &Core, name: &str, value: Option<String>) -> Result<(), Error> {
    core.command(Command::SetSetting { name: name.to_owned(), value }).await.map(drop)
}

/// Copies the fields of `stored` that parsing it as `known` has dropped. Returns whether there was one. The fields of a part
/// that has changed describe its old value, so they are kept only at the top level.
fn keep_unknown(stored: &Value, known: &Value, new: &mut Value) -> bool {
    let (Value::Object(stored), Value::Object(known), Value::Object(new)) = (stored, known, new) else {
        return false;
    };
    let mut has_unknown = false;
    for (key, value) in stored {
        let is_kept = match known.get(key) {
            None => !value.is_null() && !new.contains_key(key),
            Some(part) => part != value && new.get(key) == Some(part),
        };
        if is_kept {
            new.insert(key.clone(), value.clone());
            has_unknown = true;
        }
    }
    has_unknown
}

/// The text that replaces `stored`, which was parsed as `before`. The default value is not stored.
fn replacement<T: Serialize + Default + PartialEq>(
    stored: Option<&str>,
    before: &T,
    new: &T,
) -> Option<String> {
    let as_json = |value: &T| serde_json::to_value(value).expect("the keys are numbers or strings");
    let (stored, mut merged) = (stored.and_then(|text| serde_json::from_str(text).ok()), as_json(new));
    if stored.is_some_and(|stored| keep_unknown(&stored, &as_json(before), &mut merged)) {
        return Some(merged.to_string());
    }
    (*new != T::default()).then(|| encode(new))
}

impl Archiver {
    /// This node's copy of a setting.
    pub(super) fn setting<T: DeserializeOwned + Default>(&self, setting: &Setting<T>) -> Result<T, Error> {
        Ok(self.core.read_controller(|controller| setting.get(controller))??.unwrap_or_default())
    }

    /// Changes a setting on the controller's leader.
    pub(super) async fn update<T>(
        &self,
        setting: &Setting<T>,
        update: impl FnOnce(&mut T),
    ) -> Result<(), Error>
    where
        T: Serialize + DeserializeOwned + Clone + Default + PartialEq,
    {
        let _turn = self.settings_turn.lock().await;
        let stored =
            self.core.read_controller(|controller| controller.settings().get(setting.name).cloned())?;
        let before: T =
            stored.as_ref().map(|text| parse(setting.name, text)).transpose()?.unwrap_or_default();
        let mut value = before.clone();
        update(&mut value);
        if value == before {
            return Ok(());
        }
        set(&self.core, setting.name, replacement(stored.as_deref(), &before, &value)).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde::Deserialize;

    #[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
    struct State {
        count: u32,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        part: Option<Box<State>>,
    }

    #[test]
    fn a_change_keeps_the_fields_of_a_later_release() {
        type Change<'a> = &'a dyn Fn(&mut State);
        let count = |count| move |state: &mut State| state.count = count;
        let cases: [(&str, Change<'_>, Option<&str>); 6] = [
            (r#"{"count":1}"#, &count(2), Some(r#"{"count":2}"#)),
            (r#"{"count":1}"#, &count(0), None),
            (r#"{"count":1,"later":7}"#, &count(0), Some(r#"{"count":0,"later":7}"#)),
            (
                r#"{"count":1,"part":{"count":1,"later":7}}"#,
                &count(2),
                Some(r#"{"count":2,"part":{"count":1,"later":7}}"#),
            ),
            (
                r#"{"count":1,"part":{"count":1,"later":7}}"#,
                &|state| state.part = Some(Box::default()),
                Some(r#"{"count":1,"part":{"count":0}}"#),
            ),
            (r#"{"count":1,"part":{"count":1}}"#, &|state| state.part = None, Some(r#"{"count":1}"#)),
        ];
        for (stored, change, expected) in cases {
            let before: State = parse("state", stored).unwrap();
            let mut new = before.clone();
            change(&mut new);
            assert_eq!(replacement(Some(stored), &before, &new).as_deref(), expected, "{stored}");
        }
    }
}
