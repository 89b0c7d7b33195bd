//! The fields that the forms of topics share, and the equivalent CLI options.

use super::escapes;
use crate::error::Error;
use crate::params::Params;
use crate::topic_page::{self, LIST, TOPIC};
use crate::ui;
use crate::url::Url;
use flotilla_types::topic::{Kind, SETTINGS, Setting, Value};
use flotilla_types::{SchemaCheck, TopicName, shell};
use maud::{Markup, Render, html};
use std::collections::BTreeMap;

pub(super) const PARTITIONS: &str = "partitions";
pub(super) const LABELS: &str = "labels";

pub(super) type Labels = BTreeMap<String, String>;

/// `value` returns the text of a field.
pub(super) fn settings(value: impl Fn(&str) -> String) -> Markup {
    html! {
        div.fields {
            @for setting in SETTINGS {
                (ui::field(setting.name, setting.name)
                    .value(&value(setting.name))
                    .placeholder(&format!("Default: {}", default_text(setting)))
                    .hint(setting.help))
            }
        }
    }
}

pub(super) fn labels(value: &str) -> Markup {
    ui::field(LABELS, "Labels").rows(3).value(value).hint("One name=value per line").render()
}

/// What applies while a setting is not set.
pub(super) fn default_text(setting: &Setting) -> String {
    let absent = match setting.kind {
        Kind::Retention | Kind::SizeLimit | Kind::CountLimit => "unlimited",
        Kind::Duration | Kind::Size | Kind::Subject | Kind::Cleanup | Kind::Message | Kind::Subjects => {
            "none"
        }
        Kind::SchemaFraming => "any",
        Kind::KeyHash => "murmur2",
        Kind::Ratio => "0",
        Kind::Bool => "false",
        Kind::SchemaCheck => SchemaCheck::default().name(),
    };
    setting.default.map_or_else(|| absent.to_owned(), |value| value.to_string())
}

/// A blank field selects the default.
pub(super) fn parse_setting(params: &Params, setting: &Setting) -> Result<Option<Value>, Error> {
    let value = params.optional_with(setting.name, |text| match text.trim() {
        "" => Ok(None),
        text => match setting.parse(text) {
            Ok(Some(value)) if !setting.accepts(value) => Err(format!("expected {}", setting.valid_values())),
            parsed => parsed,
        },
    })?;
    Ok(value.flatten())
}

pub(super) fn parse_count(params: &Params, name: &str, max: u32) -> Result<Option<u32>, Error> {
    params.optional_with(name, |text| {
        let count = text.trim().parse::<u32>().ok().filter(|count| (1..=max).contains(count));
        count.ok_or_else(|| format!("expected 1 to {max}"))
    })
}

pub(super) fn parse_labels(text: &str) -> Result<Labels, Error> {
    let invalid = |why: String| Error::invalid(format!("invalid labels: {why}"));
    let mut labels = Labels::new();
    for (name, value) in escapes::parse_pairs(text).map_err(invalid)? {
        let value = String::from_utf8(value).map_err(|_| invalid(format!("{name} is not valid UTF-8")))?;
        if labels.insert(name.clone(), value).is_some() {
            return Err(invalid(format!("{name} is specified more than once")));
        }
    }
    Ok(labels)
}

/// A tab of the form's topic.
pub(super) fn back(params: &Params, tab: &'static str) -> Url {
    params.required_with(TOPIC, TopicName::new).map_or(Url::new(LIST), |name| topic_page::url(tab, &name))
}

/// The options of a command, each with a value.
#[derive(Default)]
pub(super) struct Options(Vec<(String, String)>);

impl Options {
    /// Adds `--NAME VALUE` for each of the values.
    pub fn add<T: ToString>(&mut self, name: &str, values: impl IntoIterator<Item = T>) {
        self.0.extend(values.into_iter().map(|value| (format!("--{name}"), value.to_string())));
    }

    pub fn add_labels(&mut self, labels: &Labels) {
        self.add("label", labels.iter().map(|(name, value)| format!("{name}={value}")));
    }

    pub fn command(&self, path: &str, topic: &TopicName) -> String {
        let options: Vec<_> =
            self.0.iter().map(|(flag, value)| (flag.as_str(), Some(value.as_str()))).collect();
        shell::command(path, &[topic.as_str()], &options)
    }
}
