//! The action that deletes the oldest records of a topic.
//!
//! The dry run resolves the position to offsets, and the form submits those. Records that arrive in between are kept.

use super::fields::{self, ID, Options, PARTITIONS};
use crate::action::{Action, Outcome};
use crate::error::Error;
use crate::params::Params;
use crate::request::Request;
use crate::topic_page::{self, TOPIC};
use crate::ui::{self, Column};
use crate::url::Url;
use flotilla_broker::monitor::OffsetRange;
use flotilla_broker::{TopicUsage, admin};
use flotilla_types::limits::TOPIC_MAX_PARTITIONS;
use flotilla_types::plural::counted;
use flotilla_types::position::Point;
use flotilla_types::{Offset, PartitionId, Reason, TopicId, TopicName};
use futures::future::try_join_all;
use maud::{Markup, html};
use std::collections::BTreeSet;

const BEFORE: &str = "before";
/// The hidden field with the result of the dry run, such as `0:15,2:7`.
const PLAN: &str = "plan";
const PARTITIONS_SHOWN: usize = 20;
/// The broker trims the partitions of one call sequentially, so a large topic takes several concurrent calls.
const PARTITIONS_PER_CALL: usize = 100;

pub(super) struct Trim {
    topic: TopicName,
    id: Option<TopicId>,
    before: String,
    /// Empty for all partitions.
    partitions: BTreeSet<u32>,
    plan: Vec<(u32, u64)>,
}

/// The offsets to delete from a partition.
struct Cut {
    partition: u32,
    start: u64,
    new_start: u64,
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
            id: fields::parse_id(params)?,
            before: params
                .required_with(BEFORE, |text| Point::parse(text.trim(), 0).map(|_| text.trim().to_owned()))?,
            partitions: params.partitions(PARTITIONS)?,
            plan: plan.unwrap_or_default(),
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
        let time = if let Point::Time(time) = point { Some(time) } else { None };
        let ranges = request.broker.offset_ranges(&request.context, &self.topic, time).await?;
        let cuts = self.cuts(point, &ranges)?;
        let plan: Vec<String> =
            cuts.iter().map(|cut| format!("{}:{}", cut.partition, cut.new_start)).collect();
        let usage = TopicUsage { trim: !cuts.is_empty(), ..TopicUsage::default() };
        let warnings = request.broker.usage_warnings(&request.context, &self.topic, usage).await?;
        Ok(html! {
            (effects(&cuts))
            @for warning in warnings { p { (warning) } }
            (ui::hidden(PLAN, &plan.join(",")))
            (ui::hidden(ID, &topic.id.to_wire()))
        })
    }

    async fn run(&self, request: &Request) -> Result<Outcome, Error> {
        fields::require_same(&*topic_page::load(request)?, self.id)?;
        let mut calls = Vec::new();
        for chunk in self.plan.chunks(PARTITIONS_PER_CALL) {
            let trims = chunk.iter().map(|&(partition, offset)| admin::Trim {
                topic: self.topic.clone(),
                partition: PartitionId(partition),
                before: Some(Offset(offset)),
            });
            calls.push(request.broker.trim(&request.context, trims.collect()));
        }
        let failed = try_join_all(calls).await?.concat();
        let trimmed = counted(self.plan.len() - failed.len(), "partition");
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
    /// Omits the partitions that have nothing to delete.
    fn cuts(&self, point: Point, ranges: &[Option<OffsetRange>]) -> Result<Vec<Cut>, Error> {
        let topic = &self.topic;
        if let Some(last) = self.partitions.last().filter(|last| **last as usize >= ranges.len()) {
            return Err(Error::invalid(format!(
                "partition {last} does not exist, expected 0 to {}",
                ranges.len() - 1
            )));
        }
        let mut cuts = Vec::new();
        for (partition, range) in (0u32..).zip(ranges) {
            if !self.partitions.is_empty() && !self.partitions.contains(&partition) {
                continue;
            }
            let OffsetRange { start, end, at_time } = range.ok_or_else(|| {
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
                Point::AfterStart(count) => start.saturating_add(count).min(end),
                Point::BeforeEnd(count) => end.saturating_sub(count),
                Point::Time(_) => at_time,
            };
            if new_start > end {
                return Err(Error::invalid(format!(
                    "offset {new_start} is beyond the end of {topic}/{partition}, which is {end}"
                )));
            }
            if new_start > start {
                cuts.push(Cut { partition, start, new_start });
            }
        }
        Ok(cuts)
    }
}

fn parse_plan(text: &str) -> Option<Vec<(u32, u64)>> {
    let entries = text.splitn(TOPIC_MAX_PARTITIONS as usize, ',').map(|entry| {
        let (partition, offset) = entry.split_once(':')?;
        partition.parse::<u32>().ok().zip(offset.parse::<u64>().ok())
    });
    entries.collect()
}

fn form(params: &Params) -> Markup {
    let field = |name: &str, label: &str| ui::field(name, label).value(params.text(name).unwrap_or_default());
    let hint = html! {
        "An offset, a time such as " code { "@-24h" } ", " code { "-100" } " to keep the last 100, or " code { "end" }
    };
    html! {
        div.fields {
            (field(BEFORE, "Delete records before").required().hint(hint))
            (field(PARTITIONS, "Partitions").placeholder("All").hint("Comma-separated numbers"))
        }
    }
}

fn effects(cuts: &[Cut]) -> Markup {
    if cuts.is_empty() {
        return html! { p { "There are no records before this position." } };
    }
    let total: u64 = cuts.iter().map(|cut| cut.new_start - cut.start).sum();
    let columns = [Column::text("Partition"), Column::number("New start offset"), Column::number("Deleted")];
    let rows = html! {
        @for cut in cuts.iter().take(PARTITIONS_SHOWN) {
            tr {
                th scope="row" { (cut.partition) }
                td.number { (cut.new_start) }
                td.number { (ui::number(cut.new_start - cut.start)) }
            }
        }
    };
    html! {
        p {
            "This deletes " (counted(ui::number(total), "record")) " from " (counted(cuts.len(), "partition"))
            ", even if groups have not consumed them. It cannot be undone."
        }
        (ui::table("Records to delete", &columns, rows))
        @if cuts.len() > PARTITIONS_SHOWN { p { "The first " (PARTITIONS_SHOWN) " partitions are listed." } }
    }
}
