//! The encoding of a topic's settings in commands and rows.
//!
//! Settings are stored by position, in the order of [`SETTINGS`], up to the highest feature level among those that are
//! set. A level above the base level is written first. A new setting therefore changes no bytes until it is set.

use crate::encoding::{Bad, Field, Reader};
use crate::level::BASE;
use flotilla_types::topic::{
    Cleanup, Entry, KeyHash, Kind, Retention, SETTINGS, Setting, SubjectPatterns, TopicSettings, Value,
};
use flotilla_types::{FeatureLevel, MessageName, SchemaCheck, SchemaFraming, SubjectName};
use std::time::Duration;

/// Precedes the level. Without it, the first byte is the presence flag of the first setting, 0 or 1.
const LEVEL_MARKER: u8 = 2;
const WRONG_LEVEL: Bad = Bad("a feature level that does not match its topic settings");

impl Field for TopicSettings {
    fn put(&self, out: &mut Vec<u8>) {
        put(&self.entries(), out);
    }

    fn take(reader: &mut Reader<'_>) -> Result<Self, Bad> {
        Ok(take(SETTINGS, reader)?.into_iter().collect())
    }
}

/// Returns the level that the settings after a `T` in `fields` require. Malformed fields have the lowest level; decoding
/// rejects them.
pub(crate) fn level_after<T: Field>(fields: &[u8]) -> FeatureLevel {
    let mut reader = Reader::new(fields);
    T::take(&mut reader).and_then(|_| take_level(&mut reader)).unwrap_or(BASE).max(FeatureLevel::OLDEST)
}

/// The level that introduced a setting, which is part of its encoding. The table does not distinguish levels below the oldest.
fn introduced_at(setting: &Setting) -> FeatureLevel {
    match setting.name {
        "retention" | "retention_bytes" | "max_batch_bytes" | "dedup_window" | "trace_sample_ratio" => BASE,
        "max_backlog" => FeatureLevel(7),
        "schema_subject" | "schema_check" => FeatureLevel(8),
        "cleanup" | "tombstone_retention" | "min_compaction_lag" => FeatureLevel(14),
        "max_retention_delay"
        | "schema_framing"
        | "schema_message"
        | "schema_extra_subjects"
        | "local_retention"
        | "local_retention_bytes"
        | "archive" => FeatureLevel(15),
        _ => setting.level,
    }
}

/// A duration of 0 is invalid below level 18.
fn stored_level(entries: &[Entry]) -> FeatureLevel {
    let has_zero = entries.iter().any(|(_, value)| *value == Some(Value::Duration(Duration::ZERO)));
    let set = entries.iter().filter(|(_, value)| value.is_some()).map(|(setting, _)| introduced_at(setting));
    set.chain(has_zero.then_some(FeatureLevel::V0_5)).max().unwrap_or(BASE)
}

fn put(entries: &[Entry], out: &mut Vec<u8>) {
    let level = stored_level(entries);
    if level > BASE {
        out.push(LEVEL_MARKER);
        level.get().put(out);
    }
    for &(_, value) in entries.iter().filter(|(setting, _)| introduced_at(setting) <= level) {
        value.is_some().put(out);
        match value {
            None => {}
            Some(Value::Retention(retention)) => retention.limit().put(out),
            Some(Value::Duration(time)) => time.put(out),
            Some(Value::SizeLimit(limit) | Value::CountLimit(limit)) => limit.put(out),
            Some(Value::Size(bytes)) => bytes.put(out),
            Some(Value::Ratio(ratio)) => ratio.put(out),
            Some(Value::Bool(flag)) => flag.put(out),
            Some(Value::Subject(name)) => SubjectName::from(name).put(out),
            Some(Value::SchemaCheck(check)) => (check == SchemaCheck::Body).put(out),
            Some(Value::Cleanup(cleanup)) => (cleanup as u8).put(out),
            Some(Value::KeyHash(hash)) => (hash as u8).put(out),
            Some(Value::SchemaFraming(framing)) => (framing as u8).put(out),
            Some(Value::Message(name) | Value::Subjects(name)) => name.as_str().to_owned().put(out),
        }
    }
}

fn take(table: &'static [Setting], reader: &mut Reader<'_>) -> Result<Vec<Entry>, Bad> {
    let level = take_level(reader)?;
    let mut entries = Vec::with_capacity(table.len());
    for setting in table {
        let is_set = introduced_at(setting) <= level && bool::take(reader)?;
        entries.push((setting, if is_set { Some(take_value(setting.kind, reader)?) } else { None }));
    }
    // A configuration has exactly one encoding.
    if stored_level(&entries) == level { Ok(entries) } else { Err(WRONG_LEVEL) }
}

fn take_level(reader: &mut Reader<'_>) -> Result<FeatureLevel, Bad> {
    if !reader.skip(LEVEL_MARKER) {
        return Ok(BASE);
    }
    let level = FeatureLevel(u32::take(reader)?);
    if level > BASE { Ok(level) } else { Err(WRONG_LEVEL) }
}

