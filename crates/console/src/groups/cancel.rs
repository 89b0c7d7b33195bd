//! The action that cancels records of a queue group.

use crate::action::{Action, Outcome};
use crate::error::Error;
use crate::group_page::{self, DETAIL, GROUP};
use crate::params::Params;
use crate::request::Request;
use crate::topic_page::TOPIC;
use crate::ui;
use crate::url::Url;
use flotilla_broker::AnyGroup;
use flotilla_broker::queue::{Cancel, CancelTarget, Cancelled};
use flotilla_filter::Filter;
use flotilla_input::position::partition_offset;
use flotilla_types::plural::counted;
use flotilla_types::{GroupId, TopicName, shell};
use maud::{Markup, html};

const KEY: &str = "key";
const FILTER: &str = "where";
const OFFSET: &str = "offset";
const NO_MATCH: &str = "No unsettled record matches";

pub(super) struct CancelRecords {
    group: GroupId,
    topic: TopicName,
    target: CancelTarget,
    /// The flag and the value that select the records on the command line.
    option: (&'static str, String),
}

impl Action for CancelRecords {
    const PATH: &'static str = group_page::CANCEL;
    const TITLE: &'static str = "Cancel records";
    const TARGET: &'static [&'static str] = &[GROUP];
    const IS_DESTRUCTIVE: bool = true;

    async fn fields(request: &Request) -> Result<Option<Markup>, Error> {
        let AnyGroup::Queue(group) = group_page::load(request).await? else {
            return Err(Error::invalid("only queue groups can cancel records"));
        };
        let params = &request.params;
        let field =
            |name: &str, label: &str| ui::field(name, label).value(params.text(name).unwrap_or_default());
        let topic = params.text(TOPIC).or_else(|| Some(group.partitions.first()?.topic.as_str()));
        Ok(Some(html! {
            p { "Select records in one of three ways. The group settles them without a delivery or a dead letter." }
            div.fields {
                (ui::field(TOPIC, "Topic").value(topic.unwrap_or_default()).required())
                (field(KEY, "Key"))
                (field(FILTER, "Filter").hint(html! { "Such as " code { "headers.tenant == \"acme\"" } }))
                (field(OFFSET, "Position").hint(html! { "Partition and offset, such as " code { "3:1042" } }))
            }
        }))
    }

    fn back(params: &Params) -> Url {
        group_page::back(params, DETAIL)
    }

    fn parse(params: &Params) -> Result<Self, Error> {
        let filter = params.optional_with(FILTER, Filter::parse)?;
        let (target, option) =
            match (params.text(KEY), filter, params.optional_with(OFFSET, partition_offset)?) {
                (Some(key), None, None) => (CancelTarget::Key(key.into()), ("--key", key.to_owned())),
                (None, Some(filter), None) => {
                    (CancelTarget::Filter(filter.clone()), ("--where", filter.to_string()))
                }
                (None, None, Some(at)) => {
                    (CancelTarget::Offsets(vec![at]), ("--offset", format!("{}:{}", at.0, at.1)))
                }
                _ => return Err(Error::invalid("specify exactly one of key, filter and position")),
            };
        Ok(Self {
            group: group_page::id(params)?,
            topic: params.required_with(TOPIC, TopicName::new)?,
            target,
            option,
        })
    }

    fn name(&self) -> String {
        self.group.to_string()
    }

    fn command(&self) -> String {
        let options = [("--group", Some(self.group.as_str())), (self.option.0, Some(self.option.1.as_str()))];
        shell::command("queue cancel", &[self.topic.as_str()], &options)
    }

    async fn dry_run(&self, request: &Request) -> Result<Markup, Error> {
        let found = self.all_pages(request, true).await?;
        Ok(html! {
            @if found == Cancelled::default() { p { (NO_MATCH) "." } }
            @else { p { "This cancels " (counted(ui::number(found.cancelled), "record")) ", and any that match by then." } }
            @for warning in warnings(found) { p { (warning) } }
        })
    }

    async fn run(&self, request: &Request) -> Result<Outcome, Error> {
        let found = self.all_pages(request, false).await?;
        let message = format!("Cancelled {} of group {}", counted(found.cancelled, "record"), self.group);
        let no_match = (found == Cancelled::default()).then(|| NO_MATCH.to_owned());
        Ok(Outcome {
            message,
            warnings: warnings(found).chain(no_match).collect(),
            next: group_page::url(DETAIL, &self.group),
        })
    }
}

impl CancelRecords {
    async fn all_pages(&self, request: &Request, validate_only: bool) -> Result<Cancelled, Error> {
        let (group, topic, target) = (self.group.clone(), self.topic.clone(), self.target.clone());
        let mut cancel = Cancel { group, topic, target, validate_only, page_token: String::new() };
        let mut total = Cancelled::default();
        loop {
            let page = request.broker.cancel_records(&request.context, &cancel).await?;
            total.add(page.counts);
            if page.next_page_token.is_empty() {
                return Ok(total);
            }
            cancel.page_token = page.next_page_token;
        }
    }
}

fn warnings(found: Cancelled) -> impl Iterator<Item = String> {
    let reasons = [
        (found.leased, "held by a worker"),
        (found.pending_commit, "settled in an open transaction"),
        (found.replayed, "replayed from the dead letters"),
        (found.archiving, "on the way to the dead letters"),
    ];
    let present = reasons.into_iter().filter(|(count, _)| *count > 0);
    present.map(|(count, reason)| format!("Cannot cancel {} {reason}.", counted(count, "record")))
}
