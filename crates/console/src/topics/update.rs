//! The action that changes a topic's settings, labels or partition count.
//!
//! The form carries the initial text of each field. Only edited fields are sent, so concurrent changes to the others are kept.

use super::escapes;
use super::fields::{self, LABELS, Labels, Options, PARTITIONS};
use crate::action::{Action, Outcome, effects};
use crate::error::Error;
use crate::params::Params;
use crate::request::Request;
use crate::topic_page::{self, TOPIC};
use crate::ui;
use crate::url::Url;
use flotilla_broker::admin::UpdateTopic;
use flotilla_broker::routes::TopicRoute;
use flotilla_broker::{Change, ChangeResult};
use flotilla_types::limits::TOPIC_MAX_PARTITIONS;
use flotilla_types::topic::{Entry, Kind, SETTINGS};
use flotilla_types::{TopicId, TopicName};
use http::StatusCode;
use maud::{Markup, html};
use std::collections::BTreeMap;

/// The hidden field with the ID of the topic that the form was displayed for.
const ID: &str = "id";

pub(super) struct Update {
    topic: TopicName,
    id: Option<TopicId>,
    /// The initial text of each edited field.
    initial: BTreeMap<&'static str, String>,
    settings: Vec<Entry>,
    partitions: Option<u32>,
    /// The labels that were added or edited, and the names of those that were removed.
    labels: Labels,
    removed_labels: Vec<String>,
}

impl Action for Update {
    const PATH: &'static str = "/console/topics/update";
    const TITLE: &'static str = "Update topic";
    const TARGET: &'static [&'static str] = &[TOPIC];
    const IS_DESTRUCTIVE: bool = false;

    fn fields(request: &Request) -> impl Future<Output = Result<Option<Markup>, Error>> + Send {
        std::future::ready(topic_page::load(request).map(|topic| Some(form(&topic, &request.params))))
    }

    fn back(params: &Params) -> Url {
        fields::back(params, topic_page::SETTINGS)
    }

    fn parse(params: &Params) -> Result<Self, Error> {
        let mut initial = BTreeMap::new();
        for name in SETTINGS.iter().map(|setting| setting.name).chain([PARTITIONS, LABELS]) {
            let before = escapes::normalize(params.text(&initial_field(name)).unwrap_or_default());
            if params.raw(name).is_some_and(|text| escapes::normalize(text) != before) {
                initial.insert(name, before);
            }
        }
        let mut settings = Vec::new();
        for setting in SETTINGS.iter().filter(|setting| initial.contains_key(setting.name)) {
            settings.push((setting, fields::parse_setting(params, setting)?));
        }
        let partitions = fields::parse_count(params, PARTITIONS, TOPIC_MAX_PARTITIONS)?
            .filter(|_| initial.contains_key(PARTITIONS));
        let (mut labels, mut removed_labels) = (Labels::new(), Vec::new());
        if let Some(text) = initial.remove(LABELS) {
            let before = fields::parse_labels(&text)?;
            labels = fields::parse_labels(params.text(LABELS).unwrap_or_default())?;
            removed_labels.extend(before.keys().filter(|name| !labels.contains_key(*name)).cloned());
            labels.retain(|name, value| before.get(name) != Some(value));
        }
        // An empty mask would reset all settings.
        if settings.is_empty() && partitions.is_none() && labels.is_empty() && removed_labels.is_empty() {
            return Err(Error::invalid("no field was changed"));
        }
        let topic = params.required_with(TOPIC, TopicName::new)?;
        let id = params.optional_with(ID, |text| TopicId::from_wire(text).ok_or("expected a topic ID"))?;
        Ok(Self { topic, id, initial, settings, partitions, labels, removed_labels })
    }

    fn name(&self) -> String {
        self.topic.to_string()
    }

    fn command(&self) -> String {
        let mut options = Options::default();
        options.add("partitions", self.partitions);
        for (setting, value) in &self.settings {
            match value {
                Some(value) => options.add(&setting.flag(), [value]),
                None => options.add("unset", [setting.name]),
            }
        }
        options.add_labels(&self.labels);
        options.add("unset", self.removed_labels.iter().map(|name| format!("labels.{name}")));
        options.command("topic update", &self.topic)
    }

    fn is_destructive(&self) -> bool {
        self.partitions.is_some() || self.settings.iter().any(|(setting, _)| setting.kind == Kind::Cleanup)
    }

    fn change(&self) -> Option<Change> {
        Some(Change::UpdateTopic(self.update()))
    }

    async fn dry_run(&self, request: &Request) -> Result<Markup, Error> {
        self.require_unchanged(&*topic_page::load(request)?)?;
        let (effects, result) = effects::review(request, Change::UpdateTopic(self.update())).await?;
        let warnings = self.warnings(request, result).await;
        Ok(html! { (effects) @for warning in warnings { p { (ui::text(&warning)) } } })
    }

    async fn run(&self, request: &Request) -> Result<Outcome, Error> {
        self.require_unchanged(&*topic_page::load(request)?)?;
        let result = effects::apply(request, Change::UpdateTopic(self.update())).await?;
        let warnings = self.warnings(request, result).await;
        let next = topic_page::url(topic_page::SETTINGS, &self.topic);
        Ok(Outcome { message: format!("Updated topic {}", self.topic), warnings, next })
    }
}

