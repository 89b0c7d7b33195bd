//! The dry run of a replay or purge.
//!
//! It resolves the selection to stored offsets, and the form submits those. A dead letter that arrives later, or that
//! reaches the selected age later, is therefore left alone, and a repeated submission finds nothing to do.

use super::cause;
use super::selection::{self, Selection};
use crate::error::Error;
use crate::params::Params;
use crate::request::Request;
use crate::ui;
use flotilla_broker::queue::{LetterSelection, ListLetters, ReplayTo};
use flotilla_types::plural::counted;
use flotilla_types::{Offset, PartitionId, Reason, TimestampMs, TopicId, TopicName};
use maud::{Markup, html};
use std::collections::BTreeMap;
use std::time::Duration;

const OFFSETS: &str = "offsets";
const STORED_IN: &str = "stored_in";
const NEWEST: &str = "newest";
/// The broker's limit for a selection by offset.
const LETTERS_MAX: usize = 10_000;
/// A dry run reads no further page after this time.
const SCAN_TIME: Duration = Duration::from_secs(3);

#[derive(Default)]
pub(super) struct Plan {
    pub offsets: Vec<Offset>,
    /// The dead-letter topic, which a change of the policy replaces.
    stored_in: String,
    /// The time of the newest dead letter. A recreated topic reuses the offsets for newer ones.
    newest: TimestampMs,
}

impl Plan {
    pub fn parse(params: &Params) -> Result<Self, Error> {
        let offsets = params.optional_with(OFFSETS, |text| {
            text.splitn(LETTERS_MAX, ',').map(selection::offset).collect::<Result<Vec<_>, _>>()
        })?;
        Ok(Self {
            offsets: offsets.unwrap_or_default(),
            stored_in: params.text(STORED_IN).unwrap_or_default().to_owned(),
            newest: params.optional(NEWEST)?.unwrap_or_default(),
        })
    }

    /// Fails unless the offsets still refer to the dead letters of the dry run.
    pub async fn verify(&self, request: &Request, selection: &Selection) -> Result<LetterSelection, Error> {
        // To the broker, no offsets would mean all dead letters.
        if self.offsets.is_empty() {
            return Err(Error::invalid("the form does not contain the result of a dry run"));
        }
        let query = ListLetters { offsets: self.offsets.clone(), page_size: 1, ..ListLetters::default() };
        let page = selection.read(request, query).await?;
        if page
            .letters
            .iter()
            .any(|letter| letter.stored_in.0.as_str() != self.stored_in || letter.at > self.newest)
        {
            return Err(Error::invalid("the dead-letter topic was replaced after the dry run")
                .with_remedy("Review the new dry run."));
        }
        let (group, topic) = (selection.group.clone(), selection.topic.clone());
        Ok(LetterSelection { group, topic, filter: String::new(), offsets: self.offsets.clone() })
    }

    fn fields(&self) -> Markup {
        let offsets: Vec<String> = self.offsets.iter().map(Offset::to_string).collect();
        html! {
            (ui::hidden(OFFSETS, &offsets.join(",")))
            (ui::hidden(STORED_IN, &self.stored_in))
            (ui::hidden(NEWEST, &self.newest.to_string()))
        }
    }
}

#[derive(Default)]
pub(super) struct DryRun {
    plan: Plan,
    causes: BTreeMap<&'static str, u64>,
    originals: Vec<Original>,
    is_complete: bool,
}

/// The record that a dead letter refers to.
struct Original {
    topic: TopicId,
    partition: PartitionId,
    offset: Offset,
    has_copy: bool,
}

impl DryRun {
    /// Fails if no dead letter matches.
    pub async fn load(request: &Request, selection: &Selection) -> Result<Self, Error> {
        let (mut found, mut query, started) = (Self::default(), selection.query(), request.clock.monotonic());
        while !found.is_complete
            && found.plan.offsets.len() < LETTERS_MAX
            && request.clock.monotonic().since(started) < SCAN_TIME
        {
            query.page_size = LETTERS_MAX - found.plan.offsets.len();
            let page = selection.read(request, query.clone()).await?;
            for letter in &page.letters {
                found.plan.offsets.push(letter.stored_offset);
                found.plan.newest = found.plan.newest.max(letter.at);
                letter.stored_in.0.as_str().clone_into(&mut found.plan.stored_in);
                *found.causes.entry(cause::label(letter)).or_default() += 1;
                found.originals.push(Original {
                    topic: letter.topic_id,
                    partition: letter.partition,
                    offset: letter.offset,
                    has_copy: letter.is_copy,
                });
            }
            found.is_complete = page.next.is_none();
            query.from = page.next.unwrap_or(page.end);
        }
        match (found.plan.offsets.len(), found.is_complete) {
            (0, true) => Err(selection.not_found()),
            (0, false) => {
                let message = format!("the dry run timed out at dead letter {} without a match", query.from);
                Err(Error::new(Reason::RequestTimedOut, message)
                    .with_remedy("Use the flotilla dead-letter command."))
            }
            _ => Ok(found),
        }
    }

    /// The number of dead letters whose replay needs an original record that is known to be deleted.
    pub async fn unreplayable(&self, request: &Request, topic: &TopicName, to: ReplayTo) -> u64 {
        let id = request.broker.topic_route(&request.context, topic).ok().map(|route| route.id);
        let ranges = request.broker.offset_ranges(&request.context, topic, None).await.unwrap_or_default();
        let failing = self.originals.iter().filter(|original| {
            let range = ranges.get(original.partition.get() as usize).and_then(Option::as_ref);
            let is_deleted =
                id != Some(original.topic) || range.is_some_and(|range| original.offset.get() < range.start);
            is_deleted && (to == ReplayTo::Group || !original.has_copy)
        });
        failing.count() as u64
    }

    /// `verb` is in the third person, and `consequence` is a sentence.
    pub fn describe(&self, selection: &Selection, verb: &str, consequence: &str) -> Markup {
        let count = counted(ui::number(self.plan.offsets.len() as u64), "dead letter");
        html! {
            p { "This " (verb) " " b { (count) } " of topic " (selection.topic.as_str()) ". " (consequence) }
            ul { @for (label, count) in &self.causes { li { (label) ": " (ui::number(*count)) } } }
            @if !self.is_complete {
                p { "These are only the oldest matches. Repeat the action for the others, or use the command below." }
            }
            @if selection.letter.is_none() { p { "Dead letters that arrive after this dry run are not affected." } }
            (self.plan.fields())
        }
    }
}
