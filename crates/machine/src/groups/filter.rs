//! A consumer group's filter. It is stored as text and never parsed here, so a change to the parser cannot make
//! replicas diverge.

use super::group::Group;
use super::membership::all_members;
use super::outcome::{Answer, Cause};
use super::reconcile::Touched;
use super::refusal::Refusal;
use super::{Groups, Step};
use crate::row::{self, RowKind};
use flotilla_types::GroupId;

impl Group {
    /// The canonical text of the filter that all members apply.
    pub fn filter(&self) -> Option<&str> {
        self.filter.as_deref()
    }
}

impl Groups {
    /// Whether the group is missing, or has no members, offsets or filter.
    pub fn is_unused(&self, id: &GroupId) -> bool {
        self.all.get(id).is_none_or(|group| {
            group.member_count() == 0
                && group.offsets.is_empty()
                && group.filter.is_none()
                && !self.is_pending(id)
        })
    }

    pub(super) fn init_filter(
        &mut self,
        step: &mut Step<'_>,
        id: &GroupId,
        filter: &str,
    ) -> Result<Answer, Refusal> {
        if self.is_unused(id) {
            self.set_filter(step, id, Some(filter), true)
        } else {
            Ok(Answer::Configured)
        }
    }

    pub(super) fn set_filter(
        &mut self,
        step: &mut Step<'_>,
        id: &GroupId,
        filter: Option<&str>,
        create: bool,
    ) -> Result<Answer, Refusal> {
        match self.all.get(id) {
            Some(group) if group.filter() == filter => return Ok(Answer::Configured),
            Some(_) => self.check_no_kafka_members(id, "set a filter on")?,
            None if create && filter.is_some() => self.check_new_group()?,
            None => return Err(Refusal::GroupUnknown { group: id.clone() }),
        }
        let group = self.all.entry(id.clone()).or_insert_with(|| Group::after(*step.last_epoch));
        group.filter = filter.map(str::to_owned);
        if let Some(filter) = &group.filter {
            row::put(step.changes, RowKind::GroupFilter, id.as_str().as_bytes(), filter);
        } else {
            row::delete(step.changes, RowKind::GroupFilter, id.as_str().as_bytes());
            if group.members.is_empty() {
                // Without a filter, the group can expire again.
                group.head.empty_since.get_or_insert(step.now);
            }
        }
        // Assignment epochs do not change, so members keep their positions and their commits stay valid.
        let mut touched = Touched::new(step.at);
        group.begin_epoch(&mut touched);
        for member in all_members(group) {
            group.revise(&member, &mut touched);
        }
        self.conclude(step, id, Cause::FilterChanged, touched);
        Ok(Answer::Configured)
    }
}
