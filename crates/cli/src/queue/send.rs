//! `flotilla queue send`: adds jobs to a queue's topic, and prints their addresses.

use crate::args::{duration, pair};
use crate::exit::Failed;
use crate::produce::{self, Jobs, routing_key};
use crate::session::Session;
use clap::Args;
use std::time::Duration;

/// `flotilla queue send`.
#[derive(Debug, Args)]
#[command(after_help = r#"Examples:
  flotilla queue send emails '{"to": "ann@example.com"}'
  flotilla queue send emails reminder --key ann --delay 1h -H priority=9
  # Send each line of a file as a job
  flotilla queue send emails < emails.jsonl"#)]
pub struct Arguments {
    /// Queue name
    #[arg(add = crate::completion::queue_groups())]
    name: String,
    /// Value of each job [default: each line of stdin that is not blank]
    #[arg(value_name = "VALUE", allow_negative_numbers = true)]
    values: Vec<String>,
    /// Key of the jobs. Jobs with the same key are in the same partition
    #[arg(short = 'k', long, allow_hyphen_values = true)]
    key: Option<String>,
    /// Routing key of the jobs, such as eu.order.paid, for a queue that has a route
    #[arg(long, value_parser = routing_key, value_name = "KEY", allow_hyphen_values = true)]
    routing_key: Option<String>,
    /// Header to add to every job. Can be repeated
    #[arg(short = 'H', long = "header", value_parser = pair, value_name = "KEY=VALUE", allow_hyphen_values = true)]
    headers: Vec<(String, String)>,
    /// Deliver the jobs after this time, such as 10m
    #[arg(long, alias = "deliver-after", value_parser = duration, value_name = "TIME")]
    delay: Option<Duration>,
    /// Dead-letter a job that is not delivered to a worker within this time
    #[arg(long, value_parser = duration, value_name = "TIME")]
    expire_after: Option<Duration>,
}

pub(super) async fn run(session: &Session, arguments: Arguments) -> Result<(), Failed> {
    let Arguments { name, values, key, routing_key, headers, delay, expire_after } = arguments;
    let client = session.connect(false).await?;
    let resolved = client.admin().resolve_queue(&name).await?;
    let hint = "send to one of its topics with `flotilla produce`";
    let topic =
        resolved.default_topic().map_err(|error| Failed::from(error).hinted(hint.to_owned()))?.to_owned();
    let jobs = Jobs { queue: name, topic, values, key, routing_key, headers, delay, expire_after };
    produce::send_jobs(session, &client, jobs).await
}
