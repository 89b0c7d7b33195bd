//! The action that moves a group to other offsets.
//!
//! The dry run resolves the target to offsets, and the form submits those. A relative target is therefore not evaluated again.

mod plan;
mod review;
mod target;

use crate::action::{Action, Outcome, effects};
use crate::error::Error;
use crate::group_page::{self, DETAIL, GROUP, LAG};
use crate::params::Params;
use crate::request::Request;
use crate::ui;
use crate::url::Url;
use flotilla_broker::groups::{self, FetchOffsets, OffsetCommit, SeekTo, Seeked};
use flotilla_broker::{AnyGroup, Change, ChangeResult};
use flotilla_types::plural::counted;
use flotilla_types::{GroupId, TopicName, shell};
use maud::{Markup, html};
use std::collections::{BTreeMap, BTreeSet};
use target::Target;

const TO: &str = "to";
const TOPICS: &str = "topics";
const PARTITIONS: &str = "partitions";
/// The hidden field with the result of the dry run.
const PLAN: &str = "plan";

pub(super) struct Seek {
    group: GroupId,
    to: String,
    /// Empty for all topics of the group.
    topics: BTreeSet<TopicName>,
    /// Empty for all partitions.
    partitions: BTreeSet<u32>,
    plan: Option<Vec<OffsetCommit>>,
}

impl Action for Seek {
    const PATH: &'static str = group_page::SEEK;
    const TITLE: &'static str = "Seek group";
    const TARGET: &'static [&'static str] = &[GROUP];
    const IS_DESTRUCTIVE: bool = true;

    async fn fields(request: &Request) -> Result<Option<Markup>, Error> {
        group_page::load(request).await?;
        let field = |name: &str, label: &str| {
            ui::field(name, label).value(request.params.text(name).unwrap_or_default())
        };
        Ok(Some(html! {
            (field(TO, "Target").required().hint(target::hint()))
            div.fields {
                (field(TOPICS, "Topics").placeholder("All").hint("Comma-separated names"))
                (field(PARTITIONS, "Partitions").placeholder("All").hint("Comma-separated numbers, in these topics"))
            }
        }))
    }

    fn back(params: &Params) -> Url {
        group_page::back(params, DETAIL)
    }

    fn parse(params: &Params) -> Result<Self, Error> {
        let topics = params.optional_with(TOPICS, |text| {
            text.split(',').map(|name| TopicName::new(name.trim())).collect::<Result<BTreeSet<_>, _>>()
        })?;
        let partitions = params.partitions(PARTITIONS)?;
        if topics.is_none() && !partitions.is_empty() {
            return Err(Error::invalid("partitions require a topic"));
        }
        Ok(Self {
            group: group_page::id(params)?,
            to: params
                .required_with(TO, |text| Target::parse(text.trim(), 0).map(|_| text.trim().to_owned()))?,
            topics: topics.unwrap_or_default(),
            partitions,
            plan: params
                .optional_with(PLAN, |text| plan::decode(text).ok_or("expected the result of a dry run"))?,
        })
    }

    fn name(&self) -> String {
        self.group.to_string()
    }

    fn command(&self) -> String {
        let partitions: Vec<String> = self.partitions.iter().map(u32::to_string).collect();
        let mut options = vec![("--to", Some(self.to.as_str()))];
        options.extend(self.topics.iter().map(|topic| ("--topic", Some(topic.as_str()))));
        options.extend(partitions.iter().map(|partition| ("--partition", Some(partition.as_str()))));
        shell::command("group seek", &[self.group.as_str()], &options)
    }

    async fn dry_run(&self, request: &Request) -> Result<Markup, Error> {
        let target = self.target(request)?;
        let partitions = self.selected(request)?;
        let to = match &target {
            Target::To(to) => to.clone(),
            Target::Offset(offset) => {
                target::same_offset(*offset, &group_page::load(request).await?, &partitions)
            }
        };
        let seek = groups::Seek { group: self.group.clone(), partitions, to, validate_only: false };
        let (effects, result) = effects::review(request, Change::Seek(seek)).await?;
        let seeked = seeked(result);
        if seeked.moves.is_empty() {
            require_success(&seeked)?;
            return Err(Error::invalid(format!("group {} has no matching partitions to move", self.group)));
        }
        let plan = plan::encode(request, &seeked.moves)?;
        Ok(html! { (effects) (review::offsets(&target, &seeked)) (ui::hidden(PLAN, &plan)) })
    }

    async fn run(&self, request: &Request) -> Result<Outcome, Error> {
        // Without this check, a seek to explicit offsets would recreate a deleted group.
        let is_queue = matches!(group_page::load(request).await?, AnyGroup::Queue(_));
        let mut offsets =
            self.plan.clone().ok_or_else(|| Error::invalid("the result of the dry run is missing"))?;
        let target = self.target(request)?;
        if let Target::To(SeekTo::LikeGroup(other)) = &target {
            copy_metadata(request, other, &mut offsets).await?;
        }
        let to = SeekTo::Offsets(offsets);
        let seek =
            groups::Seek { group: self.group.clone(), partitions: Vec::new(), to, validate_only: false };
        // As a change, explicit offsets would reopen the jobs that were settled after the dry run.
        let seeked = if is_queue && target.is_skip() {
            request.broker.skip_queue_records(&request.context, seek).await?
        } else {
            seeked(effects::apply(request, Change::Seek(seek)).await?)
        };
        require_success(&seeked)?;
        let clamped = seeked.moves.iter().filter(|step| step.clamped_from.is_some()).count();
        let warning = (clamped > 0).then(|| {
            format!(
                "The reviewed offset was deleted in {}, which moved to the first record instead.",
                counted(clamped, "partition")
            )
        });
        Ok(Outcome {
            message: format!("Moved group {} in {}", self.group, counted(seeked.moves.len(), "partition")),
            warnings: warning.into_iter().collect(),
            next: group_page::url(if is_queue { DETAIL } else { LAG }, &self.group),
        })
    }
}

