//! The action that deletes a topic.

use super::fields::{self, ID};
use super::totals::Totals;
use crate::action::{Action, Outcome};
use crate::error::Error;
use crate::params::Params;
use crate::request::Request;
use crate::topic_page::{self, TOPIC};
use crate::ui;
use crate::url::Url;
use flotilla_types::{TopicId, TopicName, shell};
use maud::{Markup, html};

const GROUPS_SHOWN: usize = 10;

pub(super) struct Delete {
    topic: TopicName,
    /// From the dry run.
    id: Option<TopicId>,
}

impl Action for Delete {
    const PATH: &'static str = "/console/topics/delete";
    const TITLE: &'static str = "Delete topic";
    const TARGET: &'static [&'static str] = &[TOPIC];
    const IS_DESTRUCTIVE: bool = true;

    fn back(params: &Params) -> Url {
        fields::back(params, topic_page::SETTINGS)
    }

    fn parse(params: &Params) -> Result<Self, Error> {
        Ok(Self { topic: params.required_with(TOPIC, TopicName::new)?, id: fields::parse_id(params)? })
    }

    fn name(&self) -> String {
        self.topic.to_string()
    }

    fn command(&self) -> String {
        shell::command("topic delete", &[self.topic.as_str()], &[])
    }

    async fn dry_run(&self, request: &Request) -> Result<Markup, Error> {
        let Request { broker, context, .. } = request;
        let (topic, lags) =
            futures::future::join(broker.get_topic(context, &self.topic), broker.group_lags(context)).await;
        let (topic, lags) = (topic?, lags?);
        let totals = Totals::of(&topic.partitions);
        let groups: Vec<&str> = lags
            .groups
            .iter()
            .filter(|lag| lag.topics.contains(&self.topic))
            .map(|lag| lag.group.as_str())
            .collect();
        let readers = html! {
            (groups[..groups.len().min(GROUPS_SHOWN)].join(", "))
            @if groups.len() > GROUPS_SHOWN { " and " (groups.len() - GROUPS_SHOWN) " more" }
        };
        Ok(html! {
            p { "The topic and all of its records are deleted. This cannot be undone." }
            (ui::properties(html! {
                (ui::property("Partitions", ui::number(totals.partitions)))
                (ui::property("Records", totals.record_count()))
                (ui::property("Size", totals.size()))
                @if !groups.is_empty() { (ui::property("Read by", readers)) }
            }))
            (ui::hidden(ID, &topic.id.to_wire()))
        })
    }

    async fn run(&self, request: &Request) -> Result<Outcome, Error> {
        fields::require_same(&*topic_page::load(request)?, self.id)?;
        request.broker.delete_topic(&request.context, &self.topic, self.id).await?;
        let message = format!("Deleted topic {}", self.topic);
        Ok(Outcome { message, warnings: Vec::new(), next: Url::new(topic_page::LIST) })
    }
}
