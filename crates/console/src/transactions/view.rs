//! Loads transactions together with the records and groups that they block.

use crate::error::{Error, read_within};
use crate::group_page::{self, LOAD_TIMEOUT};
use crate::partial;
use crate::request::Request;
use crate::ui::{self, Tone};
use flotilla_broker::monitor::{OpenTransactions, TopicReaders};
use flotilla_broker::transactions::{Transaction, TransactionState};
use flotilla_types::{GroupId, TimestampMs, TopicName, TransactionalId};
use maud::{Markup, html};
use std::collections::BTreeSet;

pub(super) struct View {
    pub open: OpenTransactions,
    pub readers: TopicReaders,
}

impl View {
    pub async fn load(request: &Request, only: Option<&TransactionalId>) -> Result<Self, Error> {
        let Request { broker, context, .. } = request;
        let (open, readers) =
            futures::future::join(broker.open_transactions(context, only), broker.topic_readers(context))
                .await;
        Ok(Self { open: open?, readers: readers? })
    }

    pub fn warning(&self) -> Markup {
        html! {
            @if self.open.is_partial {
                (partial::incomplete(&self.open.missing, "Transactions and blocked records may be missing."))
            } @else if self.readers.is_partial {
                (partial::incomplete(&self.readers.missing, "Blocked groups may be missing."))
            }
        }
    }

    pub fn blocked_records(&self, id: &TransactionalId) -> u64 {
        self.open.blocked.get(id).into_iter().flatten().map(|(_, range)| range.end - range.start).sum()
    }

    /// The groups that read a topic in which the transaction has records.
    pub fn blocked_groups(&self, id: &TransactionalId) -> BTreeSet<&GroupId> {
        let topics: BTreeSet<_> =
            self.open.blocked.get(id).into_iter().flatten().map(|((topic, _), _)| topic).collect();
        topics
            .into_iter()
            .filter_map(|topic| self.readers.topics.get(topic))
            .flat_map(|groups| groups.keys())
            .collect()
    }
}

/// The current or last transaction of an ID, from its coordinator.
pub(super) async fn describe(request: &Request, id: &TransactionalId) -> Result<Transaction, Error> {
    let query = request.broker.get_transaction(&request.context, id.clone());
    let responder = format!("the coordinator of {id}");
    read_within(LOAD_TIMEOUT, &responder, query).await
}

pub(super) fn topics(transaction: &Transaction) -> BTreeSet<&TopicName> {
    transaction.partitions.iter().map(|(topic, _)| topic).collect()
}

/// The groups whose offsets or settlements are part of the transaction.
pub(super) fn included_groups(transaction: &Transaction) -> BTreeSet<&GroupId> {
    transaction.groups.iter().chain(transaction.settlements.iter().map(|counts| &counts.group)).collect()
}

pub(super) fn group_links(request: &Request, groups: &BTreeSet<&GroupId>) -> Markup {
    if groups.is_empty() { ui::missing() } else { group_page::links(request, groups.iter().copied()) }
}

pub(super) fn age(transaction: &Transaction, now: TimestampMs) -> Markup {
    transaction.started_at.map_or_else(ui::missing, |start| group_page::interval(start, now.max(start)))
}

pub(super) fn badge(state: TransactionState) -> Markup {
    match state {
        TransactionState::Empty => ui::badge(Tone::Neutral, "Idle"),
        TransactionState::Ongoing => ui::badge(Tone::Info, "Open"),
        TransactionState::PrepareCommit => ui::badge(Tone::Info, "Committing"),
        TransactionState::PrepareAbort => ui::badge(Tone::Warning, "Aborting"),
        TransactionState::CompleteCommit => ui::badge(Tone::Good, "Committed"),
        TransactionState::CompleteAbort => ui::badge(Tone::Neutral, "Aborted"),
    }
}
