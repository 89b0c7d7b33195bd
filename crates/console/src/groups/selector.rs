//! The fields that select jobs of a queue group, for their list and their actions.

use crate::error::Error;
use crate::group_page::{self, JOBS};
use crate::params::Params;
use crate::queues::job;
use crate::request::Request;
use crate::topic_page::TOPIC;
use crate::ui;
use crate::url::Url;
use flotilla_broker::queue::{JobSelection, JobSelector};
use flotilla_filter::Filter;
use flotilla_input::position::partition_offset;
use flotilla_types::{Offset, PartitionId, TopicName, shell};
use maud::{Markup, html};

const KEY: &str = "key";
const MESSAGE_ID: &str = "message_id";
const FILTER: &str = "where";
const LEASES: &str = "leases";
pub(super) const OFFSET: &str = "offset";
/// The name, the label and an example of each field.
const FIELDS: [(&str, &str, &str); 4] = [
    (KEY, "Key", ""),
    (MESSAGE_ID, "Message ID", ""),
    (FILTER, "Filter", "headers.tenant == \"acme\""),
    (OFFSET, "Position", "topic/0@3 or 0:3"),
];

pub(super) fn fields(params: &Params) -> Markup {
    html! {
        @for (name, label, example) in FIELDS {
            (ui::field(name, label).value(params.text(name).unwrap_or_default()).placeholder(example))
        }
    }
}

/// The fields of an action, which include the topic.
pub(super) async fn action_fields(request: &Request) -> Result<Markup, Error> {
    let group = group_page::load_queue(request).await?;
    let topic = request.params.text(TOPIC).or_else(|| Some(group.partitions.first()?.topic.as_str()));
    let leases = [("keep", "Keep their leases"), ("revoke", "Revoke their leases")];
    Ok(html! {
        (ui::field(TOPIC, "Topic").value(topic.unwrap_or_default()).required())
        (fields(&request.params))
        (ui::select(LEASES, "Running jobs", &leases, request.params.text(LEASES).unwrap_or("keep")))
    })
}

pub(super) fn parse(params: &Params) -> Result<Option<JobSelector>, Error> {
    let given = [
        params.text(KEY).map(|key| JobSelector::Key(key.into())),
        params.text(MESSAGE_ID).map(|id| JobSelector::MessageId(id.to_owned())),
        params.optional_with(FILTER, Filter::parse)?.map(JobSelector::Filter),
        params
            .optional_with(OFFSET, |text| position(text, params.text(TOPIC)))?
            .map(|at| JobSelector::Offsets(vec![at])),
    ];
    let mut given = given.into_iter().flatten();
    let first = given.next();
    given.next().map_or(Ok(first), |_| Err(ambiguous()))
}

/// The topic that the position names, if it is an address.
pub(super) fn addressed_topic(params: &Params) -> Option<TopicName> {
    Some(job::parse_address(params.text(OFFSET)?).ok()?.topic)
}

/// Reads `emails/0@3` or `0:3`.
fn position(text: &str, topic: Option<&str>) -> Result<(PartitionId, Offset), String> {
    if !text.contains('/') {
        return partition_offset(text);
    }
    let address = job::parse_address(text)?;
    match topic.filter(|topic| *topic != address.topic.as_str()) {
        Some(topic) => Err(format!("expected a job of topic {topic}")),
        None => Ok((address.partition, address.offset)),
    }
}

pub(super) fn parse_selection(params: &Params) -> Result<JobSelection, Error> {
    Ok(JobSelection {
        target: parse(params)?.ok_or_else(ambiguous)?,
        group: group_page::id(params)?,
        topic: params.required_with(TOPIC, TopicName::new)?,
        validate_only: false,
        revoke_leases: params.choice(LEASES, &[("keep", false), ("revoke", true)])?,
        page_token: String::new(),
    })
}

/// The name of the parameter, the flag of the CLI, and the value of both.
pub(super) fn to_text(selector: &JobSelector) -> (&'static str, &'static str, String) {
    match selector {
        JobSelector::Key(key) => (KEY, "--key", String::from_utf8_lossy(key).into_owned()),
        JobSelector::MessageId(id) => (MESSAGE_ID, "--message-id", id.clone()),
        JobSelector::Filter(filter) => (FILTER, "--where", filter.to_string()),
        JobSelector::Offsets(all) => {
            let positions: Vec<_> =
                all.iter().map(|(partition, offset)| format!("{partition}:{offset}")).collect();
            (OFFSET, "--offset", positions.join(","))
        }
    }
}

pub(super) fn command(name: &str, jobs: &JobSelection, more: &[(&str, Option<&str>)]) -> String {
    let (_, flag, value) = to_text(&jobs.target);
    let mut options = vec![("--group", Some(jobs.group.as_str())), (flag, Some(value.as_str()))];
    options.extend_from_slice(more);
    options.extend(jobs.revoke_leases.then_some(("--revoke-leases", None)));
    shell::command(name, &[jobs.topic.as_str()], &options)
}

/// The list of the selected jobs.
pub(super) fn list_url(jobs: &JobSelection) -> Url {
    let (name, _, value) = to_text(&jobs.target);
    group_page::url(JOBS, &jobs.group).with(TOPIC, &jobs.topic).with(name, value)
}

fn ambiguous() -> Error {
    Error::invalid("specify exactly one of key, message ID, filter and position")
}
