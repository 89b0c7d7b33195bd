//! The parameters that select records, as a query for the broker and as a `flotilla consume` command.

use crate::error::Error;
use crate::params::Params;
use crate::request::Request;
use crate::topic_page::{self, TOPIC};
use crate::url::Url;
use flotilla_broker::browse::{self, Direction, Query, SEARCH_MAX_BYTES};
use flotilla_broker::routes::TopicRoute;
use flotilla_filter::Filter;
use flotilla_types::position::{Point, Span};
use flotilla_types::{PartitionId, TimestampMs, shell};

pub(super) const PAGE_RECORDS: usize = 100;
/// The parameter `since` has an offset for each partition, and must fit in a URL.
pub(super) const SINCE_PARTITIONS_MAX: usize = 512;
/// The parameters that stay the same on all pages of a selection.
pub(super) const PARAMETERS: [&str; 9] =
    [TOPIC, "partition", "offset", "where", "q", "isolation", "order", "now", "since"];

pub(super) struct Selection {
    pub query: Query,
    /// The order of the rows. A link to the previous page reads in the opposite direction.
    pub order: Direction,
    /// The parameter `offset`.
    pub span: Option<Span>,
    /// What relative times refer to.
    pub now: TimestampMs,
    /// Probable mistakes in the filter.
    pub warnings: Vec<String>,
}

impl Selection {
    pub fn parse(request: &Request, topic: &TopicRoute) -> Result<Self, Error> {
        let params = &request.params;
        let partitions = partitions(params, topic)?;
        let now: TimestampMs = params.optional("now")?.unwrap_or_else(|| request.clock.wall());
        let span = params
            .text("offset")
            .map(|text| Span::parse(text.trim(), now))
            .transpose()
            .map_err(Error::invalid)?;
        let Span { from, to } = span.unwrap_or(Span { from: Point::Start, to: None });
        if is_relative(from) {
            check_partition_count(partitions.len(), "a relative offset")?;
        }
        let since = params.optional_with("since", parse_offsets)?.unwrap_or_default();
        let partitions = partitions.into_iter().enumerate().map(|(index, partition)| browse::Selection {
            partition,
            from: since.get(index).copied().flatten().map_or(from, Point::At),
            to: to.unwrap_or(Point::End),
        });
        let filter = params.text("where").filter(|text| !text.trim().is_empty());
        let warnings =
            filter.map(Filter::parse).transpose()?.map(|filter| filter.warnings()).unwrap_or_default();
        if let Some(length) = params.text("q").map(str::len).filter(|length| *length > SEARCH_MAX_BYTES) {
            return Err(Error::invalid(format!(
                "the search text has {length} bytes, limit {SEARCH_MAX_BYTES}"
            )));
        }
        let default = if span.is_some() { Direction::Newer } else { Direction::Older };
        let order = params.choice(
            "order",
            &[("auto", default), ("newest", Direction::Older), ("oldest", Direction::Newer)],
        )?;
        let mut query = Query {
            topic_id: Some(topic.id),
            after: params.optional("after")?,
            before: params.optional("before")?,
            read_uncommitted: params.choice("isolation", &[("committed", false), ("uncommitted", true)])?,
            filter: filter.map(str::to_owned),
            search: params.text("q").map(str::to_owned),
            ..Query::new(topic.name.clone(), partitions.collect(), PAGE_RECORDS)
        };
        query.direction = match (query.after, query.before) {
            (Some(_), None) => Direction::Newer,
            (None, Some(_)) => Direction::Older,
            _ => order,
        };
        Ok(Self { query, order, span, now, warnings })
    }

    /// The parameters with relative positions resolved, so that the selection does not move between pages.
    pub fn pinned(&self, params: &Params, page: &browse::Page) -> Params {
        let mut pinned = params.clone();
        if params.text("offset").is_some_and(|text| text.contains('@')) {
            pinned.set("now", self.now);
        }
        if self.span.is_some_and(|span| is_relative(span.from)) {
            pinned.set("since", self.since(page, |extent| extent.selected.start.get()));
        }
        pinned
    }

    /// A value for the parameter `since`. An unavailable partition keeps its offset, and no offset decreases.
    pub fn since(&self, page: &browse::Page, offset: impl Fn(&browse::Extent) -> u64) -> String {
        let offsets = self.query.partitions.iter().map(|selection| {
            let previous = if let Point::At(previous) = selection.from { Some(previous) } else { None };
            let current = page.extents.get(&selection.partition).map(&offset);
            current.max(previous).map(|offset| offset.to_string()).unwrap_or_default()
        });
        offsets.collect::<Vec<_>>().join(".")
    }

    /// `default_offset` applies without the parameter `offset`. `format` is a value for `--output`.
    pub fn command(&self, params: &Params, default_offset: &str, format: Option<&str>) -> String {
        let Query { topic, filter, search, read_uncommitted, .. } = &self.query;
        let values = [
            ("--partition", params.text("partition")),
            ("--offset", Some(params.text("offset").map_or(default_offset, str::trim))),
            ("--where", filter.as_deref()),
            ("--output", format),
        ];
        let prints_fields = search.is_some() && format.is_none();
        let flags = [
            ("--until-end", self.span.is_some()),
            ("--skip-removed", self.span.is_some_and(|span| matches!(span.from, Point::At(_)))),
            ("--read-uncommitted", *read_uncommitted),
            ("--decode", true),
            ("--print-key", prints_fields),
            ("--print-headers", prints_fields),
        ];
        let flags = flags.into_iter().filter(|(_, is_set)| *is_set).map(|(flag, _)| (flag, None));
        let options: Vec<_> = values.into_iter().filter(|(_, value)| value.is_some()).chain(flags).collect();
        let command = shell::command("consume", &[topic.as_str()], &options);
        match search {
            Some(text) => format!("{command} | grep -aiFe {}", shell::word(text)),
            None => command,
        }
    }
}

/// The first page of the selection.
pub(super) fn first_page(params: &Params) -> Url {
    let present = PARAMETERS.into_iter().filter_map(|name| Some((name, params.text(name)?)));
    present.fold(Url::new(topic_page::RECORDS), |url, (name, value)| url.with(name, value))
}

/// The newest records with the same partitions, filter and search.
pub(super) fn newest_page(params: &Params) -> Url {
    ["offset", "order", "now", "since"].into_iter().fold(first_page(params), Url::without)
}

pub(super) fn check_partition_count(count: usize, feature: &str) -> Result<(), Error> {
    if count <= SINCE_PARTITIONS_MAX {
        return Ok(());
    }
    let message =
        format!("{feature} is limited to {SINCE_PARTITIONS_MAX} partitions, and the topic has {count}");
    Err(Error::invalid(message).with_remedy("Select one partition."))
}

fn partitions(params: &Params, topic: &TopicRoute) -> Result<Vec<PartitionId>, Error> {
    let count = topic.partitions.len() as u32;
    let selected = params.optional_with("partition", |text| {
        let number = text.parse::<u32>().ok().filter(|number| *number < count);
        number.ok_or_else(|| format!("expected 0 to {}", count.saturating_sub(1)))
    })?;
    Ok(selected.map_or_else(|| (0..count).map(PartitionId).collect(), |number| vec![PartitionId(number)]))
}

fn is_relative(point: Point) -> bool {
    matches!(point, Point::AfterStart(_) | Point::BeforeEnd(_))
}

fn parse_offsets(text: &str) -> Result<Vec<Option<u64>>, std::num::ParseIntError> {
    text.split('.').map(|offset| (!offset.is_empty()).then(|| offset.parse::<u64>()).transpose()).collect()
}