impl Seek {
    fn target(&self, request: &Request) -> Result<Target, Error> {
        Target::parse(&self.to, request.clock.wall()).map_err(Error::invalid)
    }

    /// Empty for all partitions of the group.
    fn selected(&self, request: &Request) -> Result<Vec<(String, i32)>, Error> {
        let mut selected = Vec::new();
        for topic in &self.topics {
            let count = request.broker.topic_route(&request.context, topic)?.partitions.len() as u32;
            if let Some(missing) = self.partitions.range(count..).next() {
                return Err(Error::invalid(format!(
                    "partition {topic}/{missing} does not exist, expected 0 to {}",
                    count - 1
                )));
            }
            let numbers =
                (0..count).filter(|number| self.partitions.is_empty() || self.partitions.contains(number));
            selected.extend(numbers.map(|number| (topic.to_string(), number as i32)));
        }
        Ok(selected)
    }
}

/// Copies the metadata of the offsets that `source` has not changed since the dry run.
async fn copy_metadata(
    request: &Request,
    source: &GroupId,
    offsets: &mut [OffsetCommit],
) -> Result<(), Error> {
    let fetch = FetchOffsets {
        group: source.clone(),
        partitions: Vec::new(),
        member_epoch: None,
        require_stable: false,
    };
    let stored = match request.broker.fetch_offsets(&request.context, fetch).await {
        // A queue group has no metadata.
        Err(groups::Error::OtherType(..)) => return Ok(()),
        fetched => fetched?.offsets,
    };
    let mut metadata: BTreeMap<_, _> = stored
        .into_iter()
        .map(|commit| ((commit.topic, commit.partition, commit.offset), commit.metadata))
        .collect();
    for commit in offsets {
        commit.metadata =
            metadata.remove(&(commit.topic.clone(), commit.partition, commit.offset)).unwrap_or_default();
    }
    Ok(())
}

fn seeked(result: ChangeResult) -> Seeked {
    if let ChangeResult::Seeked(seeked) = result { seeked } else { Seeked::default() }
}

fn require_success(seeked: &Seeked) -> Result<(), Error> {
    let Some(first) = seeked.errors.first() else { return Ok(()) };
    let mut failure = first.failure.clone();
    failure.outcome_unknown = seeked.errors.iter().any(|error| error.failure.outcome_unknown);
    let (moved, failed) = (counted(seeked.moves.len(), "partition"), seeked.errors.len());
    failure.message = format!(
        "{moved} moved and {failed} failed; {}/{}: {}",
        first.topic, first.partition, failure.message
    );
    Err(Error::of(failure))
}