impl Update {
    fn update(&self) -> UpdateTopic {
        let mut fields: Vec<String> =
            self.settings.iter().map(|(setting, _)| setting.path.to_owned()).collect();
        fields.extend(self.partitions.map(|_| "partition_count".to_owned()));
        fields.extend(self.labels.keys().chain(&self.removed_labels).map(|name| format!("labels.{name}")));
        UpdateTopic {
            name: self.topic.clone(),
            id: self.id,
            fields,
            config: self.settings.iter().copied().collect(),
            labels: self.labels.clone(),
            partition_count: self.partitions.unwrap_or(0),
            replication_factor: 0,
            validate_only: false,
        }
    }

    async fn warnings(&self, request: &Request, result: ChangeResult) -> Vec<String> {
        let ChangeResult::Topic(topic) = result else { return Vec::new() };
        request.broker.topic_warnings(&request.context, &topic, Some(&self.update())).await
    }

    /// An old form must not overwrite a value that its user has not seen.
    fn require_unchanged(&self, topic: &TopicRoute) -> Result<(), Error> {
        for (name, current) in texts(topic) {
            if self.initial.get(name).is_some_and(|initial| *initial != current) {
                return Err(Error::invalid(format!(
                    "{name} changed to {current:?} after the form was opened"
                ))
                .with_status(StatusCode::CONFLICT)
                .with_remedy("Go back and open the form again."));
            }
        }
        Ok(())
    }
}

fn initial_field(name: &str) -> String {
    format!("initial_{name}")
}

/// The text of each field for the topic's current state.
fn texts(topic: &TopicRoute) -> BTreeMap<&'static str, String> {
    let labels =
        escapes::format_pairs(topic.labels.iter().map(|(name, value)| (name.as_str(), value.as_bytes())));
    let settings = topic.config.entries().into_iter();
    settings
        .map(|(setting, value)| (setting.name, value.map(|value| value.to_string()).unwrap_or_default()))
        .chain([(PARTITIONS, topic.partitions.len().to_string()), (LABELS, labels)])
        .collect()
}

fn form(topic: &TopicRoute, params: &Params) -> Markup {
    let (current, id) = (texts(topic), topic.id.to_wire());
    let value = |name: &str| params.raw(name).unwrap_or(&current[name]).to_owned();
    html! {
        (ui::hidden(ID, params.text(ID).unwrap_or(&id)))
        @for (name, text) in &current {
            @let field = initial_field(name);
            (ui::hidden(&field, params.raw(&field).unwrap_or(text)))
        }
        (fields::settings(value))
        (ui::field(PARTITIONS, "Partitions").value(&value(PARTITIONS)).required()
            .hint("Can only be increased. Keys then map to other partitions, so new records may overtake older ones"))
        (fields::labels(&value(LABELS)))
    }
}
