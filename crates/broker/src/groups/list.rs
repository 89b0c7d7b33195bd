//! Groups by name, page by page, from all coordinators.

use super::describe::{Stand, Timed, Total, by_id, stands};
use super::lead::look;
use super::routing::Coordinator;
use super::{Error, Group, GroupCoordinator, GroupPage, GroupState, ListGroups};
use crate::context::Context;
use crate::core::{PAGE_MAX, merge_pages, page_size};
use crate::forward::{Component, RequestError, Retry, Wire, declare_request};
use flotilla_types::comparison::Comparison;
use flotilla_types::{GroupId, ShardId, TopicName};
use futures::future::try_join_all;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::str::FromStr;

/// All states that the contract has. Some of them no group of this version is ever in.
const STATES: [&str; 5] = ["EMPTY", "ASSIGNING", "RECONCILING", "STABLE", "DEAD"];

/// So many records are not consumed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Lag(Comparison, u64);

impl Lag {
    fn parse(text: &str) -> Option<Self> {
        let (comparison, records) = Comparison::split(text).ok()?;
        Some(Self(comparison, records.parse().ok()?))
    }

    fn may_hold(self, lag: Option<u64>) -> bool {
        self.0.may_hold(lag.as_ref(), &self.1)
    }
}

/// Which groups: all conditions must hold.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Filter {
    /// One of [`STATES`].
    state: Option<&'static str>,
    topic: Option<TopicName>,
    lag: Option<Lag>,
}

impl FromStr for Filter {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let mut filter = Self::default();
        for word in text.split([' ', ',']).filter(|word| !word.is_empty()) {
            let known = if let Some(name) = word.strip_prefix("state=") {
                filter.state = STATES.into_iter().find(|state| state.eq_ignore_ascii_case(name));
                filter.state.is_some()
            } else if let Some(name) = word.strip_prefix("topic=") {
                filter.topic = TopicName::new(name).ok();
                filter.topic.is_some()
            } else if let Some(condition) = word.strip_prefix("lag") {
                filter.lag = Lag::parse(condition);
                filter.lag.is_some()
            } else {
                false
            };
            if !known {
                let expected = format!(
                    "expected state={}, topic=<name>, or lag with > >= < <= or = and a number of records",
                    STATES.join("|")
                );
                return Err(Error::invalid("filter", word, expected));
            }
        }
        Ok(filter)
    }
}

impl Filter {
    /// Whether a queue group passes, but for its lag.
    pub fn takes(&self, state: GroupState, topics: &BTreeSet<TopicName>) -> bool {
        self.state.is_none_or(|wanted| wanted == state.name())
            && self.topic.as_ref().is_none_or(|topic| topics.contains(topic))
    }

    /// Whether lags have to be counted.
    pub fn asks_for_lag(&self) -> bool {
        self.lag.is_some()
    }

    /// Whether a lag passes; `None` = it is unknown.
    pub fn takes_lag(&self, lag: Option<u64>) -> bool {
        self.lag.is_none_or(|bound| bound.may_hold(lag))
    }
}

impl ListGroups {
    /// How many groups a page has at most.
    pub fn size(&self) -> u32 {
        page_size(self.page_size)
    }

    /// The group that the page before ended with.
    pub(crate) fn after(&self) -> Result<Option<GroupId>, Error> {
        let token = self.page_token.as_str();
        let wrong =
            |_| Error::invalid("page_token", token, "expected the next_page_token of a previous response");
        if token.is_empty() { Ok(None) } else { GroupId::new(token).map(Some).map_err(wrong) }
    }
}

