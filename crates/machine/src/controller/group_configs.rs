//! The configs of Kafka share groups. As in Kafka, they can be set before a group exists, and remain when it is deleted.

use super::outcome::{Outcome, Refusal};
use crate::level::shared_limit;
use crate::outcome::Broken;
use crate::row::{self, Row, RowKind};
use bytes::Bytes;
use flotilla_types::{FeatureLevel, GroupId, WriteSet};
use std::collections::BTreeMap;

/// The maximum number of groups that have configs.
pub const CONFIGURED_GROUPS_MAX: usize = 10_000;

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct GroupConfigs(BTreeMap<GroupId, BTreeMap<String, String>>);

impl GroupConfigs {
    pub fn all(&self) -> &BTreeMap<GroupId, BTreeMap<String, String>> {
        &self.0
    }

    pub fn set(
        &mut self,
        group: &GroupId,
        values: &BTreeMap<String, Option<String>>,
        level: FeatureLevel,
        changes: &mut WriteSet,
    ) -> Result<Outcome, Refusal> {
        let limit = shared_limit(CONFIGURED_GROUPS_MAX, level);
        let mut configs = self.0.get(group).cloned().unwrap_or_default();
        configs.retain(|name, _| !values.contains_key(name));
        configs.extend(values.iter().filter_map(|(name, value)| Some((name.clone(), value.clone()?))));
        if configs.is_empty() {
            if self.0.remove(group).is_some() {
                row::delete(changes, RowKind::GroupConfigs, group.as_str().as_bytes());
            }
        } else if self.0.len() >= limit && !self.0.contains_key(group) {
            return Err(Refusal::LimitReached { what: "groups with configs", limit: limit as u64 });
        } else {
            row::put(changes, RowKind::GroupConfigs, group.as_str().as_bytes(), &configs);
            self.0.insert(group.clone(), configs);
        }
        Ok(Outcome::SettingSet)
    }

    pub fn rows(&self, out: &mut Vec<(Bytes, Bytes)>) {
        for (group, configs) in &self.0 {
            out.push(row::row(RowKind::GroupConfigs, group.as_str().as_bytes(), configs));
        }
    }

    pub fn load(&mut self, row: Row<'_>) -> Result<(), Broken> {
        self.0.insert(GroupId::new(&row.id_text()?).map_err(|_| row.bad_key())?, row.value()?);
        Ok(())
    }
}
