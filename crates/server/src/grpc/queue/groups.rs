//! Queue groups in the calls about groups.

use super::wire::{group_id, policy_from_wire, policy_to_wire};
use crate::grpc::Api;
use crate::grpc::call::Changes;
use crate::grpc::groups::wire::{group_to_wire as consumers_to_wire, state_to_wire};
use flotilla_broker::forward;
use flotilla_broker::groups::ListGroups;
use flotilla_broker::queue::{ListedQueue, PartitionStats, QueueGroup, UpdateQueue};
use flotilla_broker::{Context, groups};
use flotilla_proto::convert::{self, Invalid, duration_to_wire};
use flotilla_proto::v1;
use flotilla_types::error::Describe;
use flotilla_types::{GroupId, Reason};
use std::collections::BTreeSet;
use tonic::{Request, Response, Status};

/// The only part of a queue group that people set.
const POLICY: &str = "queue_policy";

/// Whether an update is for a queue group: it says so, or it sets what only those have.
pub(in crate::grpc) fn is_for_queue(wire: &v1::UpdateGroupRequest) -> bool {
    let sets_policy =
        wire.update_mask.as_ref().is_some_and(|mask| mask.paths.iter().any(|path| path == POLICY));
    let is_queue = |group: &v1::Group| group.group_type == v1::GroupType::Queue as i32;
    sets_policy || wire.group.as_ref().is_some_and(is_queue)
}

fn update(wire: v1::UpdateGroupRequest) -> Result<UpdateQueue, Invalid> {
    let group = wire.group.ok_or_else(|| Invalid::missing("group"))?;
    let fields = convert::admin::mask_from_wire(wire.update_mask)?;
    if let Some(other) = fields.iter().find(|field| *field != POLICY) {
        let other: String = other.chars().take(64).collect();
        return Err(Invalid::new("update_mask", format!("contains {other:?}, expected only queue_policy")));
    }
    let policy = group.queue_policy.ok_or_else(|| Invalid::missing("group.queue_policy"))?;
    let topics = group.topics.iter().map(|topic| convert::topic_name(topic));
    Ok(UpdateQueue {
        group: group_id(&group.group_id)?,
        topics: topics.collect::<Result<_, _>>()?,
        policy: policy_from_wire(policy)?,
    })
}

impl Api {
    pub(in crate::grpc) async fn update_queue_group(
        &self,
        request: Request<v1::UpdateGroupRequest>,
    ) -> Result<Response<v1::Group>, Status> {
        let (context, update) = self.calls.accept("UpdateGroup", request, update)?;
        let work = async { self.broker.update_queue_group(&context, update).await.map(group_to_wire) };
        self.calls.unary("UpdateGroup", &context, Changes::State, work).await
    }

    /// A page of groups of these types.
    pub(in crate::grpc) async fn list_groups_of(
        &self,
        context: &Context,
        types: &[v1::GroupType],
        list: ListGroups,
    ) -> Result<v1::ListGroupsResponse, groups::Error> {
        let mut pages = Vec::new();
        if types.contains(&v1::GroupType::Consumer) {
            let page = self.broker.list_groups(context, list.clone()).await?;
            let groups = page.groups.into_iter().map(consumers_to_wire).collect();
            pages.push(v1::ListGroupsResponse { groups, next_page_token: page.next_page_token });
        }
        let size = list.size() as usize;
        if types.contains(&v1::GroupType::Queue) {
            let page = self.broker.list_queue_groups(context, list).await;
            let page = page.map_err(|error| forward::Error::Remote(Box::new(error.describe())))?;
            let groups = page.groups.into_iter().map(listed_to_wire).collect();
            pages.push(v1::ListGroupsResponse { groups, next_page_token: page.next_page_token });
        }
        Ok(merged(pages, size))
    }

    /// The answer of a call that exists only for consumer groups. If `group` is a queue group, the error says so.
    pub(in crate::grpc) async fn of_consumers<T>(
        &self,
        group: GroupId,
        answer: impl Future<Output = Result<T, groups::Error>>,
    ) -> Result<T, groups::Error> {
        let answer = answer.await;
        let is_unknown = answer.as_ref().is_err_and(|error| error.describe().reason == Reason::NotFound);
        if is_unknown && self.broker.is_queue_group(&group).await {
            return Err(groups::Error::OtherType(group));
        }
        answer
    }

    /// The queue group of a name that no consumer group has.
    pub(in crate::grpc) async fn queue_group_or(
        &self,
        context: &Context,
        group: &GroupId,
        error: groups::Error,
    ) -> Result<v1::Group, groups::Error> {
        if error.describe().reason != Reason::NotFound {
            return Err(error);
        }
        match self.broker.get_queue_group(context, group).await {
            Ok(found) => found.map(group_to_wire).ok_or(error),
            Err(failed) => Err(forward::Error::Remote(Box::new(failed.describe())).into()),
        }
    }

    /// Deletes the queue group of a name that no consumer group has.
    pub(in crate::grpc) async fn delete_queue_group_or(
        &self,
        context: &Context,
        (group, force): (&GroupId, bool),
        error: groups::Error,
    ) -> Result<(), groups::Error> {
        if error.describe().reason != Reason::NotFound {
            return Err(error);
        }
        let deleted = self.broker.delete_queue_group(context, group, force).await;
        deleted.map_err(|failed| match failed.describe() {
            failure if failure.reason == Reason::NotFound => error,
            failure => forward::Error::Remote(Box::new(failure)).into(),
        })
    }
}

