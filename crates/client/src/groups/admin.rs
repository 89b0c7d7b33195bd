//! Group administration: listing groups, describing members and resetting offsets. Any node accepts these
//! calls.
//!
//! The calls are methods of [`crate::Admin`].

use super::coordinator::groups;
use super::event::TopicPartition;
use super::handle::CommitOffset;
use crate::admin::Admin;
use crate::call::{Repeat, anywhere};
use crate::error::{Error, Result};
use flotilla_filter::Filter;
use flotilla_proto::convert::log::filter_to_wire;
use flotilla_proto::v1;
use flotilla_types::{Offset, PartitionId, TimestampMs, TopicName};

mod view;

pub use view::{
    Finding, Group, GroupDescription, GroupOffset, GroupState, GroupType, Member, MemberState, Move, Plan,
    Position,
};

/// Items per page of a list; the lists here are gathered whole.
const PAGE_SIZE: i32 = 1_000;

/// The `tracing` target of the warnings that a list may be incomplete.
pub const PARTIAL_RESULTS: &str = "flotilla_client::partial";

/// The target of an offset reset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SeekTo {
    /// The earliest retained record.
    Earliest,
    /// The end of the partition.
    Latest,
    /// The first record appended at or after this time (milliseconds since the Unix epoch).
    Time(TimestampMs),
    /// Shift the offset by this many records. Negative values move it backwards.
    ShiftBy(i64),
    /// The committed offsets of another group.
    LikeGroup(String),
    /// Explicit offsets.
    Offsets(Vec<CommitOffset>),
}

impl Admin {
    /// Lists consumer groups and queue groups, sorted by name, without members and positions. `filter` uses
    /// the API's syntax, such as `state=STABLE lag>1000 topic=orders`. An empty filter matches all groups. If queue
    /// groups may be missing, a warning is logged to [`PARTIAL_RESULTS`].
    pub async fn groups(&self, filter: &str) -> Result<Vec<Group>> {
        self.list_groups(filter, &[v1::GroupType::Consumer as i32, v1::GroupType::Queue as i32]).await
    }

    /// Lists all queue groups with their topics, sorted by name.
    pub async fn queue_groups(&self) -> Result<Vec<Group>> {
        self.list_groups("", &[v1::GroupType::Queue as i32]).await
    }

    async fn list_groups(&self, filter: &str, group_types: &[i32]) -> Result<Vec<Group>> {
        Ok(self.list_wire_groups(filter, group_types).await?.into_iter().map(Group::from_wire).collect())
    }

    pub(crate) async fn list_wire_groups(&self, filter: &str, group_types: &[i32]) -> Result<Vec<v1::Group>> {
        let (mut found, mut is_partial) = (Vec::new(), false);
        let mut page_token = String::new();
        loop {
            let request = v1::ListGroupsRequest {
                page_size: PAGE_SIZE,
                page_token,
                filter: filter.to_owned(),
                group_types: group_types.to_vec(),
            };
            let answer = anywhere(self.inner(), Repeat::Freely, |channel| {
                let request = request.clone();
                async move { groups(channel).list_groups(request).await }
            });
            let page = answer.await?;
            if page.partial && !std::mem::replace(&mut is_partial, true) {
                tracing::warn!(target: PARTIAL_RESULTS, "queue groups may be missing, because a partition has no leader that responds");
            }
            found.extend(page.groups);
            page_token = page.next_page_token;
            if page_token.is_empty() {
                return Ok(found);
            }
        }
    }

    /// Returns a group with its members and positions.
    pub async fn group(&self, group: &str) -> Result<Group> {
        Ok(self.describe_group(group).await?.group)
    }

    /// Like [`Self::group`], but also returns the group's settings.
    pub async fn describe_group(&self, group: &str) -> Result<GroupDescription> {
        let request = v1::GetGroupRequest { group_id: group.to_owned() };
        let answer = anywhere(self.inner(), Repeat::Freely, |channel| {
            let request = request.clone();
            async move { groups(channel).get_group(request).await }
        });
        Ok(GroupDescription::from_wire(answer.await?))
    }

