//! `flotilla group lag`: how far groups are behind. The broker counts; this adds up.
//!
//! A partition whose leader cannot be asked has no lag, and neither has any sum with it. Conditions of "more than" list
//! such lines too: they may be that far behind.

use crate::args::OutputArgument;
use crate::escape::printable;
use crate::exit::{Failed, is_not_found};
use crate::filter::{CountCondition, DurationCondition};
use crate::output::{Column, Shape};
use crate::session::Session;
use clap::{Args, ValueEnum};
use flotilla_client::groups::admin::{Group, GroupDescription, Position};
use flotilla_types::duration as durations;
use futures::StreamExt;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::Duration;

/// Groups that are asked for at a time.
const LOOKS_MAX: usize = 16;

/// `flotilla group lag`.
#[derive(Debug, Args)]
pub struct Arguments {
    /// Groups to show [default: all groups]
    #[arg(add = crate::completion::groups())]
    groups: Vec<String>,
    /// Aggregation level [default: partition, or group if no groups are specified]
    #[arg(long, value_enum, ignore_case = true)]
    by: Option<By>,
    /// Show only rows whose lag in records matches a condition, such as '>1000', '>=1' or '=0'
    #[arg(long, value_parser = CountCondition::parse, value_name = "'>N'")]
    lag: Option<CountCondition>,
    /// Show only rows whose time lag matches a condition, such as '>30s'
    #[arg(long, value_parser = DurationCondition::parse, value_name = "'>TIME'")]
    time_lag: Option<DurationCondition>,
    #[command(flatten)]
    output: OutputArgument,
}

/// What a line stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum By {
    Partition,
    Topic,
    Member,
    Group,
}

pub(crate) const PARTITION: Shape = Shape {
    what: "a group's position in a partition",
    columns: &[
        Column::new("group_id", "group id"),
        Column::new("topic", "topic name"),
        Column::new("partition", "partition number"),
        Column::new(
            "committed_offset",
            "offset of the next record to consume or the first unsettled one; empty if no offset is committed",
        ),
        Column::new("end_offset", "end offset of the records that the group can read"),
        Column::new(
            "lag",
            "records between the committed and end offsets; empty if the leader is unavailable",
        ),
        Column::new("time_lag", "age of the oldest unconsumed record"),
        Column::new("member_id", "member that the partition is assigned to"),
    ],
};

pub(crate) const TOPIC: Shape = Shape {
    what: "a group's lag in a topic",
    columns: &[
        Column::new("group_id", "group id"),
        Column::new("topic", "topic name"),
        Column::new("partitions", "number of partitions"),
        Column::new("lag", "records not yet consumed; empty if the lag of any partition is unknown"),
        Column::new("time_lag", "highest time lag of any partition"),
    ],
};

pub(crate) const MEMBER: Shape = Shape {
    what: "a member's lag",
    columns: &[
        Column::new("group_id", "group id"),
        Column::new("member_id", "member id; empty for unassigned partitions"),
        Column::new("partitions", "number of partitions"),
        Column::new("lag", "records not yet consumed; empty if the lag of any partition is unknown"),
        Column::new("time_lag", "highest time lag of any partition"),
    ],
};

pub(crate) const GROUP: Shape = Shape {
    what: "a group's lag",
    columns: &[
        Column::new("group_id", "group id"),
        Column::wide("group_type", "CONSUMER or QUEUE"),
        Column::new("state", "group state"),
        Column::new("member_count", "number of members"),
        Column::new("partitions", "number of partitions"),
        Column::new("lag", "records not yet consumed; empty if the lag of any partition is unknown"),
        Column::new("time_lag", "highest time lag of any partition"),
    ],
};

/// One line, with what it is chosen by.
#[derive(Debug)]
struct Line {
    row: Value,
    lag: Option<u64>,
    time_lag: Option<Duration>,
}

/// Runs the command.
pub async fn run(session: &Session, arguments: &Arguments) -> Result<(), Failed> {
    let by = arguments.by.unwrap_or(if arguments.groups.is_empty() { By::Group } else { By::Partition });
    let shape = match by {
        By::Partition => &PARTITION,
        By::Topic => &TOPIC,
        By::Member => &MEMBER,
        By::Group => &GROUP,
    };
    let printer = arguments.output.printer(shape)?;
    let admin = session.client().await?.admin();
    let mut names = arguments.groups.clone();
    if names.is_empty() {
        names = admin.groups("").await?.into_iter().map(|group| group.group_id).collect();
        // The list may have a name twice, as a consumer group and as a queue group. It is looked up once.
        names.dedup();
    }
    let mut rows = Vec::new();
    let looks = names.into_iter().map(|name| {
        let admin = &admin;
        async move { admin.describe_group(&name).await }
    });
    // In the order of their names, not of the answers.
    let mut groups = futures::stream::iter(looks).buffered(LOOKS_MAX);
    while let Some(group) = groups.next().await {
        let group = match group {
            // It was deleted since the list was read.
            Err(error) if arguments.groups.is_empty() && is_not_found(&error) => continue,
            group => group?,
        };
        report_filter(session, &group);
        let lines = lines(&group.group, by).into_iter().filter(|line| {
            arguments.lag.is_none_or(|CountCondition(sign, bound)| sign.may_hold(line.lag.as_ref(), &bound))
                && arguments.time_lag.is_none_or(|DurationCondition(sign, bound)| {
                    sign.may_hold(line.time_lag.as_ref(), &bound)
                })
        });
        rows.extend(lines.map(|line| line.row));
    }
    printer.list(rows)
}