declare_request! {
    /// Lists the groups of one coordinator that pass the filter, ordered by name.
    struct ListShard { coordinator: ShardId, after: Option<GroupId>, limit: u32, filter: String }
    wire: Wire::group("List", "Listed"),
    leader: Coordinator = |request| Coordinator { id: label(), shard: Some(request.coordinator) },
    retry: |_| Retry::Safe,
    handle: |request, groups: &GroupCoordinator| -> Listed {
        groups.list_here(request.coordinator, request.after, request.limit, &request.filter).await
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Listed {
    groups: Vec<Group>,
    more: bool,
}

/// Replaces the group's name in the errors of a listing.
fn label() -> GroupId {
    GroupId::new("all").expect("it is a valid name")
}

impl GroupCoordinator {
    pub async fn list_groups(&self, context: &Context, list: ListGroups) -> Result<GroupPage, Error> {
        self.counted_group(self.try_list_groups(context, list).await)
    }

    async fn try_list_groups(&self, context: &Context, list: ListGroups) -> Result<GroupPage, Error> {
        self.serving().map_err(Error::quarantined)?;
        list.filter.parse::<Filter>()?;
        let (after, size) = (list.after()?, list.size());
        let coordinators: Vec<ShardId> = self.routes().coordinators.iter().map(|c| c.shard).collect();
        if coordinators.is_empty() {
            let why = "coordinators are not assigned to nodes yet".to_owned();
            return Err(Error::Loading { group: label(), why });
        }
        let requests = coordinators.into_iter().map(|shard| {
            let (after, filter) = (after.clone(), list.filter.clone());
            self.call_for(context, ListShard { coordinator: shard, after, limit: size, filter })
        });
        let pages = try_join_all(requests).await?.into_iter().map(|page| (page.groups, page.more));
        let (groups, next_page_token) = merge_pages(pages, size, |group| group.id.as_str());
        Ok(GroupPage { groups, next_page_token })
    }

    async fn list_here(
        &self,
        id: ShardId,
        after: Option<GroupId>,
        limit: u32,
        filter: &str,
    ) -> Result<Listed, Error> {
        let filter: Filter = filter.parse()?;
        let shard =
            self.led_coordinator(id).ok_or_else(|| Error::NotCoordinator { group: label(), leader: None })?;
        self.settled(&label(), &shard).await?;
        let limit = limit.clamp(1, PAGE_MAX) as usize;
        let routes = self.routes();
        let ids = by_id(&routes);
        // Only the partitions' leaders know the lag: they are asked once, for all groups that pass the other
        // filters.
        let most = if filter.lag.is_some() { usize::MAX } else { limit + 1 };
        let mut found: Vec<(Group, Vec<Stand>)> = look(&shard, |groups| {
            groups
                .iter()
                .filter(|(name, _)| after.as_ref().is_none_or(|after| *name > after))
                .map(|(name, group)| {
                    let committed: BTreeSet<_> = group.offsets().keys().map(|(id, _)| *id).collect();
                    let committed_topics =
                        committed.iter().filter_map(|id| ids.get(id).copied()).cloned().collect();
                    (Group { committed_topics, ..self.summary(groups, name, group) }, group)
                })
                .filter(|(group, _)| filter.state.is_none_or(|state| state == group.state.name()))
                .filter(|(group, _)| {
                    let reads =
                        |topic| group.topics.contains(topic) || group.committed_topics.contains(topic);
                    filter.topic.as_ref().is_none_or(reads)
                })
                .take(most)
                .map(|(group, rules)| {
                    let wanted = filter.lag.is_some();
                    (group, if wanted { stands(groups, rules, (&routes, &ids)) } else { Vec::new() })
                })
                .collect()
        })?;
        if let Some(lag) = filter.lag {
            let all: Vec<Stand> = found.iter().flat_map(|(_, stands)| stands.clone()).collect();
            let mut positions = self.positions(&all, Timed::No).await.into_iter();
            found.retain_mut(|(group, stands)| {
                let of_it: Vec<_> = positions.by_ref().take(stands.len()).collect();
                group.lag = Total::of(&of_it).whole();
                lag.may_hold(group.lag)
            });
        }
        let more = found.len() > limit;
        Ok(Listed { groups: found.into_iter().take(limit).map(|(group, _)| group).collect(), more })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn filters_read_as_they_are_documented() {
        let filter: Filter = "state=stable, topic=orders lag>1000".parse().unwrap();
        assert_eq!(
            filter,
            Filter {
                state: Some("STABLE"),
                topic: TopicName::new("orders").ok(),
                lag: Some(Lag(Comparison::More, 1000))
            }
        );
        assert_eq!("".parse::<Filter>().unwrap(), Filter::default());
        for state in ["empty", "ASSIGNING", "Reconciling", "STABLE", "dead"] {
            assert!(format!("state={state}").parse::<Filter>().is_ok(), "{state}");
        }
        for bad in ["state=GREEN", "lag>x", "lag", "lag>", "lag!=1", "topic=a/b", "stable"] {
            let told = bad.parse::<Filter>().unwrap_err().to_string();
            assert!(told.contains(bad) && told.contains("EMPTY|ASSIGNING|RECONCILING|STABLE|DEAD"), "{told}");
        }
    }

    #[test]
    fn every_sign_compares_and_what_is_unknown_may_only_be_more() {
        let total = |known, unknown| Total { known, unknown, longest: None };
        for (text, below, at, above, unknown) in [
            (">5", false, false, true, true),
            (">=5", false, true, true, true),
            ("<5", true, false, false, false),
            ("<=5", true, true, false, false),
            ("=5", false, true, false, false),
        ] {
            let lag = Lag::parse(text).unwrap();
            let holds =
                [total(4, 0), total(5, 0), total(6, 0), total(5, 1)].map(|of| lag.may_hold(of.whole()));
            assert_eq!(holds, [below, at, above, unknown], "{text}");
        }
    }
}
