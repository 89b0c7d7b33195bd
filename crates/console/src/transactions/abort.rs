//! The action that aborts a transaction. Its URL has the producer's epoch, so it cannot affect a later transaction.

use super::view::{self, View};
use super::{DETAIL, ID, LIST};
use crate::action::{Action, Outcome};
use crate::error::Error;
use crate::params::Params;
use crate::request::Request;
use crate::url::Url;
use crate::{group_page, ui};
use flotilla_broker::transactions::{Holder, Transaction, TransactionState};
use flotilla_types::{ProducerEpoch, ProducerId, Reason, TransactionalId, shell};
use maud::{Markup, html};

const PRODUCER: &str = "producer";
const EPOCH: &str = "epoch";

pub(super) struct Abort(Holder);

impl Abort {
    pub fn url(transaction: &Transaction) -> Url {
        Url::new(Self::PATH)
            .with(ID, &transaction.id)
            .with(PRODUCER, transaction.producer)
            .with(EPOCH, transaction.epoch)
    }
}

impl Action for Abort {
    const PATH: &'static str = "/console/transactions/abort";
    const TITLE: &'static str = "Abort transaction";
    const TARGET: &'static [&'static str] = &[ID, PRODUCER, EPOCH];
    const IS_DESTRUCTIVE: bool = true;

    fn back(params: &Params) -> Url {
        params.text(ID).map_or(Url::new(LIST), |id| Url::new(DETAIL).with(ID, id))
    }

    fn parse(params: &Params) -> Result<Self, Error> {
        Ok(Self(Holder {
            id: params.required_with(ID, TransactionalId::new)?,
            producer: ProducerId(params.required(PRODUCER)?),
            epoch: ProducerEpoch(params.required(EPOCH)?),
        }))
    }

    fn name(&self) -> String {
        self.0.id.to_string()
    }

    fn command(&self) -> String {
        let epoch = self.0.epoch.to_string();
        shell::command("txn abort", &[self.0.id.as_str()], &[("--epoch", Some(epoch.as_str()))])
    }

    async fn dry_run(&self, request: &Request) -> Result<Markup, Error> {
        let Holder { id, producer, epoch } = &self.0;
        let (found, view) =
            futures::future::try_join(view::describe(request, id), View::load(request, Some(id))).await?;
        if (found.state, found.producer, found.epoch) != (TransactionState::Ongoing, *producer, *epoch) {
            let message = format!("the transaction of {id} in epoch {epoch} is not open");
            return Err(with_remedy(Error::new(Reason::InvalidTxnState, message)));
        }
        let (topics, included) = (view::topics(&found), view::included_groups(&found));
        Ok(html! {
            p {
                "The transaction's records, offsets and settlements are discarded. "
                @if found.abort_fences { "Its Kafka producer is fenced, and must be recreated." }
                @else { "Its producer gets an error and can start a new one." }
            }
            (ui::properties(html! {
                (ui::property("Producer", format!("{producer}, epoch {epoch}")))
                (ui::property("Age", view::age(&found, request.clock.wall())))
                @if !topics.is_empty() { (ui::property("Topics", group_page::topic_links(request, topics.into_iter()))) }
                @if !included.is_empty() { (ui::property("Commits for", view::group_links(request, &included))) }
                (ui::property("Blocked groups", view::group_links(request, &view.blocked_groups(id))))
            }))
        })
    }

    async fn run(&self, request: &Request) -> Result<Outcome, Error> {
        let Holder { id, producer, epoch } = self.0.clone();
        let result = request.broker.abort_transaction(&request.context, id, Some((producer, epoch))).await;
        result.map_err(|error| with_remedy(error.into()))?;
        let message = format!("Aborted the transaction of {}", self.0.id);
        Ok(Outcome { message, warnings: Vec::new(), next: Self::back(&request.params) })
    }
}

fn with_remedy(error: Error) -> Error {
    match error.failure.reason {
        Reason::InvalidTxnState => {
            error.with_remedy("It has already ended. Check the list of transactions for a newer one.")
        }
        _ => error,
    }
}