/// Merges pages of several lists, each sorted by name. A page has all groups of its list up to its token.
fn merged(pages: Vec<v1::ListGroupsResponse>, size: usize) -> v1::ListGroupsResponse {
    let tokens = pages.iter().map(|page| &page.next_page_token).filter(|token| !token.is_empty());
    let mut token = tokens.min().cloned().unwrap_or_default();
    let mut groups: Vec<_> = pages.into_iter().flat_map(|page| page.groups).collect();
    groups.retain(|group| token.is_empty() || group.group_id <= token);
    groups.sort_by(|a, b| (&a.group_id, a.group_type).cmp(&(&b.group_id, b.group_type)));
    // Two groups may have one name, and the next page begins after it.
    let cut = (size..groups.len()).find(|end| groups[*end].group_id != groups[end - 1].group_id);
    if let Some(end) = cut {
        groups.truncate(end);
        token.clone_from(&groups[end - 1].group_id);
    }
    v1::ListGroupsResponse { groups, next_page_token: token }
}

fn listed_to_wire(group: ListedQueue) -> v1::Group {
    v1::Group {
        group_id: group.group.to_string(),
        group_type: v1::GroupType::Queue as i32,
        state: state_to_wire(group.state()).into(),
        lag: group.lag.map(|lag| lag as i64),
        topics: group.topics.iter().map(ToString::to_string).collect(),
        ..v1::Group::default()
    }
}

fn group_to_wire(group: QueueGroup) -> v1::Group {
    use v1::group::State;
    let summaries = || group.partitions.iter().map(|partition| partition.summary.as_ref().ok());
    let is_used = summaries().flatten().any(|summary| summary.depth.acquired > 0);
    let state = if is_used { State::Stable } else { State::Empty };
    let topics: BTreeSet<_> = group.partitions.iter().map(|partition| partition.topic.to_string()).collect();
    v1::Group {
        group_id: group.group.to_string(),
        group_type: v1::GroupType::Queue as i32,
        state: state.into(),
        lag: summaries().map(|summary| Some(summary?.depth.total() as i64)).sum(),
        topics: topics.into_iter().collect(),
        positions: group.partitions.iter().map(position_to_wire).collect(),
        queue_policy: Some(policy_to_wire(&group.policy)),
        warnings: group
            .warnings
            .iter()
            .map(|of| v1::group::Warning { topic: of.topic.to_string(), message: of.message.clone() })
            .collect(),
        ..v1::Group::default()
    }
}

/// -1 where something is not known.
fn position_to_wire(partition: &PartitionStats) -> v1::group::Position {
    let position = v1::group::Position {
        topic: partition.topic.to_string(),
        partition: partition.partition.get() as i32,
        committed_offset: -1,
        end_offset: -1,
        lag: -1,
        ..v1::group::Position::default()
    };
    let Ok(summary) = &partition.summary else { return position };
    v1::group::Position {
        end_offset: summary.end.get() as i64,
        lag: summary.depth.total() as i64,
        time_lag: summary.depth.oldest_age.map(duration_to_wire),
        start_offset: summary.start.get() as i64,
        acquired: summary.depth.acquired as i64,
        delayed: summary.depth.delayed as i64,
        blocked_keys: summary.depth.blocked as i64,
        dead_lettered: summary.dead_letters as i64,
        ..position
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn page(groups: &[(&str, v1::GroupType)], next_page_token: &str) -> v1::ListGroupsResponse {
        let group = |(name, of): &(&str, v1::GroupType)| v1::Group {
            group_id: (*name).to_owned(),
            group_type: (*of).into(),
            ..v1::Group::default()
        };
        let groups = groups.iter().map(group).collect();
        v1::ListGroupsResponse { groups, next_page_token: next_page_token.to_owned() }
    }

    #[test]
    fn two_lists_are_one_and_no_group_is_left_out_between_two_pages() {
        use v1::GroupType::{Consumer, Queue};
        let consumers = |token| page(&[("a", Consumer), ("c", Consumer), ("d", Consumer)], token);
        let queues = |token| page(&[("b", Queue), ("c", Queue)], token);
        let all = [("a", Consumer), ("b", Queue), ("c", Consumer), ("c", Queue), ("d", Consumer)];
        assert_eq!(merged(vec![consumers(""), queues("")], 9), page(&all, ""));
        assert_eq!(merged(vec![consumers(""), queues("")], 2), page(&all[..2], "b"));
        assert_eq!(merged(vec![consumers(""), queues("")], 3), page(&all[..4], "c"), "one name is one place");
        // What comes after "c" may be missing in the second list.
        assert_eq!(merged(vec![consumers("d"), queues("c")], 9), page(&all[..4], "c"));
        // None of a page passed the filter.
        assert_eq!(merged(vec![page(&[], "b"), page(&[], "")], 9), page(&[], "b"));
        assert_eq!(merged(vec![consumers("d")], 3), consumers("d"));
    }
}