fn take_value(kind: Kind, reader: &mut Reader<'_>) -> Result<Value, Bad> {
    Ok(match kind {
        Kind::Retention => {
            let limit: Option<Duration> = Field::take(reader)?;
            Value::Retention(limit.map_or(Retention::Unlimited, Retention::For))
        }
        Kind::Duration => Value::Duration(Field::take(reader)?),
        Kind::SizeLimit => Value::SizeLimit(Field::take(reader)?),
        Kind::CountLimit => Value::CountLimit(Field::take(reader)?),
        Kind::Size => Value::Size(Field::take(reader)?),
        Kind::Ratio => Value::Ratio(Field::take(reader)?),
        Kind::Bool => Value::Bool(Field::take(reader)?),
        Kind::Subject => Value::Subject(SubjectName::take(reader)?.into()),
        Kind::Cleanup => {
            let cleanup = Cleanup::ALL.get(usize::from(u8::take(reader)?)).copied();
            Value::Cleanup(cleanup.ok_or(Bad("a cleanup policy unknown to this build"))?)
        }
        Kind::KeyHash => {
            let hash = KeyHash::ALL.get(usize::from(u8::take(reader)?)).copied();
            Value::KeyHash(hash.ok_or(Bad("a partitioner unknown to this build"))?)
        }
        Kind::SchemaFraming => {
            let framing = SchemaFraming::ALL.get(usize::from(u8::take(reader)?)).copied();
            Value::SchemaFraming(framing.ok_or(Bad("a schema framing unknown to this build"))?)
        }
        Kind::Message => {
            let name = MessageName::new(&String::take(reader)?);
            Value::Message(name.map_err(|_| Bad("an invalid message name"))?.into())
        }
        Kind::Subjects => {
            let list = SubjectPatterns::new(&String::take(reader)?);
            Value::Subjects(list.map_err(|_| Bad("an invalid list of subjects"))?.into())
        }
        Kind::SchemaCheck => {
            Value::SchemaCheck(if bool::take(reader)? { SchemaCheck::Body } else { SchemaCheck::Id })
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::level;
    use flotilla_types::{StateWrite, WriteSet};

    const NEXT: FeatureLevel = FeatureLevel::LATEST.next();
    /// The table of a later build: the five base settings and an additional size.
    static LATER: [Setting; 6] = {
        let added = Setting { name: "added", level: NEXT, ..SETTINGS[2] };
        [SETTINGS[0], SETTINGS[1], SETTINGS[2], SETTINGS[3], SETTINGS[4], added]
    };
    /// `max_batch_bytes` is 4096.
    const OLD: [u8; 9] = [0, 0, 1, 0, 16, 0, 0, 0, 0];

    fn entries(added: Option<Value>) -> Vec<Entry> {
        LATER.iter().zip([None, None, Some(Value::Size(4096)), None, None, added]).collect()
    }

    fn encode(entries: &[Entry]) -> Vec<u8> {
        let mut out = Vec::new();
        put(entries, &mut out);
        out
    }

    fn decode(table: &'static [Setting], bytes: &[u8]) -> Result<Vec<Entry>, Bad> {
        let mut reader = Reader::new(bytes);
        let entries = take(table, &mut reader)?;
        reader.end().map(|()| entries)
    }

    fn with_level(level: FeatureLevel, added: &[u8]) -> Vec<u8> {
        [&[LEVEL_MARKER][..], &level.get().to_le_bytes()[..], &OLD[..], added].concat()
    }

    /// The levels of `CreateTopic`, `UpdateTopic` and a topic's row with these settings.
    fn levels(config: &[u8]) -> [FeatureLevel; 3] {
        let after = |prefix: &[u8]| [prefix, config].concat();
        let row = StateWrite { key: vec![34_u8].into(), value: Some(after(b"\x01\x01\0\0\0t").into()) };
        [
            level::of_command(&after(b"\x01\x24\x01\0\0\0t")),
            level::of_command(&after(b"\x01\x25\x02\0\0\0\0\0\0\0")),
            level::of_changes(&WriteSet { state: [row].into_iter().collect(), ..WriteSet::default() }),
        ]
    }

    #[test]
    fn a_new_setting_changes_no_bytes_until_it_is_set() {
        assert_eq!(decode(&LATER, &OLD), Ok(entries(None)));
        assert_eq!(encode(&entries(None)), OLD);
        assert_eq!(levels(&OLD), [FeatureLevel::OLDEST; 3]);
    }

    #[test]
    fn a_new_setting_that_is_set_requires_its_level() {
        let entries = entries(Some(Value::Size(7)));
        let bytes = encode(&entries);
        assert_eq!(bytes, with_level(NEXT, &[1, 7, 0, 0, 0]));
        assert_eq!(decode(&LATER, &bytes), Ok(entries));
        assert_eq!(levels(&bytes), [NEXT; 3]);
        assert_eq!(decode(&LATER[..5], &bytes), Err(WRONG_LEVEL));
    }

    #[test]
    fn cleanup_policies_have_stable_numbers() {
        for (cleanup, number) in [(Cleanup::Compact, 1), (Cleanup::CompactDelete, 2)] {
            let settings = TopicSettings { cleanup: Some(cleanup), ..TopicSettings::default() };
            let bytes = encode(&settings.entries());
            assert_eq!(TopicSettings::take(&mut Reader::new(&bytes)), Ok(settings));
            assert_eq!(levels(&bytes), [FeatureLevel::OLDEST; 3]);
            let earlier = bytes.strip_suffix(&[1, number, 0, 0]).unwrap();
            let unknown = decode(SETTINGS, &[earlier, &[1, 3, 0, 0][..]].concat());
            assert_eq!(unknown, Err(Bad("a cleanup policy unknown to this build")));
        }
    }

    #[test]
    fn a_level_that_no_setting_requires_is_rejected() {
        assert_eq!(decode(&LATER, &with_level(NEXT, &[0])), Err(WRONG_LEVEL));
        assert_eq!(decode(&LATER, &with_level(BASE, &[])), Err(WRONG_LEVEL));
    }
}
