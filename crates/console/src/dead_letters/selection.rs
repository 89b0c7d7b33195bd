//! The dead letters that a URL selects, with the same selectors as the CLI.

use super::cause;
use crate::error::{Error, read_within};
use crate::group_page::{self, DEAD_LETTERS, GROUP};
use crate::params::Params;
use crate::request::Request;
use crate::topic_page::TOPIC;
use crate::url::Url;
use flotilla_broker::queue::{Cause, LetterPage, ListLetters};
use flotilla_types::{GroupId, Offset, Permission, Reason, TopicName, duration, shell};
use maud::{Markup, html};
use std::time::Duration;

pub(super) const REPLAY: &str = "/console/dead-letters/replay";
pub(super) const PURGE: &str = "/console/dead-letters/purge";

/// The stored offset of one dead letter.
pub(super) const LETTER: &str = "letter";
pub(super) const CAUSE: &str = "cause";
pub(super) const REASON: &str = "reason";
pub(super) const CORRELATION_ID: &str = "correlation_id";
pub(super) const AGE: &str = "age";
pub(super) const PARAMS: &[&str] = &[GROUP, TOPIC, LETTER, CAUSE, REASON, CORRELATION_ID, AGE];

const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// Converts a parameter's value to a condition of the broker's filter.
type Translate = fn(&str) -> Result<String, String>;

/// Each selector's parameter and CLI option.
const SELECTORS: [(&str, &str, Translate); 4] = [
    (CAUSE, "--cause", cause_condition),
    (REASON, "--reason", |text| word_condition("reason~", text)),
    (CORRELATION_ID, "--correlation-id", |text| word_condition("correlation_id=", text)),
    (AGE, "--age", age_condition),
];

pub(super) struct Selection {
    pub group: GroupId,
    pub topic: TopicName,
    pub letter: Option<Offset>,
    selectors: Vec<Selector>,
}

struct Selector {
    param: &'static str,
    option: &'static str,
    value: String,
    condition: String,
}

impl Selection {
    pub fn parse(params: &Params) -> Result<Self, Error> {
        let mut selectors = Vec::new();
        for (param, option, translate) in SELECTORS {
            selectors.extend(params.optional_with(param, |text| {
                let value = text.trim().to_owned();
                translate(&value).map(|condition| Selector { param, option, value, condition })
            })?);
        }
        let letter = params.optional_with(LETTER, offset)?;
        if let (Some(_), Some(selector)) = (letter, selectors.first()) {
            return Err(Error::invalid(format!("{LETTER} cannot be combined with {}", selector.param)));
        }
        Ok(Self {
            group: group_page::id(params)?,
            topic: params.required_with(TOPIC, TopicName::new)?,
            letter,
            selectors,
        })
    }

    pub fn is_filtered(&self) -> bool {
        self.letter.is_some() || !self.selectors.is_empty()
    }

    /// A URL with only the group and the topic.
    pub fn queue_url(&self, path: &'static str) -> Url {
        group_page::url(path, &self.group).with(TOPIC, &self.topic)
    }

    pub fn url(&self, path: &'static str) -> Url {
        let url = self
            .selectors
            .iter()
            .fold(self.queue_url(path), |url, selector| url.with(selector.param, &selector.value));
        match self.letter {
            Some(offset) => url.with(LETTER, offset),
            None => url,
        }
    }

    /// The list that an action's form returns to.
    pub fn back(params: &Params) -> Url {
        Self::parse(params)
            .map_or(Url::new(group_page::LIST), |selection| selection.url(DEAD_LETTERS).without(LETTER))
    }

    pub fn command(&self, verb: &str, extra: &[(&str, Option<&str>)]) -> String {
        let letter = self.letter.map(|offset| offset.to_string());
        let mut names = vec![self.topic.as_str()];
        names.extend(letter.as_deref());
        let mut options = vec![("--group", Some(self.group.as_str()))];
        options
            .extend(self.selectors.iter().map(|selector| (selector.option, Some(selector.value.as_str()))));
        options.extend_from_slice(extra);
        shell::command(&format!("dead-letter {verb}"), &names, &options)
    }

    /// Links to the actions that the user may run on the selection.
    pub fn actions(&self, request: &Request) -> Markup {
        let scope = match self.letter {
            Some(_) => "",
            None if self.is_filtered() => " matching",
            None => " all",
        };
        html! {
            @if group_page::may(request, Permission::Delete, &self.group) { a.button href=(self.url(PURGE)) { "Purge" (scope) } }
            @if group_page::may(request, Permission::Alter, &self.group) {
                a.button.primary href=(self.url(REPLAY)) { "Replay" (scope) }
            }
        }
    }

    /// The request for the first page.
    pub fn query(&self) -> ListLetters {
        let conditions: Vec<&str> =
            self.selectors.iter().map(|selector| selector.condition.as_str()).collect();
        ListLetters {
            filter: conditions.join(" "),
            offsets: self.letter.into_iter().collect(),
            ..ListLetters::default()
        }
    }

    pub async fn read(&self, request: &Request, query: ListLetters) -> Result<LetterPage, Error> {
        let read = request.broker.list_dead_letters(&request.context, &self.group, &self.topic, query);
        let responder = format!("the leader of {}/0 or of its dead-letter topic", self.topic);
        read_within(READ_TIMEOUT, &responder, read).await
    }

    pub fn not_found(&self) -> Error {
        let what =
            self.letter.map_or("matching dead letter".to_owned(), |offset| format!("dead letter {offset}"));
        Error::new(Reason::NotFound, format!("group {} has no {what} of topic {}", self.group, self.topic))
            .with_remedy("It may have been replayed or purged.")
    }
}

pub(super) fn offset(text: &str) -> Result<Offset, &'static str> {
    let number = text.parse::<i64>().ok().and_then(|number| u64::try_from(number).ok());
    number.map(Offset).ok_or("expected an offset from 0 to 2^63 - 1")
}

fn cause_condition(text: &str) -> Result<String, String> {
    let found = Cause::ALL.into_iter().find(|known| cause::names(*known).0 == text);
    let expected = || format!("expected one of {}", Cause::ALL.map(|known| cause::names(known).0).join(", "));
    found.map(|known| format!("cause={}", known.name())).ok_or_else(expected)
}

/// Spaces and commas separate the conditions of a filter.
fn word_condition(prefix: &str, text: &str) -> Result<String, String> {
    if text.is_empty() || text.contains(|c: char| c.is_whitespace() || c == ',') {
        return Err("expected a single word, without commas".to_owned());
    }
    Ok(format!("{prefix}{text}"))
}

fn age_condition(text: &str) -> Result<String, String> {
    let bound = text.strip_prefix(['<', '>']).ok_or("expected a condition such as <1h or >7d")?;
    let age = duration::parse(bound.strip_prefix('=').unwrap_or(bound).trim())?;
    Ok(format!("age{}{}ms", &text[..1], age.as_millis()))
}
