//! The action that deletes the oldest records of a topic.
//!
//! The dry run resolves the position to offsets, and the form submits those. Records that arrive in between are kept.

use super::fields::{self, Options, PARTITIONS};
use crate::action::{Action, Outcome, effects};
use crate::error::Error;
use crate::params::Params;
use crate::request::Request;
use crate::topic_page::{self, TOPIC};
use crate::ui;
use crate::url::Url;
use flotilla_broker::monitor::OffsetRange;
use flotilla_broker::{Change, ChangeResult, admin};
use flotilla_types::limits::TOPIC_MAX_PARTITIONS;
use flotilla_types::plural::counted;
use flotilla_types::position::Point;
use flotilla_types::{Failure, Offset, PartitionId, Reason, TopicName};
use maud::{Markup, html};
use std::collections::BTreeSet;

const BEFORE: &str = "before";
/// The hidden field with the result of the dry run, such as `0:15,2:7`.
const PLAN: &str = "plan";

/// Partitions with their new start offsets.
type Plan = Vec<(u32, u64)>;

pub(super) struct Trim {
    topic: TopicName,
    before: String,
    /// Empty for all partitions.
    partitions: BTreeSet<u32>,
    plan: Option<Plan>,
}

impl Action for Trim {
    const PATH: &'static str = "/console/topics/trim";
    const TITLE: &'static str = "Trim topic";
    const TARGET: &'static [&'static str] = &[TOPIC];
    const IS_DESTRUCTIVE: bool = true;

    fn fields(request: &Request) -> impl Future<Output = Result<Option<Markup>, Error>> + Send {
        std::future::ready(topic_page::load(request).map(|_| Some(form(&request.params))))
    }

    fn back(params: &Params) -> Url {
        fields::back(params, topic_page::SETTINGS)
    }

    fn parse(params: &Params) -> Result<Self, Error> {
        let plan =
            params.optional_with(PLAN, |text| parse_plan(text).ok_or("expected the result of a dry run"))?;
        Ok(Self {
            topic: params.required_with(TOPIC, TopicName::new)?,
            before: params
                .required_with(BEFORE, |text| Point::parse(text.trim(), 0).map(|_| text.trim().to_owned()))?,
            partitions: params.partitions(PARTITIONS)?,
            plan,
        })
    }

    fn name(&self) -> String {
        self.topic.to_string()
    }

    fn command(&self) -> String {
        let mut options = Options::default();
        options.add("before", [&self.before]);
        options.add("partition", &self.partitions);
        options.command("topic trim", &self.topic)
    }

    async fn dry_run(&self, request: &Request) -> Result<Markup, Error> {
        let topic = topic_page::load(request)?;
        let point = Point::parse(&self.before, request.clock.wall()).map_err(Error::invalid)?;
        if topic.resolved.cleanup.is_compacted()
            && matches!(point, Point::AfterStart(_) | Point::BeforeEnd(_))
        {
            let message =
                format!("topic {} is compacted, so its offsets do not count its records", self.topic);
            return Err(Error::invalid(message).with_remedy("Specify an offset or a time."));
        }
        let time = if let Point::Time(time) = point { Some(time) } else { None };
        let plan =
            self.resolve(point, &request.broker.offset_ranges(&request.context, &self.topic, time).await?)?;
        let (effects, result) = effects::review(request, self.trim(&plan)).await?;
        if let ChangeResult::Trimmed(failed) = result
            && let Some(first) = failed.into_iter().next()
        {
            let message = format!("partition {}: {}", first.partition, first.failure.message);
            return Err(Error::of(Failure { message, ..first.failure }));
        }
        let plan: Vec<String> =
            plan.iter().map(|(partition, offset)| format!("{partition}:{offset}")).collect();
        Ok(html! { (effects) (ui::hidden(PLAN, &plan.join(","))) })
    }

    async fn run(&self, request: &Request) -> Result<Outcome, Error> {
        let plan =
            self.plan.as_ref().ok_or_else(|| Error::invalid("the result of the dry run is missing"))?;
        let failed = match effects::apply(request, self.trim(plan)).await? {
            ChangeResult::Trimmed(failed) => failed,
            _ => Vec::new(),
        };
        let trimmed = counted(plan.len() - failed.len(), "partition");
        if let Some(first) = failed.first() {
            let mut failure = first.failure.clone();
            failure.outcome_unknown = failed.iter().any(|trim| trim.failure.outcome_unknown);
            failure.message = format!(
                "trimmed {trimmed}, but {} failed; partition {}: {}",
                failed.len(),
                first.partition,
                failure.message
            );
            return Err(Error::of(failure));
        }
        let next = topic_page::url(topic_page::PARTITIONS, &self.topic);
        Ok(Outcome { message: format!("Trimmed {trimmed} of {}", self.topic), warnings: Vec::new(), next })
    }
}

impl Trim {
    fn trim(&self, plan: &Plan) -> Change {
        let trims = plan.iter().map(|&(partition, offset)| admin::Trim {
            topic: self.topic.clone(),
            partition: PartitionId(partition),
            before: Some(Offset(offset)),
        });
        Change::Trim(trims.collect())
    }

    /// Omits the partitions that have nothing to delete.
    fn resolve(&self, point: Point, ranges: &[Option<OffsetRange>]) -> Result<Plan, Error> {
        let topic = &self.topic;
        if let Some(last) = self.partitions.last().filter(|last| **last as usize >= ranges.len()) {
            return Err(Error::invalid(format!(
                "partition {last} does not exist, expected 0 to {}",
                ranges.len() - 1
            )));
        }
        let mut plan = Vec::new();
        for (partition, range) in (0u32..).zip(ranges) {
            if !self.partitions.is_empty() && !self.partitions.contains(&partition) {
                continue;
            }
            let OffsetRange { start, end, at_time, skipped } = range.clone().ok_or_else(|| {
                Error::new(
                    Reason::LeaderNotAvailable,
                    format!("the leader of {topic}/{partition} is unavailable"),
                )
                .with_remedy("Try again, or select other partitions.")
            })?;
            let new_start = match point {
                Point::Start => start,
                Point::End => end,
                Point::At(offset) => offset,
                Point::AfterStart(count) => skipped.after(start, count).min(end),
                Point::BeforeEnd(count) => skipped.before(end, count),
                Point::Time(_) => at_time,
            };
            if new_start > start {
                plan.push((partition, new_start));
            }
        }
        if plan.is_empty() {
            return Err(Error::invalid("there are no records before this position"));
        }
        Ok(plan)
    }
}

fn parse_plan(text: &str) -> Option<Plan> {
    let entries = text.splitn(TOPIC_MAX_PARTITIONS as usize, ',').map(|entry| {
        let (partition, offset) = entry.split_once(':')?;
        partition.parse::<u32>().ok().zip(offset.parse::<u64>().ok())
    });
    entries.collect()
}

fn form(params: &Params) -> Markup {
    let field = |name: &str, label: &str| ui::field(name, label).value(params.text(name).unwrap_or_default());
    let hint = html! {
        "An offset, a time such as " code { "@-24h" } ", " code { "-100" } " to keep the last 100 offsets, or " code { "end" }
    };
    html! {
        div.fields {
            (field(BEFORE, "Delete records before").required().hint(hint))
            (field(PARTITIONS, "Partitions").placeholder("All").hint("Comma-separated numbers"))
        }
    }
}