/// Reports a group's filter on stderr.
pub(super) fn report_filter(session: &Session, described: &GroupDescription) {
    if let Some(note) = filter_note(described).filter(|_| session.shows_progress()) {
        eprintln!("{note}");
    }
}

pub(super) fn filter_note(described: &GroupDescription) -> Option<String> {
    let (group, filter) = (&described.group.group_id, printable(described.filter.as_ref()?));
    Some(format!("group {group} has the filter `{filter}`, so its lag is an upper bound"))
}

/// A position as every command prints it.
pub(super) fn position_row(group: &str, position: &Position) -> Value {
    json!({
        "group_id": group,
        "topic": position.topic,
        "partition": position.partition,
        "committed_offset": position.committed_offset,
        "end_offset": position.end_offset,
        "lag": position.lag,
        "time_lag": position.time_lag.map(durations::format_age),
        "member_id": position.member_id,
    })
}

/// Of these partitions together; unknown if it is for one of them.
pub(super) fn sum<'a>(positions: impl IntoIterator<Item = &'a Position>) -> Option<u64> {
    positions.into_iter().map(|position| position.lag).sum()
}

/// The longest of these partitions; unknown if a lag is.
pub(super) fn longest<'a>(positions: impl IntoIterator<Item = &'a Position>) -> Option<Duration> {
    let times =
        positions.into_iter().map(|position| position.lag.map(|_| position.time_lag.unwrap_or_default()));
    times.collect::<Option<Vec<_>>>().map(|times| times.into_iter().max().unwrap_or_default())
}

fn lines(group: &Group, by: By) -> Vec<Line> {
    if by == By::Partition {
        let line = |position: &Position| Line {
            row: position_row(&group.group_id, position),
            lag: position.lag,
            time_lag: longest([position]),
        };
        return group.positions.iter().map(line).collect();
    }
    let mut named: BTreeMap<&str, Vec<&Position>> = BTreeMap::new();
    if by == By::Group {
        named.insert("", Vec::new());
    }
    for position in &group.positions {
        let name = match by {
            By::Topic => position.topic.as_str(),
            By::Member => position.member_id.as_str(),
            By::Group | By::Partition => "",
        };
        named.entry(name).or_default().push(position);
    }
    let line = |(name, positions): (&str, Vec<&Position>)| {
        let (lag, time_lag) = (sum(positions.iter().copied()), longest(positions.iter().copied()));
        let mut row = json!({
            "group_id": group.group_id,
            "partitions": positions.len(),
            "lag": lag,
            "time_lag": time_lag.map(durations::format_age),
        });
        match by {
            By::Topic => row["topic"] = json!(name),
            By::Member => row["member_id"] = json!(name),
            By::Group | By::Partition => {
                row["group_type"] = json!(group.group_type.name());
                row["state"] = json!(group.state.name());
                row["member_count"] = json!(group.member_count);
            }
        }
        Line { row, lag, time_lag }
    };
    named.into_iter().map(line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::consumer_group;
    use flotilla_types::comparison::Comparison;
    use flotilla_types::{Offset, PartitionId};

    fn group() -> Group {
        let position = |topic: &str, partition, lag, seconds, member: &str| Position {
            topic: topic.to_owned(),
            partition: PartitionId(partition),
            committed_offset: Some(Offset(10)),
            end_offset: Some(Offset(10 + lag)),
            lag: Some(lag),
            time_lag: Some(Duration::from_secs(seconds)),
            member_id: member.to_owned(),
        };
        let positions =
            vec![position("a", 0, 5, 2, "m1"), position("a", 1, 0, 0, "m2"), position("b", 0, 7, 90, "m1")];
        let topics = vec!["a".to_owned(), "b".to_owned()];
        Group { topics, member_count: 2, ..consumer_group(Vec::new(), positions) }
    }

    fn sums(by: By) -> Vec<(u64, u64)> {
        let known = |line: &Line| (line.lag.unwrap(), line.time_lag.unwrap().as_secs());
        lines(&group(), by).iter().map(known).collect()
    }

    #[test]
    fn what_is_unknown_is_neither_nothing_nor_left_out() {
        let mut group = group();
        (group.positions[1].lag, group.positions[1].time_lag) = (None, None);
        let lags = |by| lines(&group, by).iter().map(|line| line.lag).collect::<Vec<_>>();
        assert_eq!(lags(By::Partition), [Some(5), None, Some(7)]);
        assert_eq!(lags(By::Topic), [None, Some(7)]);
        assert_eq!(lags(By::Member), [Some(12), None]);
        assert_eq!(lags(By::Group), [None]);
        let whole = lines(&group, By::Group);
        assert_eq!(whole[0].time_lag, None);
        assert_eq!((&whole[0].row["lag"], &whole[0].row["time_lag"]), (&Value::Null, &Value::Null));
        // An unknown lag may be more than any number, and is never known to be less.
        assert!(Comparison::More.may_hold(None, &1_000_u64) && !Comparison::Less.may_hold(None, &1_000_u64));
        assert!(!Comparison::Equal.may_hold(None, &0_u64));
    }

    #[test]
    fn lag_adds_up_by_what_was_asked() {
        assert_eq!(sums(By::Partition), [(5, 2), (0, 0), (7, 90)]);
        assert_eq!(sums(By::Topic), [(5, 2), (7, 90)]);
        assert_eq!(sums(By::Member), [(12, 90), (0, 0)]);
        assert_eq!(sums(By::Group), [(12, 90)]);
        let empty = Group { positions: Vec::new(), ..group() };
        assert_eq!(lines(&empty, By::Group).len(), 1, "a group without offsets is a line too");
        assert_eq!(lines(&empty, By::Topic).len(), 0);
    }
}
