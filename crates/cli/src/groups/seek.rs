//! `flotilla group seek`: moves committed offsets. Members that read meanwhile go on from the new place.

use super::offsets_file;
use super::seek_prompt::{distance, prompt_and_seek};
use crate::confirm::ChangeArgs;
use crate::exit::Failed;
use crate::output::{Column, Shape};
use crate::session::Session;
use clap::Args;
use flotilla_client::Admin;
use flotilla_client::admin::Change;
use flotilla_client::groups::admin::{Move, SeekTo};
use flotilla_client::groups::{CommitOffset, TopicPartition};
use flotilla_input::seek::SeekTarget;
use flotilla_types::file::FileKind;
use flotilla_types::{Offset, PartitionId, TimestampMs, TopicName};
use serde_json::{Value, json};
use std::collections::{BTreeSet, HashSet};
use std::io::ErrorKind;

/// `flotilla group seek`.
#[derive(Debug, Args)]
pub struct Arguments {
    /// Group id
    #[arg(add = crate::completion::groups())]
    group: String,
    /// Target position: start, end, N (an offset), +N (forward), -N (back), @TIME (such as @-1h), group:GROUP (copy
    /// another group's offsets) or file:FILE (lines of topic, partition and offset; file:- reads stdin)
    #[arg(long, value_name = "POSITION", allow_hyphen_values = true)]
    to: String,
    /// Reset only these topics (comma-separated) [default: all topics with committed offsets]
    #[arg(long = "topic", value_delimiter = ',', value_name = "TOPIC", add = crate::completion::topics())]
    topics: Vec<String>,
    /// Reset only these partitions of --topic (comma-separated)
    #[arg(short = 'p', long = "partition", value_delimiter = ',', value_name = "N", requires = "topics")]
    partitions: Vec<u32>,
    #[command(flatten)]
    options: ChangeArgs,
}

pub(crate) const MOVE: Shape = Shape {
    what: "the result for one partition",
    columns: &[
        Column::new("topic", "topic name"),
        Column::new("partition", "partition number"),
        Column::new("from_offset", "previous committed offset; empty if none was committed"),
        Column::new("to_offset", "new committed offset"),
        Column::new("moved_by", "number of records skipped; negative if the offset moved back"),
        Column::new("clamped_from", "requested offset, if it was outside the log"),
        Column::new("error", "error message if the offset was not reset"),
    ],
};

/// The value of `--to`.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Destination {
    To(SeekTo),
    At(u64),
    File(String),
}

impl Destination {
    fn parse(text: &str, now: TimestampMs) -> Result<Self, String> {
        Ok(match SeekTarget::parse(text, now)? {
            SeekTarget::Start => Self::To(SeekTo::Earliest),
            SeekTarget::End => Self::To(SeekTo::Latest),
            SeekTarget::Offset(offset) => Self::At(offset),
            SeekTarget::Shift(count) => Self::To(SeekTo::ShiftBy(count)),
            SeekTarget::Time(time) => Self::To(SeekTo::Time(time)),
            SeekTarget::Group(name) => Self::To(SeekTo::LikeGroup(name.to_owned())),
            SeekTarget::File(path) => Self::File(path.to_owned()),
        })
    }
}

/// Runs the command.
pub async fn run(session: &Session, arguments: &Arguments) -> Result<(), Failed> {
    let printer = arguments.options.output.printer(&MOVE)?;
    let destination = Destination::parse(&arguments.to, session.clock.wall())
        .map_err(|why| Failed::Usage(format!("--to: {why}")))?;
    let listed = match &destination {
        Destination::File(path) => Some(read_offsets(path, arguments)?),
        _ => None,
    };
    let admin = session.client().await?.admin();
    let chosen = chosen(&admin, arguments).await?;
    let to = match (destination, listed) {
        (Destination::To(to), _) => to,
        (_, Some(listed)) => {
            if !chosen.is_empty() {
                require_existing(&listed, &chosen)?;
            }
            SeekTo::Offsets(listed)
        }
        (Destination::At(offset), None) => {
            let partitions =
                if chosen.is_empty() { all(&admin, &arguments.group).await? } else { chosen.clone() };
            let at = |tp: &TopicPartition| CommitOffset::new(tp.topic.as_str(), tp.partition, Offset(offset));
            SeekTo::Offsets(partitions.iter().map(at).collect())
        }
        (Destination::File(_), None) => SeekTo::Offsets(Vec::new()),
    };
    if to == SeekTo::Offsets(Vec::new()) {
        return Err(Failed::NotFound(format!(
            "group {} has no matching partitions to reset",
            arguments.group
        )));
    }
    let changed = if arguments.options.is_unconfirmed() {
        prompt_and_seek(&admin, &arguments.group, &chosen, to).await?
    } else {
        arguments
            .options
            .apply(&admin, &Change::Seek { group: arguments.group.clone(), partitions: chosen, to })
            .await?
    };
    let plan = changed.seeked.ok_or_else(Failed::no_result)?;
    let mut rows: Vec<Value> = plan.moves.iter().map(move_row).collect();
    rows.extend(plan.errors.iter().map(|(topic, partition, error)| {
        json!({ "topic": topic, "partition": partition, "error": error.to_string() })
    }));
    printer.changed_list(rows, &changed.effects)?;
    match plan.errors.into_iter().next() {
        Some((.., error)) => Err(error.into()),
        None => Ok(()),
    }
}

