//! The action that cancels the move of a partition.

use crate::action::{Action, Outcome};
use crate::error::Error;
use crate::node_page::names;
use crate::params::Params;
use crate::request::Request;
use crate::url::{HOME, Url};
use flotilla_broker::membership::{CancelMoves, MoveDescription};
use flotilla_types::format::size;
use flotilla_types::{PartitionId, TopicName, shell};
use maud::{Markup, html};

pub(crate) struct CancelMove {
    topic: TopicName,
    partition: PartitionId,
}

impl CancelMove {
    pub fn url(topic: &TopicName, partition: PartitionId) -> Url {
        Url::new(Self::PATH).with("topic", topic).with("partition", partition)
    }
}

impl Action for CancelMove {
    const PATH: &'static str = "/console/moves/cancel";
    const TITLE: &'static str = "Cancel move";
    const TARGET: &'static [&'static str] = &["topic", "partition"];
    const IS_DESTRUCTIVE: bool = true;

    fn back(_: &Params) -> Url {
        Url::new(HOME)
    }

    fn parse(params: &Params) -> Result<Self, Error> {
        Ok(Self {
            topic: params.required_with("topic", TopicName::new)?,
            partition: PartitionId(params.required("partition")?),
        })
    }

    fn name(&self) -> String {
        format!("{}/{}", self.topic, self.partition)
    }

    fn command(&self) -> String {
        shell::command("cluster moves", &[], &[("--cancel", Some(&self.name()))])
    }

    async fn dry_run(&self, request: &Request) -> Result<Markup, Error> {
        let list = request.broker.list_moves(&request.context).await?;
        let partition = Some((self.topic.clone(), self.partition));
        Ok(match list.moves.iter().find(|listed| listed.partition == partition) {
            Some(running) => effects(running),
            None if list.total > list.moves.len() as u64 => {
                html! { "If the partition is moving, it returns to its previous nodes." }
            }
            None => html! { "The partition is not moving, so there is nothing to cancel." },
        })
    }

    async fn run(&self, request: &Request) -> Result<Outcome, Error> {
        let cancel = CancelMoves { partition: Some((self.topic.clone(), self.partition)) };
        let cancelled = request.broker.cancel_moves(&request.context, cancel).await?;
        let message = match cancelled.shards {
            0 => format!("Nothing was cancelled, because {} is not moving", self.name()),
            _ => format!("Cancelled the move of {}", self.name()),
        };
        Ok(Outcome { message, warnings: cancelled.warnings, next: Url::new(HOME) })
    }
}

fn effects(running: &MoveDescription) -> Markup {
    html! {
        p { "The partition stops moving to " (names(&running.to)) " and returns to " (names(&running.from)) "." }
        p { "No records are lost. The partial copy (" (size(running.copied_bytes)) ") is discarded." }
    }
}