    /// Pauses a group until the given time (milliseconds since the Unix epoch), or resumes it if `until` is
    /// `None`.
    pub async fn pause_group(&self, group: &str, until: Option<TimestampMs>) -> Result<Group> {
        let paused_until = until.map(|ms| prost_types::Timestamp {
            seconds: ms.div_euclid(1_000),
            nanos: (ms.rem_euclid(1_000) * 1_000_000) as i32,
        });
        let group = v1::Group { group_id: group.to_owned(), paused_until, ..Default::default() };
        Ok(self.update_group_field(group, "paused_until").await?.group)
    }

    /// Sets the filter of an existing consumer group or queue group, or removes it if `filter` is `None`. The change
    /// applies from the group's current positions. Use [`Self::seek_group`] to receive records that were skipped.
    pub async fn set_group_filter(&self, group: &str, filter: Option<&Filter>) -> Result<GroupDescription> {
        let filter = filter.map(filter_to_wire);
        self.update_group_field(
            v1::Group { group_id: group.to_owned(), filter, ..Default::default() },
            "filter",
        )
        .await
    }

    /// Sets the filter of a consumer group, and creates the group if it does not exist.
    pub async fn upsert_group_filter(&self, group: &str, filter: &Filter) -> Result<GroupDescription> {
        let group = v1::Group {
            group_id: group.to_owned(),
            group_type: v1::GroupType::Consumer as i32,
            filter: Some(filter_to_wire(filter)),
            ..Default::default()
        };
        self.update_group_field(group, "filter").await
    }

    async fn update_group_field(&self, group: v1::Group, field: &str) -> Result<GroupDescription> {
        let request = v1::UpdateGroupRequest {
            group: Some(group),
            update_mask: Some(prost_types::FieldMask { paths: vec![field.to_owned()] }),
        };
        let answer = anywhere(self.inner(), Repeat::IdempotentChange, |channel| {
            let request = request.clone();
            async move { groups(channel).update_group(request).await }
        });
        Ok(GroupDescription::from_wire(answer.await?))
    }

    /// Deletes a group and its offsets. A group that has members is deleted only with `force`.
    pub async fn delete_group(&self, group: &str, force: bool) -> Result<()> {
        let request = v1::DeleteGroupRequest { group_id: group.to_owned(), force };
        let answer = anywhere(self.inner(), Repeat::WhileNothingHappened, |channel| {
            let request = request.clone();
            async move { groups(channel).delete_group(request).await }
        });
        answer.await.map(drop)
    }

    /// Deletes a group's committed offsets for the given partitions of a topic, or for all of them if none
    /// are given. Fails while a member subscribes to the topic. Returns the number of deleted offsets.
    pub async fn delete_group_offsets(
        &self,
        group: &str,
        topic: &str,
        partitions: &[PartitionId],
    ) -> Result<u32> {
        let request = delete_offsets_request(group, topic, partitions);
        let answer = anywhere(self.inner(), Repeat::WhileNothingHappened, |channel| {
            let request = request.clone();
            async move { groups(channel).delete_offsets(request).await }
        });
        Ok(answer.await?.deleted.unsigned_abs())
    }

    /// Resets a group's committed offsets for the given partitions, or for all its partitions if none are
    /// given. The group may be active, in which case its members reload their positions. With
    /// `validate_only`, returns the plan without applying it.
    ///
    /// The call is not retried after an unknown outcome, because a retry would report the new offsets as the
    /// previous ones.
    pub async fn seek_group(
        &self,
        group: &str,
        partitions: &[TopicPartition],
        to: &SeekTo,
        validate_only: bool,
    ) -> Result<Plan> {
        let repeat = if validate_only { Repeat::Freely } else { Repeat::WhileNothingHappened };
        let request = seek_request(group, partitions, to, validate_only);
        let answer = anywhere(self.inner(), repeat, |channel| {
            let request = request.clone();
            async move { groups(channel).seek_group(request).await }
        });
        Ok(Plan::from_wire(answer.await?))
    }

