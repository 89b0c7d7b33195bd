//! The wire form of topic settings.

/// For `#[serde(with = ...)]` on a topic's settings: a JSON object with one field per setting that is set, and a second
/// one for a retention. Nodes ignore unknown fields, so senders check the feature level first (`validate::level`).
pub(super) mod config {
    use flotilla_types::topic::{Entry, Kind, Retention, SETTINGS, Setting, TopicSettings, Value};
    use serde::{Deserialize, Deserializer, Serializer};
    use serde_json::{Map, Value as Json};
    use std::time::Duration;

    const UNLIMITED: Option<Value> = Some(Value::Retention(Retention::Unlimited));

    pub fn serialize<S: Serializer>(config: &TopicSettings, to: S) -> Result<S::Ok, S::Error> {
        to.collect_map(write(&config.entries()))
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<TopicSettings, D::Error> {
        let fields = Map::<String, Json>::deserialize(from)?;
        let entries = SETTINGS.iter().map(|setting| read(setting, &fields).map(|value| (setting, value)));
        entries.collect::<Result<TopicSettings, _>>().map_err(serde::de::Error::custom)
    }

    pub(super) fn write(entries: &[Entry]) -> Vec<(String, Json)> {
        let mut fields = Vec::new();
        for &(setting, value) in entries {
            let json = match value {
                None => continue,
                Some(Value::Retention(Retention::Unlimited)) => Json::Null,
                Some(Value::Retention(Retention::For(time)) | Value::Duration(time)) => {
                    Json::from(time.as_millis() as u64)
                }
                Some(Value::SizeLimit(limit) | Value::CountLimit(limit)) => Json::from(limit),
                Some(Value::Size(bytes)) => Json::from(bytes),
                Some(Value::Ratio(ratio)) => Json::from(ratio),
                Some(Value::Bool(flag)) => Json::from(flag),
                Some(
                    text @ (Value::Subject(_)
                    | Value::SchemaCheck(_)
                    | Value::Cleanup(_)
                    | Value::SchemaFraming(_)
                    | Value::KeyHash(_)
                    | Value::Message(_)
                    | Value::Subjects(_)),
                ) => Json::from(text.to_string()),
            };
            fields.push((key(setting), json));
            if setting.kind == Kind::Retention {
                fields.push((unlimited_key(setting), Json::Bool(value == UNLIMITED)));
            }
        }
        fields
    }

    pub(super) fn read(setting: &Setting, fields: &Map<String, Json>) -> serde_json::Result<Option<Value>> {
        if fields.get(&unlimited_key(setting)) == Some(&Json::Bool(true)) {
            return Ok(UNLIMITED);
        }
        let Some(json) = fields.get(&key(setting)).filter(|json| !json.is_null()) else { return Ok(None) };
        Ok(Some(match setting.kind {
            Kind::Retention => {
                Value::Retention(Retention::For(Duration::from_millis(u64::deserialize(json)?)))
            }
            Kind::Duration => Value::Duration(Duration::from_millis(u64::deserialize(json)?)),
            Kind::SizeLimit => Value::SizeLimit(u64::deserialize(json)?),
            Kind::CountLimit => Value::CountLimit(u64::deserialize(json)?),
            Kind::Size => Value::Size(u32::deserialize(json)?),
            Kind::Ratio => Value::Ratio(f64::deserialize(json)?),
            Kind::Bool => Value::Bool(bool::deserialize(json)?),
            Kind::Subject
            | Kind::SchemaCheck
            | Kind::Cleanup
            | Kind::SchemaFraming
            | Kind::KeyHash
            | Kind::Message
            | Kind::Subjects => {
                return setting.parse(&String::deserialize(json)?).map_err(serde::de::Error::custom);
            }
        }))
    }

    fn key(setting: &Setting) -> String {
        match setting.kind {
            Kind::Retention | Kind::Duration => format!("{}_ms", setting.name),
            Kind::SizeLimit
            | Kind::Size
            | Kind::Ratio
            | Kind::Bool
            | Kind::CountLimit
            | Kind::Subject
            | Kind::SchemaCheck
            | Kind::Cleanup
            | Kind::SchemaFraming
            | Kind::KeyHash
            | Kind::Message
            | Kind::Subjects => setting.name.to_owned(),
        }
    }

    fn unlimited_key(setting: &Setting) -> String {
        format!("{}_unlimited", setting.name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admin::validate;
    use crate::testing::{self, Node};
    use flotilla_types::error::Describe;
    use flotilla_types::topic::{Entry, Retention, SETTINGS, Setting, TopicSettings, Value};
    use flotilla_types::{FeatureLevel, Reason};
    use serde::{Deserialize, Serialize};
    use std::time::Duration;

    /// A size that a later build adds to the table.
    static ADDED: Setting = Setting { name: "added", level: FeatureLevel::LATEST.next(), ..SETTINGS[2] };

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Wire(#[serde(with = "config")] TopicSettings);

    fn with_added(value: Option<Value>) -> Vec<Entry> {
        let mut entries = TopicSettings::default().entries();
        entries.push((&ADDED, value));
        entries
    }

    #[test]
    fn settings_survive_the_wire() {
        let sent = Wire(TopicSettings {
            retention: Some(Retention::Unlimited),
            dedup_window: Some(Duration::from_secs(60)),
            ..TopicSettings::default()
        });
        let json = serde_json::to_string(&sent).unwrap();
        assert_eq!(json, r#"{"retention_ms":null,"retention_unlimited":true,"dedup_window_ms":60000}"#);
        let with_nulls = json.replace('}', r#","retention_bytes":null,"trace_sample_ratio":null}"#);
        for json in [json, with_nulls] {
            assert_eq!(serde_json::from_str::<Wire>(&json).unwrap(), sent);
        }
    }

    #[test]
    fn a_new_setting_is_sent_only_if_it_is_set() {
        assert_eq!(config::write(&with_added(None)), config::write(&TopicSettings::default().entries()));
        for value in [None, Some(Value::Size(7))] {
            let fields: serde_json::Map<_, _> = config::write(&with_added(value)).into_iter().collect();
            assert_eq!(config::read(&ADDED, &fields).unwrap(), value);
            let received: Wire = serde_json::from_value(fields.into()).unwrap();
            assert_eq!(received.0, TopicSettings::default(), "this build ignores it");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_new_setting_is_not_forwarded_below_its_level() {
        let node = Node::start(testing::config()).await;
        assert_eq!(validate::level(&node.broker.core, &with_added(None)), Ok(()));
        let error = validate::level(&node.broker.core, &with_added(Some(Value::Size(7)))).unwrap_err();
        assert_eq!(error.describe().reason, Reason::UnsupportedVersion);
    }
}
