//! A partition on the command line: `TOPIC N` or `TOPIC/N`.

use crate::args::partition_number;
use crate::exit::Failed;
use clap::Args;
use flotilla_types::PartitionId;

#[derive(Debug, Args)]
pub struct PartitionName {
    /// Topic name, or TOPIC/PARTITION
    #[arg(add = crate::completion::topics())]
    topic: String,
    /// Partition number, unless it is part of the first argument
    #[arg(value_parser = partition_number())]
    partition: Option<u32>,
}

impl PartitionName {
    pub(super) fn resolve(&self) -> Result<(String, PartitionId), Failed> {
        let name = match self.partition {
            Some(number) => format!("{}/{number}", self.topic),
            None => self.topic.clone(),
        };
        parse(&name).map_err(Failed::Usage)
    }
}

/// Parses `TOPIC/N`.
pub(super) fn parse(text: &str) -> Result<(String, PartitionId), String> {
    let (topic, number) = text.split_once('/').unwrap_or_default();
    match number.parse::<i32>().map(u32::try_from) {
        Ok(Ok(number)) if !topic.is_empty() => Ok((topic.to_owned(), PartitionId(number))),
        _ => Err(format!(
            "{text:?} is not a partition, expected a topic and a number, such as orders/3 or orders 3"
        )),
    }
}
