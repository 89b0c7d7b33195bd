//! The filter of a consumer group: changing it, and admitting only members that apply it.
//!
//! Members send the filter with their fetches, so a client without filter support would receive all records. Support is
//! reported in every heartbeat and is not replicated. The checks before a join and before a change can therefore race,
//! and every assignment is checked again before it is sent.
//!
//! The filter belongs to the group and does not expire: members with different filters would lose records whenever a
//! partition moves, and an expired filter would deliver everything. A member can set it only on an unused group, so `read`
//! cannot change what an existing group receives.

use super::lead::{look, precheck};
use super::memory::MemberKey;
use super::routing::Coordinator;
use super::{Error, FilterRequest, Group, GroupCoordinator, instead};
use crate::context::Context;
use crate::forward::{Component, RequestError, Retry, Wire, declare_request};
use flotilla_filter::check_change;
use flotilla_machine::groups::Command;
use flotilla_raft::Shard;
use flotilla_types::{Failure, GroupEpoch, GroupId, Reason};

declare_request! {
    /// Sets a filter, given as canonical text, or removes it.
    struct SetFilter { group: GroupId, filter: Option<String>, create: bool }
    wire: Wire::group("SetFilter", "Group"),
    leader: Coordinator = |request| Coordinator::of(&request.group),
    retry: |_| Retry::Never,
    handle: |request, groups: &GroupCoordinator| -> Group { groups.set_filter_here(request).await }
}

impl GroupCoordinator {
    pub async fn set_filter(&self, context: &Context, request: SetFilter) -> Result<Group, Error> {
        let updated = self.counted_group(self.call_for(context, request).await)?;
        let filter = updated.filter.as_deref();
        tracing::info!(group = %updated.id, filter, client = %context.client, "group filter set");
        Ok(updated)
    }

    async fn set_filter_here(&self, request: SetFilter) -> Result<Group, Error> {
        let SetFilter { group, filter, create } = request;
        let shard = self.coordinator(&group)?;
        if create {
            self.check_name(&shard, &group, instead::OF_CREATE).await?;
        }
        if filter.is_some() {
            precheck(&shard, |groups| groups.check_no_kafka_members(&group, "set a filter on"))?;
            look(&shard, |groups| {
                check_change(groups.get(&group).and_then(|group| group.filter()), filter.as_deref())
            })?
            .map_err(Error::remote)?;
            self.check_filter_support(&shard, &group)?;
        }
        let command = Command::SetFilter { group: group.clone(), filter, create, now: self.clock.wall() };
        self.decide(&group, &shard, command)
            .await?
            .answer
            .map_err(|refusal| Error::Rules(Box::new(refusal)))?;
        self.describe_here(&group).await
    }

    /// Fails unless all members can apply a filter. Static members that are away are checked when they rejoin.
    fn check_filter_support(&self, shard: &Shard, id: &GroupId) -> Result<(), Error> {
        let members: Vec<_> = look(shard, |groups| {
            let unfiltered = groups.get(id).filter(|group| group.filter().is_none());
            let members = unfiltered.into_iter().flat_map(|group| group.members().iter());
            let present = members.filter(|(_, member)| !member.away());
            present.map(|(name, member)| (name.clone(), member.peer().to_owned())).collect()
        })?;
        for (member, peer) in members {
            let key = MemberKey { shard: shard.id(), group: id.clone(), member: member.clone() };
            let failure = match self.local.memory.supports_filter(&key) {
                Some(true) => continue,
                Some(false) => Failure::new(
                    Reason::UnsupportedVersion,
                    format!(
                        "cannot set a filter on group {id}: the client of member {member} at {peer} does not \
                         support filters; upgrade or stop it"
                    ),
                ),
                None => {
                    let why = format!(
                        "waiting for a heartbeat of member {member} to verify that it supports filters"
                    );
                    return Err(Error::Loading { group: id.clone(), why });
                }
            };
            return Err(Error::remote(failure.with("member_id", member)));
        }
        Ok(())
    }

    /// Stores the filter of a first member, and rejects a member that conflicts with the group's filter.
    pub(super) async fn check_join_filter(
        &self,
        shard: &Shard,
        group: &GroupId,
        request: Option<&FilterRequest>,
    ) -> Result<(), Error> {
        let initial = look(shard, |groups| match request {
            Some(FilterRequest::Require(filter)) if groups.is_unused(group) => Some(filter.clone()),
            Some(FilterRequest::Restore(filter)) if groups.get(group).is_none() => Some(filter.clone()),
            _ => None,
        })?;
        if let Some(filter) = initial {
            if matches!(request, Some(FilterRequest::Require(_))) {
                look(shard, |groups| {
                    check_change(groups.get(group).and_then(|group| group.filter()), Some(&filter))
                })?
                .map_err(Error::remote)?;
            }
            let command = Command::InitFilter { group: group.clone(), filter, now: self.clock.wall() };
            self.decide(group, shard, command)
                .await?
                .answer
                .map_err(|refusal| Error::Rules(Box::new(refusal)))?;
        }
        let check = || {
            look(shard, |groups| match (request, groups.get(group).and_then(|group| group.filter())) {
                (None, Some(current)) => Err(unsupported(group, current)),
                (Some(FilterRequest::Require(requested)), current) if current != Some(requested.as_str()) => {
                    Err(mismatch(group, current, requested))
                }
                _ => Ok(()),
            })
        };
        if check()?.is_ok() {
            return Ok(());
        }
        // A rejection stops the client, so it must not be based on the state of a deposed leader.
        self.settled(group, shard).await?;
        check()?
    }

    /// Removes a member that cannot apply the group's filter, and returns the error for it.
    pub(super) async fn evict_unfiltered(&self, shard: &Shard, key: &MemberKey, filter: &str) -> Error {
        let (group, member, now) = (key.group.clone(), key.member.clone(), self.clock.wall());
        let leave = Command::Leave { group, member, epoch: GroupEpoch(0), temporary: false, now };
        // If this fails, the member is removed when its session expires.
        if self.decide(&key.group, shard, leave).await.is_ok() {
            self.local.memory.forget(key);
        }
        unsupported(&key.group, filter)
    }
}

fn unsupported(group: &GroupId, filter: &str) -> Error {
    let message = format!(
        "group {group} has the filter `{}`, but this client does not support filters; upgrade the client, or run \
         `{}`",
        abbreviate(filter),
        flotilla_types::shell::command("group update", &[group.as_str()], &[("--no-filter", None)])
    );
    Error::remote(Failure::new(Reason::UnsupportedVersion, message).with("group_id", group))
}

fn mismatch(group: &GroupId, current: Option<&str>, requested: &str) -> Error {
    let current =
        current.map_or_else(|| "no filter".to_owned(), |text| format!("the filter `{}`", abbreviate(text)));
    let message = format!(
        "group {group} has {current}, but this member requests `{}`; join without a filter, use another group, or \
         change the group's filter with `{}`",
        abbreviate(requested),
        flotilla_types::shell::command("group update", &[group.as_str()], &[])
    );
    Error::remote(
        Failure::new(Reason::InvalidArgument, message).with("field", "filter").with("group_id", group),
    )
}

/// Errors are sent in HTTP/2 headers, which are too small for two filters of the maximum size.
fn abbreviate(filter: &str) -> String {
    const BYTES_MAX: usize = 256;
    match filter.char_indices().find(|(at, _)| *at >= BYTES_MAX) {
        Some((at, _)) => format!("{}...", &filter[..at]),
        None => filter.to_owned(),
    }
}