fn move_row(moved: &Move) -> Value {
    json!({
        "topic": moved.topic,
        "partition": moved.partition,
        "from_offset": moved.from_offset,
        "to_offset": moved.to_offset,
        "moved_by": distance(moved).and_then(|by| i64::try_from(by).ok()),
        "clamped_from": moved.clamped_from,
        "error": null,
    })
}

/// The offsets in a file that `--topic` and `--partition` select.
fn read_offsets(path: &str, arguments: &Arguments) -> Result<Vec<CommitOffset>, Failed> {
    let (name, bytes) = match path {
        "-" => ("stdin", FileKind::OFFSETS.read_from(std::io::stdin())),
        _ => (path, FileKind::OFFSETS.read(&crate::args::path(path))),
    };
    let bytes = bytes.map_err(|error| match error.kind() {
        ErrorKind::FileTooLarge => Failed::Usage(format!("{name}: {error}")),
        _ => Failed::Other(format!("{name}: {error}")),
    })?;
    let topics: HashSet<&String> = arguments.topics.iter().collect();
    let partitions: HashSet<u32> = arguments.partitions.iter().copied().collect();
    let is_selected = |offset: &CommitOffset| {
        (topics.is_empty() || topics.contains(&offset.topic))
            && (partitions.is_empty() || partitions.contains(&offset.partition.get()))
    };
    let offsets =
        flotilla_types::text::decode(&bytes).and_then(|text| offsets_file::read(&text, is_selected));
    offsets.map_err(|why| Failed::Usage(format!("{name}: {why}")))
}

fn require_existing(offsets: &[CommitOffset], existing: &[TopicPartition]) -> Result<(), Failed> {
    let existing: HashSet<_> = existing.iter().map(|tp| (tp.topic.as_str(), tp.partition)).collect();
    match offsets.iter().find(|offset| !existing.contains(&(offset.topic.as_str(), offset.partition))) {
        Some(CommitOffset { topic, partition, .. }) => Err(Failed::NotFound(format!(
            "the file has an offset for partition {topic}/{partition}, which does not exist; remove its line, or select \
             the other partitions with --partition"
        ))),
        None => Ok(()),
    }
}

/// The partitions that the command line names; none = all.
async fn chosen(admin: &Admin, arguments: &Arguments) -> Result<Vec<TopicPartition>, Failed> {
    let mut chosen = Vec::new();
    let partitions: BTreeSet<u32> = arguments.partitions.iter().copied().collect();
    let mut seen = HashSet::new();
    for topic in &arguments.topics {
        if !seen.insert(topic) {
            continue;
        }
        let name = TopicName::new(topic).map_err(|error| Failed::Usage(error.to_string()))?;
        let count = admin.topic(topic).await?.partition_count;
        if let Some(missing) = partitions.range(count..).next() {
            return Err(Failed::NotFound(format!("partition {topic}/{missing} does not exist")));
        }
        let wanted = (0..count).filter(|p| partitions.is_empty() || partitions.contains(p));
        chosen.extend(wanted.map(|p| TopicPartition { topic: name.clone(), partition: PartitionId(p) }));
    }
    Ok(chosen)
}

/// Every partition that a group has to do with.
async fn all(admin: &Admin, group: &str) -> Result<Vec<TopicPartition>, Failed> {
    let positions = admin.group(group).await?.positions;
    let of = |position: flotilla_client::groups::admin::Position| {
        let topic = TopicName::new(&position.topic).ok()?;
        Some(TopicPartition { topic, partition: position.partition })
    };
    Ok(positions.into_iter().filter_map(of).collect())
}
