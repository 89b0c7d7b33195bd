//! Transactional ids by name, page by page, from all coordinators.

use super::lead::{look, show};
use super::request::State;
use super::routing::Coordinator;
use super::{Error, ListTransactions, Transaction, TransactionCoordinator, TransactionPage};
use crate::context::Context;
use crate::core::{PAGE_MAX, merge_pages, page_size};
use crate::forward::{Component, RequestError, Retry, Wire, declare_request};
use flotilla_types::{ShardId, TimestampMs, TopicName, TransactionalId};
use futures::future::try_join_all;
use percent_encoding::percent_decode_str;
use serde::{Deserialize, Serialize};
use std::str::FromStr;
use std::time::Duration;

/// Which ones: all conditions must hold.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Filter {
    state: Option<State>,
    topic: Option<TopicName>,
    group: Option<String>,
    /// Its transaction began longer ago than this.
    older: Option<Duration>,
}

impl FromStr for Filter {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let mut filter = Self::default();
        for word in text.split([' ', ',']).filter(|word| !word.is_empty()) {
            let known = if let Some(name) = word.strip_prefix("state=") {
                filter.state = State::ALL.into_iter().find(|state| state.name().eq_ignore_ascii_case(name));
                filter.state.is_some()
            } else if let Some(name) = word.strip_prefix("topic=") {
                filter.topic = TopicName::new(name).ok();
                filter.topic.is_some()
            } else if let Some(name) = word.strip_prefix("group=") {
                filter.group = percent_decode_str(name).decode_utf8().ok().map(String::from);
                filter.group.is_some()
            } else if let Some(age) = word.strip_prefix("age>") {
                filter.older = flotilla_types::duration::parse(age).ok();
                filter.older.is_some()
            } else {
                false
            };
            if !known {
                let expected = "expected state=ONGOING|PREPARE_COMMIT|..., topic=<name>, group=<name>, age><time as in 5m>";
                return Err(Error::invalid("filter", word, expected));
            }
        }
        Ok(filter)
    }
}

impl Filter {
    fn passes(&self, transaction: &Transaction, now: TimestampMs) -> bool {
        let age = |since: TimestampMs| Duration::from_millis(now.saturating_sub(since).max(0) as u64);
        self.state.is_none_or(|state| state == transaction.state)
            && self
                .topic
                .as_ref()
                .is_none_or(|topic| transaction.partitions.iter().any(|(name, _)| name == topic))
            && self.group.as_ref().is_none_or(|group| transaction.groups.iter().any(|g| g.as_str() == group))
            && self.older.is_none_or(|older| transaction.started_at.is_some_and(|since| age(since) > older))
    }
}

declare_request! {
    /// Lists the transactional ids of one coordinator that pass the filter, ordered by id.
    struct ListShard { coordinator: ShardId, after: Option<TransactionalId>, limit: u32, filter: String }
    wire: Wire::transaction("List", "Listed"),
    leader: Coordinator = |request| Coordinator { id: label(), shard: Some(request.coordinator) },
    retry: |_| Retry::Safe,
    handle: |request, transactions: &TransactionCoordinator| -> Listed {
        let ListShard { coordinator, after, limit, filter } = request;
        transactions.list_transactions_here(coordinator, after, limit, &filter).await
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Listed {
    transactions: Vec<Transaction>,
    more: bool,
}

/// Replaces the id in the errors of a listing.
fn label() -> TransactionalId {
    TransactionalId::new("all").expect("it is a valid name")
}

impl TransactionCoordinator {
    pub async fn list_transactions(
        &self,
        context: &Context,
        list: ListTransactions,
    ) -> Result<TransactionPage, Error> {
        self.counted_transaction(self.try_list_transactions(context, list).await)
    }

    async fn try_list_transactions(
        &self,
        context: &Context,
        list: ListTransactions,
    ) -> Result<TransactionPage, Error> {
        self.serving().map_err(Error::quarantined)?;
        list.filter.parse::<Filter>()?;
        let after = match list.page_token.as_str() {
            "" => None,
            token => Some(TransactionalId::new(token).map_err(|_| {
                Error::invalid("page_token", token, "expected the next_page_token of a previous response")
            })?),
        };
        let size = page_size(list.page_size);
        let coordinators: Vec<ShardId> = self.routes().coordinators.iter().map(|c| c.shard).collect();
        if coordinators.is_empty() {
            let why = "coordinators are not assigned to nodes yet".to_owned();
            return Err(Error::Loading { id: label(), why });
        }
        let requests = coordinators.into_iter().map(|shard| {
            let (after, filter) = (after.clone(), list.filter.clone());
            self.call_for(context, ListShard { coordinator: shard, after, limit: size, filter })
        });
        let pages = try_join_all(requests).await?.into_iter().map(|page| (page.transactions, page.more));
        let (transactions, next_page_token) = merge_pages(pages, size, |transaction| transaction.id.as_str());
        Ok(TransactionPage { transactions, next_page_token })
    }

    /// The ids of all coordinators that this node leads. Fails while one has no leader, because no node would list it.
    pub(crate) async fn list_led(&self) -> Result<Vec<Transaction>, Error> {
        let routes = self.routes();
        let confirmed =
            self.confirmed_shards(routes.coordinators.iter().map(|route| route.shard).collect()).await;
        let mut listed = Vec::new();
        for route in &routes.coordinators {
            if let Some(shard) = confirmed.get(&route.shard) {
                look(shard, |all| {
                    listed.extend(all.iter().map(|(id, found)| show(&routes, self.info.id, id, found)));
                })?;
            } else if route.leader.is_none_or(|(node, _)| node == self.info.id) {
                return Err(Error::Loading {
                    id: label(),
                    why: format!("shard {} has no leader", route.shard),
                });
            }
        }
        listed.sort_by(|a, b| a.id.cmp(&b.id));
        Ok(listed)
    }

    async fn list_transactions_here(
        &self,
        id: ShardId,
        after: Option<TransactionalId>,
        limit: u32,
        filter: &str,
    ) -> Result<Listed, Error> {
        let filter: Filter = filter.parse()?;
        let shard = self.led(id).ok_or_else(|| Error::NotCoordinator { id: label(), leader: None })?;
        self.confirmed(&label(), &shard).await?;
        let limit = limit.clamp(1, PAGE_MAX) as usize;
        let (routes, now) = (self.routes(), self.clock.wall());
        let mut found: Vec<Transaction> = look(&shard, |transactions| {
            let after = |id: &TransactionalId| after.as_ref().is_none_or(|after| id > after);
            let all = transactions.iter().filter(|(id, _)| after(id));
            let shown = all.map(|(id, found)| show(&routes, self.info.id, id, found));
            shown.filter(|found| filter.passes(found, now)).take(limit + 1).collect()
        })?;
        let more = found.len() > limit;
        found.truncate(limit);
        Ok(Listed { transactions: found, more })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn filters_read_as_they_are_documented() {
        let filter: Filter = "state=ongoing, age>5m topic=orders".parse().unwrap();
        let topic = TopicName::new("orders").ok();
        let older = Some(Duration::from_secs(300));
        assert_eq!(filter, Filter { state: Some(State::Ongoing), topic, older, group: None });
        assert_eq!("".parse::<Filter>().unwrap(), Filter::default());
        let group = "group=a%20b%2Cc%252C+é".parse::<Filter>().unwrap().group;
        assert_eq!(group.as_deref(), Some("a b,c%2C+é"));
        for bad in ["state=OPEN", "group=%FF", "age>x", "age=5m", "topic=a/b", "ongoing"] {
            assert!(bad.parse::<Filter>().is_err(), "{bad}");
        }
    }
}
