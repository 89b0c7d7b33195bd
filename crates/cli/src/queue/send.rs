//! `flotilla queue send`: adds jobs to a queue's topic, and prints their addresses.

use super::name::only_topic;
use crate::args::{duration, pair};
use crate::existence::require_topic;
use crate::exit::{Failed, is_not_found};
use crate::produce::{self, Jobs};
use crate::session::Session;
use clap::Args;
use flotilla_types::Reason;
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
    let Arguments { name, values, key, headers, delay, expire_after } = arguments;
    let client = session.connect(false).await?;
    let topic = match client.admin().queue_group(&name).await {
        Ok(group) => only_topic(&name, &group.topics, "send to one of them with `flotilla produce`")?,
        // A producer needs no permission on the group.
        Err(error) if error.reason() == Some(Reason::PermissionDenied) => name,
        Err(error) if is_not_found(&error) => {
            let unknown =
                format!("queue {name} does not exist; create it with `flotilla queue create {name}`");
            require_topic(&client.admin(), &name).await.map_err(|_| Failed::NotFound(unknown))?;
            name
        }
        Err(error) => return Err(error.into()),
    };
    produce::send_jobs(session, &client, Jobs { topic, values, key, headers, delay, expire_after }).await
}
