//! The action that creates a queue: a topic, unless it exists, and a queue group of the same name.

use super::fields::{self, Changes};
use crate::action::{Action, Outcome, effects};
use crate::error::Error;
use crate::group_page::{self, DETAIL, QUEUES};
use crate::params::Params;
use crate::request::Request;
use crate::ui;
use crate::url::Url;
use flotilla_broker::Change;
use flotilla_broker::queue::{CreateQueue, Policy, QueueChange, Settings};
use flotilla_types::GroupId;
use flotilla_types::api::QueueStart;
use flotilla_types::limits::TOPIC_MAX_PARTITIONS;
use maud::{Markup, html};

const NAME: &str = "name";
const PARTITIONS: &str = "partitions";
const START: &str = "start";

pub(super) struct Create {
    partitions: Option<u32>,
    start: Option<QueueStart>,
    changes: Changes,
}

impl Create {
    fn creation(&self) -> Change {
        let partition_count = self.partitions.unwrap_or(0);
        let queue = QueueChange { start: self.start.unwrap_or_default(), ..self.changes.queue.clone() };
        Change::CreateQueue(CreateQueue { partition_count, ..CreateQueue::new(queue) })
    }
}

impl Action for Create {
    const PATH: &'static str = "/console/queues/create";
    const TITLE: &'static str = "Create queue";
    const TARGET: &'static [&'static str] = &[];
    const IS_DESTRUCTIVE: bool = false;

    fn fields(request: &Request) -> impl Future<Output = Result<Option<Markup>, Error>> + Send {
        let params = &request.params;
        let field =
            |name: &str, label: &str| ui::field(name, label).value(params.text(name).unwrap_or_default());
        std::future::ready(Ok(Some(html! {
            div.fields {
                (field(NAME, "Name").required().autofocus().hint("Also of its topic. If that exists, its records become jobs"))
                (field(PARTITIONS, "Partitions").placeholder("Cluster default").hint("Of a new topic. Can be increased later, but not reduced"))
                (field(START, "Start").placeholder("oldest").hint("In an existing topic: oldest, end, or a time such as 2026-11-01T10:00Z"))
            }
            (fields::render(params, &Policy::default(), &Settings::default()))
        })))
    }

    fn back(_: &Params) -> Url {
        Url::new(QUEUES)
    }

    fn parse(params: &Params) -> Result<Self, Error> {
        let partitions = |text: &str| {
            let count = text.trim().parse().ok().filter(|count| (1..=TOPIC_MAX_PARTITIONS).contains(count));
            count.ok_or_else(|| format!("expected 1 to {TOPIC_MAX_PARTITIONS}"))
        };
        // A relative time would differ between the review and the change.
        let start = |text: &str| match text.trim() {
            text if text.starts_with('-') => {
                Err("expected end, oldest, or a time such as 2026-11-01T10:00Z".to_owned())
            }
            text => QueueStart::parse(text, 0),
        };
        Ok(Self {
            start: params.optional_with(START, start)?,
            partitions: params.optional_with(PARTITIONS, partitions)?,
            changes: Changes::parse(params, params.required_with(NAME, |name| GroupId::new(name.trim()))?)?,
        })
    }

    fn name(&self) -> String {
        self.changes.queue.group.to_string()
    }

    fn command(&self) -> String {
        let partitions = self.partitions.map(|count| ("--partitions", count.to_string()));
        let start = match self.start {
            Some(QueueStart::End) => Some(("--start", "end".to_owned())),
            Some(QueueStart::At(time)) => Some(("--start", time.to_string())),
            _ => None,
        };
        let options: Vec<_> = partitions.into_iter().chain(start).collect();
        self.changes.command("queue create", &[&self.name()], &options)
    }

    fn change(&self) -> Option<Change> {
        Some(self.creation())
    }

    async fn run(&self, request: &Request) -> Result<Outcome, Error> {
        let warnings = fields::warnings(effects::apply(request, self.creation()).await?);
        let message = format!("Created queue {}", self.name());
        Ok(Outcome { message, warnings, next: group_page::url(DETAIL, &self.changes.queue.group) })
    }
}