    /// Returns a group's committed offsets for the given partitions, or for all partitions if none are given.
    /// Partitions without a committed offset are omitted. Fails if any offset cannot be fetched.
    pub async fn group_offsets(
        &self,
        group: &str,
        partitions: &[TopicPartition],
    ) -> Result<Vec<GroupOffset>> {
        let request = v1::FetchOffsetsRequest {
            group_id: group.to_owned(),
            partitions: partitions.iter().map(partition_to_wire).collect(),
            require_stable: false,
            member_epoch: None,
        };
        let answer = anywhere(self.inner(), Repeat::Freely, |channel| {
            let request = request.clone();
            async move { groups(channel).fetch_offsets(request).await }
        });
        let answer = answer.await?;
        if let Some(failed) = answer.errors.into_iter().next() {
            let what = format!("committed offset of {}/{}", failed.topic.escape_default(), failed.partition);
            let error =
                failed.error.map_or_else(|| Error::outcome_unknown("no reason was given"), Error::from_wire);
            return Err(error.context(what));
        }
        answer.offsets.into_iter().map(GroupOffset::from_wire).collect()
    }

    /// Returns the reasons why a group is not making progress. The result is empty if it is making progress.
    pub async fn explain_group(&self, group: &str) -> Result<Vec<Finding>> {
        let request = v1::ExplainGroupRequest { group_id: group.to_owned() };
        let answer = anywhere(self.inner(), Repeat::Freely, |channel| {
            let request = request.clone();
            async move { groups(channel).explain_group(request).await }
        });
        Ok(answer.await?.findings.into_iter().map(Finding::from_wire).collect())
    }
}

pub(crate) fn delete_offsets_request(
    group: &str,
    topic: &str,
    partitions: &[PartitionId],
) -> v1::DeleteOffsetsRequest {
    v1::DeleteOffsetsRequest {
        group_id: group.to_owned(),
        topic: topic.to_owned(),
        partitions: partitions.iter().map(|partition| partition.get() as i32).collect(),
    }
}

pub(crate) fn seek_request(
    group: &str,
    partitions: &[TopicPartition],
    to: &SeekTo,
    validate_only: bool,
) -> v1::SeekGroupRequest {
    use v1::seek_group_request::{OffsetList, To};
    let to = match to {
        SeekTo::Earliest => To::Earliest(true),
        SeekTo::Latest => To::Latest(true),
        SeekTo::Time(ms) => To::Time(prost_types::Timestamp {
            seconds: ms.div_euclid(1_000),
            nanos: (ms.rem_euclid(1_000) * 1_000_000) as i32,
        }),
        SeekTo::ShiftBy(records) => To::ShiftBy(*records),
        SeekTo::LikeGroup(other) => To::LikeGroup(other.clone()),
        SeekTo::Offsets(offsets) => {
            To::Offsets(OffsetList { offsets: offsets.iter().map(offset_to_wire).collect() })
        }
    };
    v1::SeekGroupRequest {
        group_id: group.to_owned(),
        partitions: partitions.iter().map(partition_to_wire).collect(),
        validate_only,
        to: Some(to),
    }
}

fn partition_to_wire(partition: &TopicPartition) -> v1::TopicPartition {
    v1::TopicPartition {
        topic: partition.topic.as_str().to_owned(),
        partition: partition.partition.get() as i32,
    }
}

fn offset_to_wire(offset: &CommitOffset) -> v1::OffsetCommit {
    v1::OffsetCommit {
        topic: offset.topic.clone(),
        partition: offset.partition.get() as i32,
        committed_offset: offset.offset.get() as i64,
        metadata: offset.metadata.clone(),
        ..Default::default()
    }
}

/// A partition as an answer names it.
fn partition_from_wire(topic: &str, partition: i32) -> Result<TopicPartition> {
    let what = || format!("invalid response: partition {}/{partition}", topic.escape_default());
    Ok(TopicPartition {
        topic: TopicName::new(topic)
            .map_err(|error| Error::outcome_unknown(format!("{}: {error}", what())))?,
        partition: PartitionId(u32::try_from(partition).map_err(|_| Error::outcome_unknown(what()))?),
    })
}

fn offset_from_wire(offset: i64) -> Option<Offset> {
    u64::try_from(offset).ok().map(Offset)
}
