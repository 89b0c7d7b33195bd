//! The actions that change the leader and the nodes of one partition.

use crate::action::{Action, Outcome};
use crate::error::Error;
use crate::node_page::{self, LIST, format_ids, names};
use crate::params::Params;
use crate::request::Request;
use crate::topic_page::{self, PARTITIONS, TOPIC};
use crate::ui;
use crate::url::Url;
use flotilla_broker::membership::MovePartition;
use flotilla_broker::routes::PartitionRoute;
use flotilla_types::{NodeId, PartitionId, Reason, TopicName, shell};
use maud::{Markup, html};

const PARTITION: &str = "partition";
const TO: &str = "to";
const PIN: &str = "pin";

struct Target {
    topic: TopicName,
    partition: PartitionId,
}

impl Target {
    fn parse(params: &Params) -> Result<Self, Error> {
        Ok(Self {
            topic: params.required_with(TOPIC, TopicName::new)?,
            partition: PartitionId(params.required(PARTITION)?),
        })
    }

    fn name(&self) -> String {
        format!("{}/{}", self.topic, self.partition)
    }

    fn route(&self, request: &Request) -> Result<PartitionRoute, Error> {
        let topic = request.broker.topic_route(&request.context, &self.topic)?;
        let route = topic.partitions.get(self.partition.get() as usize).cloned();
        route.ok_or_else(|| Error::new(Reason::NotFound, format!("partition {} does not exist", self.name())))
    }
}

fn partitions_page(params: &Params) -> Url {
    Target::parse(params).map_or_else(|_| Url::new(LIST), |target| topic_page::url(PARTITIONS, &target.topic))
}

pub(super) struct Transfer {
    target: Target,
    to: NodeId,
}

impl Action for Transfer {
    const PATH: &'static str = node_page::TRANSFER;
    const TITLE: &'static str = "Transfer leadership";
    const TARGET: &'static [&'static str] = &[TOPIC, PARTITION];
    const IS_DESTRUCTIVE: bool = false;

    async fn fields(request: &Request) -> Result<Option<Markup>, Error> {
        let target = Target::parse(&request.params)?;
        let route = target.route(request)?;
        let leader = route.leader.map(|(node, _)| node);
        let mut nodes = route.replicas;
        nodes.sort_by_key(|node| (Some(*node) == leader, *node));
        let label = |node: NodeId| {
            format!("Node {node}{}", if Some(node) == leader { " (current leader)" } else { "" })
        };
        let options: Vec<_> = nodes.into_iter().map(|node| (node.to_string(), label(node))).collect();
        let options: Vec<_> = options.iter().map(|(id, label)| (id.as_str(), label.as_str())).collect();
        Ok(Some(html! {
            p { "The node becomes the leader and the preferred leader of " (ui::text(&target.name())) ". No data is copied." }
            (ui::select(TO, "New leader", &options, request.params.text(TO).unwrap_or_default()))
        }))
    }

    fn back(params: &Params) -> Url {
        partitions_page(params)
    }

    fn parse(params: &Params) -> Result<Self, Error> {
        Ok(Self { target: Target::parse(params)?, to: params.required_with(TO, node_page::parse_id)? })
    }

    fn name(&self) -> String {
        self.target.name()
    }

    fn command(&self) -> String {
        shell::command("cluster transfer-leader", &[&self.name()], &[("--to", Some(&self.to.to_string()))])
    }

    async fn run(&self, request: &Request) -> Result<Outcome, Error> {
        let Target { topic, partition } = &self.target;
        let state =
            request.broker.transfer_leadership(&request.context, topic, *partition, Some(self.to)).await?;
        let message = if state.leader == Some(self.to) {
            format!("Node {} leads {}", self.to, self.name())
        } else {
            format!("Requested the transfer, but node {} does not lead {} yet", self.to, self.name())
        };
        Ok(Outcome { message, warnings: Vec::new(), next: partitions_page(&request.params) })
    }
}

pub(super) struct Move {
    target: Target,
    to: Vec<NodeId>,
    unpin: bool,
}

impl Move {
    async fn send(&self, request: &Request, validate_only: bool) -> Result<(), Error> {
        let (topic, partition) = (self.target.topic.clone(), self.target.partition);
        let change = MovePartition {
            any_factor: false,
            topic,
            partition,
            to: self.to.clone(),
            unpin: self.unpin,
            validate_only,
        };
        Ok(request.broker.move_partition(&request.context, change).await?)
    }
}

impl Action for Move {
    const PATH: &'static str = node_page::MOVE;
    const TITLE: &'static str = "Move partition";
    const TARGET: &'static [&'static str] = &[TOPIC, PARTITION];
    const IS_DESTRUCTIVE: bool = true;

    async fn fields(request: &Request) -> Result<Option<Markup>, Error> {
        let params = &request.params;
        let target = Target::parse(params)?;
        let current = target.route(request)?.replicas;
        let hint = "One ID for each replica, the preferred leader first.";
        let options = [("true", "Pin it to these nodes"), ("false", "Allow the balancer to move it")];
        Ok(Some(html! {
            p { (ui::text(&target.name())) " is assigned to " (names(&current)) ". It stays available while it moves." }
            (ui::field(TO, "Node IDs").value(&params.text(TO).map_or_else(|| format_ids(&current), str::to_owned)).hint(hint).required())
            (ui::select(PIN, "Afterwards", &options, params.text(PIN).unwrap_or("true")))
        }))
    }

    fn back(params: &Params) -> Url {
        partitions_page(params)
    }

    fn parse(params: &Params) -> Result<Self, Error> {
        Ok(Self {
            target: Target::parse(params)?,
            to: params.required_with(TO, node_page::parse_ids)?,
            unpin: !params.optional::<bool>(PIN)?.unwrap_or(true),
        })
    }

    fn name(&self) -> String {
        self.target.name()
    }

    fn command(&self) -> String {
        let to = format_ids(&self.to);
        let mut options = vec![("--to", Some(to.as_str()))];
        options.extend(self.unpin.then_some(("--unpin", None)));
        shell::command("cluster move", &[&self.name()], &options)
    }

    async fn dry_run(&self, request: &Request) -> Result<Markup, Error> {
        self.send(request, true).await?;
        let shard = self.target.route(request)?.shard;
        let moves =
            request.broker.list_moves(&request.context).await.map(|list| list.moves).unwrap_or_default();
        Ok(html! {
            @for running in moves.iter().filter(|of| of.shard == shard && of.started_at.is_some()) {
                p { "Its move to " (names(&running.to)) " is running, and its data is still on " (names(&running.from)) "." }
            }
            p {
                "The partition will be on " (names(&self.to)) ". It is copied to those that do not have it, "
                "and then deleted from all other nodes."
            }
            p { "Its preferred leader is " (names(self.to.first())) "." }
        })
    }

    async fn run(&self, request: &Request) -> Result<Outcome, Error> {
        self.send(request, false).await?;
        let message = format!("Requested the move of {} to {}", self.name(), names(&self.to));
        Ok(Outcome { message, warnings: Vec::new(), next: Url::new(LIST) })
    }
}
