//! The action that changes a topic's settings, labels or partition count.
//!
//! The form carries the initial text of each field. Only edited fields are sent, so concurrent changes to the others are kept.

use super::escapes;
use super::fields::{self, ID, LABELS, Labels, Options, PARTITIONS};
use crate::action::{Action, Outcome};
use crate::error::Error;
use crate::params::Params;
use crate::request::Request;
use crate::topic_page::{self, TOPIC};
use crate::ui;
use crate::url::Url;
use flotilla_broker::admin::UpdateTopic;
use flotilla_broker::routes::TopicRoute;
use flotilla_types::format::size;
use flotilla_types::limits::TOPIC_MAX_PARTITIONS;
use flotilla_types::topic::{Entry, Kind, ResolvedSettings, SETTINGS, TopicSettings};
use flotilla_types::{TopicId, TopicName, duration};
use http::StatusCode;
use maud::{Markup, html};
use std::collections::BTreeMap;
use std::time::Duration;

pub(super) struct Update {
    topic: TopicName,
    id: Option<TopicId>,
    /// The initial text of each edited field.
    initial: BTreeMap<&'static str, String>,
    settings: Vec<Entry>,
    partitions: Option<u32>,
    labels: Option<Labels>,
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
        let labels = initial.contains_key(LABELS).then(|| fields::parse_labels(params)).transpose()?;
        // An empty mask would reset all settings.
        if settings.is_empty() && partitions.is_none() && labels.is_none() {
            return Err(Error::invalid("no field was changed"));
        }
        let (topic, id) = (params.required_with(TOPIC, TopicName::new)?, fields::parse_id(params)?);
        Ok(Self { topic, id, initial, settings, partitions, labels })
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
        match &self.labels {
            Some(labels) if labels.is_empty() => options.add("unset", [LABELS]),
            Some(labels) => options.add_labels(labels),
            None => {}
        }
        options.command("topic update", &self.topic)
    }

    fn is_destructive(&self) -> bool {
        self.partitions.is_some()
            || self.changes_cleanup()
            || self.lowered(|limits| limits.retention).is_some()
            || self.lowered(|limits| limits.retention_bytes).is_some()
    }

    async fn dry_run(&self, request: &Request) -> Result<Markup, Error> {
        let (after, warnings) = self.send(request, true).await?;
        let mut effects = Vec::new();
        // A new cleanup policy may activate limits that the form leaves unchanged.
        let (retention, retention_bytes) = if self.changes_cleanup() {
            let effect = if after.cleanup.is_compacted() {
                "Compaction keeps only the latest record of each key. New records must have a key."
            } else {
                "The topic is not compacted."
            };
            effects.push(effect.to_owned());
            (after.retention, after.retention_bytes)
        } else {
            (
                after.retention.and(self.lowered(|limits| limits.retention)),
                self.lowered(|limits| limits.retention_bytes),
            )
        };
        if let Some(retention) = retention {
            effects.push(self.expired(request, retention).await?);
        }
        if let Some(limit) = retention_bytes {
            let topic = request.broker.get_topic(&request.context, &self.topic).await?;
            let excess = topic.partitions.iter().map(|state| state.size_bytes.saturating_sub(limit)).sum();
            let bound = if topic.partitions.iter().all(|state| state.known) { "about" } else { "at least" };
            effects.push(format!(
                "The oldest records beyond {} per partition are deleted, even if unconsumed: currently {bound} {}.",
                size(limit),
                size(excess)
            ));
        }
        if let Some(count) = self.partitions {
            effects.push(format!(
                "The partition count increases to {count} and cannot be reduced again. Keys map to different partitions, \
                 so new records may be consumed before older ones with the same key."
            ));
        }
        Ok(html! { @for effect in effects.into_iter().chain(warnings) { p { (effect) } } })
    }

    async fn run(&self, request: &Request) -> Result<Outcome, Error> {
        let (_, warnings) = self.send(request, false).await?;
        let next = topic_page::url(topic_page::SETTINGS, &self.topic);
        Ok(Outcome { message: format!("Updated topic {}", self.topic), warnings, next })
    }
}

impl Update {
    fn config(&self) -> TopicSettings {
        self.settings.iter().copied().collect()
    }

    fn changes_cleanup(&self) -> bool {
        self.settings.iter().any(|(setting, _)| setting.kind == Kind::Cleanup)
    }

    /// The new value of a limit, if it is lower than the initial one. `limit` returns `None` for unlimited.
    fn lowered<T: PartialOrd>(&self, limit: fn(ResolvedSettings) -> Option<T>) -> Option<T> {
        let mut before = TopicSettings::default();
        for (setting, _) in &self.settings {
            let text = &self.initial[setting.name];
            if !text.is_empty() {
                // The API accepts durations that have no notation here. Any change to one counts as lowering it.
                before.set(
                    setting,
                    setting.parse(text).or_else(|_| setting.parse("unlimited")).unwrap_or_default(),
                );
            }
        }
        limit(self.config().resolved()).filter(|new| limit(before.resolved()).is_none_or(|old| *new < old))
    }

    async fn expired(&self, request: &Request, retention: Duration) -> Result<String, Error> {
        let cutoff = request.clock.wall().saturating_sub_unsigned(retention.as_millis() as u64).max(0);
        let ranges = request.broker.offset_ranges(&request.context, &self.topic, Some(cutoff)).await?;
        let records = ranges.iter().flatten().map(|range| range.at_time.saturating_sub(range.start)).sum();
        let bound = if ranges.iter().all(Option::is_some) { "" } else { "at least " };
        Ok(format!(
            "Records older than {} are deleted: currently {bound}{}. Unsettled records of queue groups are kept.",
            duration::format(retention),
            ui::number(records)
        ))
    }

    async fn send(
        &self,
        request: &Request,
        validate_only: bool,
    ) -> Result<(ResolvedSettings, Vec<String>), Error> {
        self.require_unchanged(&*topic_page::load(request)?)?;
        let mut mask: Vec<&str> = self.settings.iter().map(|(setting, _)| setting.path).collect();
        mask.extend(self.partitions.map(|_| "partition_count"));
        mask.extend(self.labels.as_ref().map(|_| "labels"));
        let update = UpdateTopic {
            name: self.topic.clone(),
            id: self.id,
            fields: mask.into_iter().map(str::to_owned).collect(),
            config: self.config(),
            labels: self.labels.clone().unwrap_or_default(),
            partition_count: self.partitions.unwrap_or(0),
            replication_factor: 0,
            validate_only,
        };
        let topic = request.broker.update_topic(&request.context, update.clone()).await?;
        Ok((
            topic.config.resolved(),
            request.broker.topic_warnings(&request.context, &topic, Some(&update)).await,
        ))
    }

    /// Otherwise, an old form could lower the retention without a dry run.
    fn require_unchanged(&self, topic: &TopicRoute) -> Result<(), Error> {
        fields::require_same(topic, self.id)?;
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
        (ui::field(PARTITIONS, "Partitions").value(&value(PARTITIONS)).required().hint("Can only be increased"))
        (fields::labels(&value(LABELS)))
    }
}
