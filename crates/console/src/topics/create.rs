//! The action that creates a topic.

use super::fields::{self, LABELS, Options, PARTITIONS};
use crate::action::{Action, Outcome};
use crate::error::Error;
use crate::params::Params;
use crate::request::Request;
use crate::url::Url;
use crate::{topic_page, ui};
use flotilla_broker::admin::CreateTopic;
use flotilla_types::TopicName;
use flotilla_types::limits::{REPLICATION_MAX, TOPIC_MAX_PARTITIONS};
use flotilla_types::topic::{SETTINGS, TopicSettings};
use maud::{Markup, html};

const NAME: &str = "name";
const FACTOR: &str = "replication_factor";

pub(super) struct Create(CreateTopic);

impl Action for Create {
    const PATH: &'static str = "/console/topics/create";
    const TITLE: &'static str = "Create topic";
    const TARGET: &'static [&'static str] = &[];
    const IS_DESTRUCTIVE: bool = false;

    fn fields(request: &Request) -> impl Future<Output = Result<Option<Markup>, Error>> + Send {
        std::future::ready(Ok(Some(form(&request.params))))
    }

    fn back(_: &Params) -> Url {
        Url::new(topic_page::LIST)
    }

    fn parse(params: &Params) -> Result<Self, Error> {
        let mut config = TopicSettings::default();
        for setting in SETTINGS {
            config.set(setting, fields::parse_setting(params, setting)?);
        }
        Ok(Self(CreateTopic {
            name: params.required_with(NAME, |name| TopicName::new(name.trim()))?,
            partition_count: fields::parse_count(params, PARTITIONS, TOPIC_MAX_PARTITIONS)?.unwrap_or(0),
            replication_factor: fields::parse_count(params, FACTOR, REPLICATION_MAX)?.unwrap_or(0),
            config,
            labels: fields::parse_labels(params.text(LABELS).unwrap_or_default())?,
            validate_only: false,
        }))
    }

    fn name(&self) -> String {
        self.0.name.to_string()
    }

    fn command(&self) -> String {
        let (topic, mut options) = (&self.0, Options::default());
        for (name, count) in
            [("partitions", topic.partition_count), ("replication-factor", topic.replication_factor)]
        {
            options.add(name, (count > 0).then_some(count));
        }
        for (setting, value) in topic.config.entries() {
            options.add(&setting.flag(), value);
        }
        options.add_labels(&topic.labels);
        options.command("topic create", &topic.name)
    }

    async fn run(&self, request: &Request) -> Result<Outcome, Error> {
        let topic = request.broker.create_topic(&request.context, self.0.clone()).await?;
        let next = match request.broker.topic_route(&request.context, &topic.name) {
            Ok(_) => topic_page::url(topic_page::PARTITIONS, &topic.name),
            Err(_) => Url::new(topic_page::LIST),
        };
        let warnings = request.broker.topic_warnings(&request.context, &topic, None).await;
        Ok(Outcome { message: format!("Created topic {}", topic.name), warnings, next })
    }
}

fn form(params: &Params) -> Markup {
    let value = |name: &str| params.text(name).unwrap_or_default().to_owned();
    let field = |name: &str, label: &str| ui::field(name, label).value(&value(name));
    let has_settings = SETTINGS.iter().any(|setting| params.text(setting.name).is_some());
    html! {
        (field(NAME, "Name").required().autofocus().hint("Letters, digits, dots, underscores and hyphens"))
        div.fields {
            (field(PARTITIONS, "Partitions").placeholder("Cluster default").hint("Can be increased later, but not reduced"))
            (field(FACTOR, "Replication factor").placeholder("Cluster default").hint("Replicas of each partition"))
        }
        (fields::labels(&value(LABELS)))
        (ui::disclosure("Settings", has_settings, fields::settings(value)))
    }
}
