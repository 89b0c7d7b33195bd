//! The stored form of a queue group's settings: a list of tagged values, so a new setting changes no bytes until it is set.

use crate::encoding::{Bad, Field, Reader};
use flotilla_types::sqs::SqsAttributes;
use flotilla_types::{FeatureLevel, Rate, Selector, Share};
use xxhash_rust::xxh3::xxh3_64;

pub use flotilla_types::queue_settings::{Setting, Settings};

/// The level of the settings that follow a `T` in `fields`. Malformed fields have the lowest level; decoding rejects them.
pub(crate) fn settings_level_after<T: Field>(fields: &[u8]) -> FeatureLevel {
    let mut reader = Reader::new(fields);
    let settings: Vec<Setting> =
        T::take(&mut reader).and_then(|_| Field::take(&mut reader)).unwrap_or_default();
    settings.iter().map(Setting::level).max().unwrap_or(FeatureLevel::OLDEST)
}

/// Identifies the filter in a [`super::Command::Skip`].
pub fn filter_hash(settings: &Settings) -> Option<u64> {
    settings.filter.as_ref().map(|filter| xxh3_64(filter.as_bytes()))
}

/// A hash for comparing the copies of several partitions. `None` if nothing is set.
pub fn settings_digest(settings: &Settings) -> Option<u64> {
    (!settings.is_empty()).then(|| {
        let mut encoded = Vec::new();
        settings.put(&mut encoded);
        xxh3_64(&encoded)
    })
}

impl Field for Settings {
    fn put(&self, out: &mut Vec<u8>) {
        self.entries().put(out);
    }

    fn take(reader: &mut Reader<'_>) -> Result<Self, Bad> {
        let entries: Vec<Setting> = Field::take(reader)?;
        let settings = Self::default().with(&entries);
        // Settings have exactly one encoding.
        if settings.entries() == entries {
            Ok(settings)
        } else {
            Err(Bad("unordered or empty queue settings"))
        }
    }
}

macro_rules! encode {
    ($(#[$doc:meta] $tag:literal, $variant:ident, $name:ident: $type:ty, $level:ident, $default:literal, $expected:literal;)+) => {
        impl Field for Setting {
            fn put(&self, out: &mut Vec<u8>) {
                $(if let Self::$variant(value) = self {
                    out.push($tag);
                    value.put(out);
                })+
            }

            fn take(reader: &mut Reader<'_>) -> Result<Self, Bad> {
                match u8::take(reader)? {
                    $($tag => Field::take(reader).map(Self::$variant),)+
                    _ => Err(Bad("a queue setting unknown to this build")),
                }
            }
        }
    };
}
flotilla_types::with_queue_settings!(encode);

impl Field for Rate {
    fn put(&self, out: &mut Vec<u8>) {
        (self.records(), self.period()).put(out);
    }

    fn take(reader: &mut Reader<'_>) -> Result<Self, Bad> {
        Self::new(Field::take(reader)?, Field::take(reader)?).map_err(|_| Bad("an invalid rate"))
    }
}

impl Field for Share {
    fn put(&self, out: &mut Vec<u8>) {
        u32::from(*self).put(out);
    }

    fn take(reader: &mut Reader<'_>) -> Result<Self, Bad> {
        Self::try_from(u32::take(reader)?).map_err(|_| Bad("an invalid share"))
    }
}

impl Field for Selector {
    fn put(&self, out: &mut Vec<u8>) {
        self.to_string().put(out);
    }

    fn take(reader: &mut Reader<'_>) -> Result<Self, Bad> {
        String::take(reader)?.parse().map_err(|_| Bad("an invalid selector"))
    }
}

impl Field for SqsAttributes {
    fn put(&self, out: &mut Vec<u8>) {
        self.to_string().put(out);
    }

    fn take(reader: &mut Reader<'_>) -> Result<Self, Bad> {
        String::take(reader)?.parse().map_err(|_| Bad("invalid SQS attributes"))
    }
}
