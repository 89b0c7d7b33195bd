//! The action that creates a queue: a topic, unless it exists, and a queue group of the same name.

use super::fields::{self, Changes};
use crate::action::{Action, Outcome};
use crate::error::Error;
use crate::group_page::{self, DETAIL, QUEUES};
use crate::params::Params;
use crate::request::Request;
use crate::ui;
use crate::url::Url;
use flotilla_broker::admin::CreateTopic;
use flotilla_broker::queue::{Policy, Settings, UpdateQueue};
use flotilla_types::limits::TOPIC_MAX_PARTITIONS;
use flotilla_types::{GroupId, Reason, TopicName};
use maud::{Markup, html};

const NAME: &str = "name";
const PARTITIONS: &str = "partitions";

pub(super) struct Create {
    topic: TopicName,
    group: GroupId,
    partitions: Option<u32>,
    changes: Changes,
}

impl Action for Create {
    const PATH: &'static str = "/console/queues/create";
    const TITLE: &'static str = "Create queue";
    const TARGET: &'static [&'static str] = &[];
    const IS_DESTRUCTIVE: bool = false;

    fn fields(request: &Request) -> impl Future<Output = Result<Option<Markup>, Error>> + Send {
        let params = &request.params;
        let field =
            |name: &str, label: &str| ui::field(name, label).value(params.text(name).unwrap_or_default());
        std::future::ready(Ok(Some(html! {
            div.fields {
                (field(NAME, "Name").required().autofocus().hint("Of the topic and of its queue group"))
                (field(PARTITIONS, "Partitions").placeholder("Cluster default").hint("Can be increased later, but not reduced"))
            }
            (fields::render(params, &Policy::default(), &Settings::default()))
        })))
    }

    fn back(_: &Params) -> Url {
        Url::new(QUEUES)
    }

    fn parse(params: &Params) -> Result<Self, Error> {
        let partitions = |text: &str| {
            let count = text.trim().parse().ok().filter(|count| (1..=TOPIC_MAX_PARTITIONS).contains(count));
            count.ok_or_else(|| format!("expected 1 to {TOPIC_MAX_PARTITIONS}"))
        };
        Ok(Self {
            topic: params.required_with(NAME, |name| TopicName::new(name.trim()))?,
            group: params.required_with(NAME, |name| GroupId::new(name.trim()))?,
            partitions: params.optional_with(PARTITIONS, partitions)?,
            changes: Changes::parse(params)?,
        })
    }

    fn name(&self) -> String {
        self.group.to_string()
    }

    fn command(&self) -> String {
        let partitions = self.partitions.map(|count| ("--partitions", count.to_string()));
        self.changes.command("queue create", &[self.topic.as_str()], partitions.as_slice())
    }

    async fn run(&self, request: &Request) -> Result<Outcome, Error> {
        let (broker, context) = (&request.broker, &request.context);
        let policy = self.changes.applied_to(Policy::default())?;
        policy.check().map_err(|error| Error::invalid(error.to_string()))?;
        if broker.get_queue_group(context, &self.group).await?.is_some() {
            return Err(Error::new(Reason::AlreadyExists, format!("queue {} already exists", self.group)));
        }
        let mut warnings = Vec::new();
        if let Ok(topic) = broker.topic_route(context, &self.topic) {
            let (name, count) = (&self.topic, topic.partitions.len());
            warnings.push(format!("Topic {name} already exists, and keeps its partition count of {count}. Its records become jobs."));
        } else {
            let topic = CreateTopic {
                name: self.topic.clone(),
                partition_count: self.partitions.unwrap_or(0),
                replication_factor: 0,
                config: flotilla_types::topic::TopicSettings::default(),
                labels: std::collections::BTreeMap::new(),
                validate_only: false,
            };
            broker.create_topic(context, topic).await?;
        }
        let changes = self.changes.settings.clone();
        let update =
            UpdateQueue { group: self.group.clone(), topics: vec![self.topic.clone()], policy, changes };
        let created = broker.update_queue_group(context, update).await?;
        warnings.extend(created.warnings.into_iter().map(|warning| warning.message));
        let message = format!("Created queue {}", self.group);
        Ok(Outcome { message, warnings, next: group_page::url(DETAIL, &self.group) })
    }
}
