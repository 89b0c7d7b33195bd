//! The state rows of classic groups.

use super::state::{Classic, Head, Member, Profile, Progress};
use crate::encoding::{Field, fields};
use crate::groups::{Group, Groups, group_id, member_ids, member_key};
use crate::outcome::Broken;
use crate::row::{self, Row, RowKind};
use bytes::Bytes;
use flotilla_types::{GroupId, MemberId, WriteSet};
use std::collections::BTreeMap;
use std::sync::Arc;

fields!(Head { state, generation, protocol_type, protocol, leader });
fields!(Profile { instance, client_id, peer, session_timeout_ms, rebalance_timeout_ms, protocols });
fields!(Progress { waiting, has_synced });

impl Groups {
    /// Appends the rows of all classic groups in key order.
    pub(in crate::groups) fn classic_rows(&self, out: &mut Vec<(Bytes, Bytes)>) {
        let mut changes = WriteSet::default();
        for (id, group) in &self.all {
            if let Some(classic) = group.classic() {
                write_changes(id, None, classic, &mut changes);
            }
        }
        changes.state.sort_by(|a, b| a.key.cmp(&b.key));
        out.extend(changes.state.into_iter().filter_map(|write| Some((write.key, write.value?))));
    }

    pub(in crate::groups) fn load_classic(&mut self, row: &Row<'_>) -> Result<(), Broken> {
        let orphan =
            || Broken::new(format!("state row {:?} belongs to no classic group or member", row.kind));
        if row.kind == RowKind::ClassicGroup {
            let group = self.all.get_mut(&group_id(row)?).filter(|group| group.members.is_empty());
            let classic = Classic { head: row.value()?, ..Classic::default() };
            group.ok_or_else(orphan)?.classic = Some(Box::new(classic));
            return Ok(());
        }
        let (group, id) = member_ids(row)?;
        let classic = self.all.get_mut(&group).and_then(|group| group.classic.as_mut()).ok_or_else(orphan)?;
        match row.kind {
            RowKind::ClassicMember => {
                classic.members.insert(id, Member::new(row.value()?));
            }
            RowKind::ClassicProgress => {
                classic.members.get_mut(&id).ok_or_else(orphan)?.progress = row.value()?;
            }
            RowKind::ClassicAssignment => {
                classic.members.get_mut(&id).ok_or_else(orphan)?.assignment = Arc::new(row.value()?);
            }
            RowKind::ReservedMember => {
                classic.reserved.insert(id, row.value()?);
            }
            _ => return Err(row.misplaced()),
        }
        Ok(())
    }
}

/// Deletes the classic rows of a group, if it has any.
pub(in crate::groups) fn delete_rows(id: &GroupId, group: &Group, changes: &mut WriteSet) {
    if let Some(classic) = group.classic() {
        row::delete(changes, RowKind::ClassicGroup, id.as_str().as_bytes());
        write_members(id, classic, &Classic::default(), changes);
    }
}

/// Writes the rows that differ.
pub(in crate::groups) fn write_changes(
    id: &GroupId,
    before: Option<&Classic>,
    after: &Classic,
    changes: &mut WriteSet,
) {
    if before.is_none_or(|before| before.head != after.head) {
        row::put(changes, RowKind::ClassicGroup, id.as_str().as_bytes(), &after.head);
    }
    write_members(id, before.unwrap_or(&Classic::default()), after, changes);
}

fn write_members(id: &GroupId, before: &Classic, after: &Classic, changes: &mut WriteSet) {
    let members = [&before.members, &after.members];
    write_kind(id, RowKind::ClassicMember, members, |member| &member.profile, changes);
    write_kind(id, RowKind::ClassicProgress, members, |member| &member.progress, changes);
    write_kind(id, RowKind::ClassicAssignment, members, |member| &member.assignment, changes);
    write_kind(id, RowKind::ReservedMember, [&before.reserved, &after.reserved], |timeout| timeout, changes);
}

fn write_kind<T, V: Field + Eq>(
    group: &GroupId,
    kind: RowKind,
    [before, after]: [&BTreeMap<MemberId, T>; 2],
    value: fn(&T) -> &V,
    changes: &mut WriteSet,
) {
    for id in before.keys().filter(|id| !after.contains_key(*id)) {
        row::delete(changes, kind, &member_key(group, id));
    }
    for (id, entry) in after {
        if before.get(id).map(value) != Some(value(entry)) {
            row::put(changes, kind, &member_key(group, id), value(entry));
        }
    }
}
