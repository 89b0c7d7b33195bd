//! The action that deletes a topic.

use super::fields;
use crate::action::{Action, Outcome, effects};
use crate::error::Error;
use crate::params::Params;
use crate::request::Request;
use crate::topic_page::{self, TOPIC};
use crate::url::Url;
use flotilla_broker::Change;
use flotilla_types::{TopicName, shell};

pub(super) struct Delete(TopicName);

impl Delete {
    /// The effects of a recreated topic have other IDs, so the form needs no topic ID.
    fn deletion(&self) -> Change {
        Change::DeleteTopic { name: self.0.clone(), id: None }
    }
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
        params.required_with(TOPIC, TopicName::new).map(Self)
    }

    fn name(&self) -> String {
        self.0.to_string()
    }

    fn command(&self) -> String {
        shell::command("topic delete", &[self.0.as_str()], &[])
    }

    fn change(&self) -> Option<Change> {
        Some(self.deletion())
    }

    async fn run(&self, request: &Request) -> Result<Outcome, Error> {
        effects::apply(request, self.deletion()).await?;
        let message = format!("Deleted topic {}", self.0);
        Ok(Outcome { message, warnings: Vec::new(), next: Url::new(topic_page::LIST) })
    }
}
