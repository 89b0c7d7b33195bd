//! One paginated list of consumer groups and queue groups.

use crate::groups::Group;
use crate::queue::manager::policy::PolicyDto;
use crate::queue::{ListedQueue, QueueGroup};
pub use flotilla_types::api::GroupType;

/// An entry of a [`GroupList`].
#[derive(Clone, Debug, PartialEq)]
pub enum ListedGroup {
    /// A consumer group, without members and positions.
    Consumer(Group),
    /// A queue group.
    Queue(ListedQueue),
}

/// A page of groups of both types.
#[derive(Clone, Debug, PartialEq)]
pub struct GroupList {
    /// Ordered by name, then by type.
    pub groups: Vec<ListedGroup>,
    /// Empty on the last page.
    pub next_page_token: String,
    /// Whether queue groups may be missing, because a partition has no leader that responds.
    pub is_partial: bool,
}

impl ListedGroup {
    fn name(&self) -> &str {
        match self {
            Self::Consumer(group) => group.id.as_str(),
            Self::Queue(queue) => queue.group.as_str(),
        }
    }

    fn sort_key(&self) -> (&str, GroupType) {
        (self.name(), if matches!(self, Self::Consumer(_)) { GroupType::Consumer } else { GroupType::Queue })
    }
}

impl GroupList {
    /// Merges one page from each of several sorted lists. Each page contains all groups of its list up to its token.
    pub(super) fn merge(pages: Vec<Self>, size: usize) -> Self {
        let tokens = pages.iter().map(|page| &page.next_page_token).filter(|token| !token.is_empty());
        let mut token = tokens.min().cloned().unwrap_or_default();
        let is_partial = pages.iter().any(|page| page.is_partial);
        let mut groups: Vec<_> = pages.into_iter().flat_map(|page| page.groups).collect();
        groups.retain(|group| token.is_empty() || group.name() <= token.as_str());
        groups.sort_by(|a, b| a.sort_key().cmp(&b.sort_key()));
        // The next page starts after a name, so two groups with the same name must be on the same page.
        let cut = (size..groups.len()).find(|end| groups[*end].name() != groups[end - 1].name());
        if let Some(end) = cut {
            groups.truncate(end);
            groups[end - 1].name().clone_into(&mut token);
        }
        Self { groups, next_page_token: token, is_partial }
    }
}

/// Summarizes a queue group's partitions. The lag is unknown if one partition's leader did not respond.
impl From<&QueueGroup> for ListedQueue {
    fn from(queue: &QueueGroup) -> Self {
        let summaries = || queue.partitions.iter().map(|partition| partition.summary.as_ref().ok());
        Self {
            group: queue.group.clone(),
            topics: queue.topics.clone(),
            is_used: summaries().flatten().any(|summary| summary.depth.acquired > 0 || summary.workers > 0),
            workers: queue.status().members,
            lag: summaries().map(|summary| Some(summary?.depth.total())).sum(),
            paused_until: queue.paused_until(),
            policy: Some(PolicyDto {
                policy: queue.policy.clone(),
                paused_until: None,
                settings: Vec::new(),
            }),
            warnings: queue.warnings.clone(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::groups::GroupState;
    use flotilla_types::{GroupId, NodeId};
    use std::collections::BTreeSet;

    fn page(groups: &[(&str, GroupType)], next_page_token: &str) -> GroupList {
        let group = |(name, of): &(&str, GroupType)| {
            let id = GroupId::new(name).unwrap();
            match of {
                GroupType::Consumer => ListedGroup::Consumer(Group {
                    id,
                    state: GroupState::Empty,
                    group_epoch: 0,
                    assignor: String::new(),
                    coordinator: NodeId(1),
                    member_count: 0,
                    members: Vec::new(),
                    positions: Vec::new(),
                    lag: None,
                    topics: Vec::new(),
                    paused_until: None,
                    filter: None,
                    committed_topics: Vec::new(),
                }),
                GroupType::Queue => ListedGroup::Queue(ListedQueue {
                    group: id,
                    topics: BTreeSet::new(),
                    is_used: false,
                    workers: 0,
                    lag: None,
                    paused_until: None,
                    policy: None,
                    warnings: Vec::new(),
                }),
            }
        };
        GroupList {
            groups: groups.iter().map(group).collect(),
            next_page_token: next_page_token.to_owned(),
            is_partial: false,
        }
    }

    #[test]
    fn merged_pages_omit_no_group() {
        use GroupType::{Consumer, Queue};
        let merge = GroupList::merge;
        let consumers = |token| page(&[("a", Consumer), ("c", Consumer), ("d", Consumer)], token);
        let queues = |token| page(&[("b", Queue), ("c", Queue)], token);
        let all = [("a", Consumer), ("b", Queue), ("c", Consumer), ("c", Queue), ("d", Consumer)];
        assert_eq!(merge(vec![consumers(""), queues("")], 9), page(&all, ""));
        assert_eq!(merge(vec![consumers(""), queues("")], 2), page(&all[..2], "b"));
        assert_eq!(merge(vec![consumers(""), queues("")], 3), page(&all[..4], "c"), "a name is not split");
        // The second list may have more groups after "c".
        assert_eq!(merge(vec![consumers("d"), queues("c")], 9), page(&all[..4], "c"));
        // The filter rejected every group of a page.
        assert_eq!(merge(vec![page(&[], "b"), page(&[], "")], 9), page(&[], "b"));
        assert_eq!(merge(vec![consumers("d")], 3), consumers("d"));
    }
}
