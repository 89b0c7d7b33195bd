//! The optional settings of a queue group. A [`super::Policy`] is replaced as a whole, whereas each of these is changed
//! by itself, so a client that does not know a setting cannot clear it.
//!
//! They are stored as a list of tagged values, so a new setting changes no bytes until it is set.

use crate::encoding::{Bad, Field, Reader};
use xxhash_rust::xxh3::xxh3_64;

/// The settings of a group. Each partition has its own copy.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Settings {
    /// The canonical text of the filter. Only the leader parses it.
    pub filter: Option<String>,
}

/// The new value of one setting. `None` removes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Setting {
    /// See [`Settings::filter`].
    Filter(Option<String>),
}

impl Settings {
    /// Whether nothing is set.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Returns the settings with these changes applied.
    #[must_use]
    pub fn with(mut self, changes: &[Setting]) -> Self {
        for change in changes {
            match change {
                Setting::Filter(filter) => self.filter.clone_from(filter),
            }
        }
        self
    }

    /// The settings that are set, in the order of their tags.
    pub fn entries(&self) -> Vec<Setting> {
        self.filter.iter().map(|filter| Setting::Filter(Some(filter.clone()))).collect()
    }

    /// Identifies the filter in a [`super::Command::Skip`].
    pub fn filter_hash(&self) -> Option<u64> {
        self.filter.as_ref().map(|filter| xxh3_64(filter.as_bytes()))
    }

    /// A hash for comparing the copies of several partitions. `None` if nothing is set.
    pub fn digest(&self) -> Option<u64> {
        (!self.is_empty()).then(|| {
            let mut encoded = Vec::new();
            self.put(&mut encoded);
            xxh3_64(&encoded)
        })
    }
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

impl Field for Setting {
    fn put(&self, out: &mut Vec<u8>) {
        match self {
            Self::Filter(filter) => {
                out.push(1);
                filter.put(out);
            }
        }
    }

    fn take(reader: &mut Reader<'_>) -> Result<Self, Bad> {
        match u8::take(reader)? {
            1 => Field::take(reader).map(Self::Filter),
            _ => Err(Bad("a queue setting unknown to this build")),
        }
    }
}
