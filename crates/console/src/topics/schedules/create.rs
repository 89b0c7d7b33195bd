//! The action that creates a schedule.

use super::SCHEDULE;
use crate::action::{Action, Outcome};
use crate::error::Error;
use crate::params::Params;
use crate::request::Request;
use crate::topic_page::{self, SCHEDULES, TOPIC};
use crate::topics::fields;
use crate::ui;
use crate::url::Url;
use flotilla_broker::schedules::{Recurrence, ScheduleSpec};
use flotilla_types::{TopicName, duration, name, shell};
use maud::{Markup, html};

const CRON: &str = "cron";
const ZONE: &str = "zone";
const EVERY: &str = "every";
const EXPIRE_AFTER: &str = "expire_after";
const KEY: &str = "key";
const VALUE: &str = "value";

pub(crate) struct Create(ScheduleSpec);

impl Action for Create {
    const PATH: &'static str = "/console/topics/schedules/create";
    const TITLE: &'static str = "Create schedule";
    const TARGET: &'static [&'static str] = &[TOPIC];
    const IS_DESTRUCTIVE: bool = false;

    fn fields(request: &Request) -> impl Future<Output = Result<Option<Markup>, Error>> + Send {
        std::future::ready(topic_page::load(request).map(|_| Some(form(&request.params))))
    }

    fn back(params: &Params) -> Url {
        fields::back(params, SCHEDULES)
    }

    fn parse(params: &Params) -> Result<Self, Error> {
        let recurrence =
            match (params.text(CRON), params.text(ZONE), params.optional_with(EVERY, duration::parse)?) {
                (Some(cron), zone, None) => Recurrence::Cron {
                    expression: cron.to_owned(),
                    zone: zone.unwrap_or("UTC").trim().to_owned(),
                },
                (None, None, Some(interval)) => Recurrence::Every(interval),
                _ => {
                    return Err(Error::invalid(
                        "specify either a cron expression with its time zone, or an interval",
                    ));
                }
            };
        Ok(Self(ScheduleSpec {
            name: params.required_with(SCHEDULE, |text| name::check(text).map(|()| text.to_owned()))?,
            topic: params.required_with(TOPIC, TopicName::new)?,
            partition: None,
            recurrence,
            key: params.text(KEY).map(Vec::from),
            value: params.text(VALUE).map(Vec::from),
            headers: Vec::new(),
            expire_after: params.optional_with(EXPIRE_AFTER, duration::parse)?,
        }))
    }

    fn name(&self) -> String {
        self.0.name.clone()
    }

    fn command(&self) -> String {
        let ScheduleSpec { name, topic, recurrence, key, value, expire_after, .. } = &self.0;
        let mut options = vec![("--topic", topic.to_string())];
        match recurrence {
            Recurrence::Every(interval) => options.push(("--every", duration::format(*interval))),
            Recurrence::Cron { expression, zone } => {
                options.extend([("--cron", expression.clone()), ("--zone", zone.clone())]);
            }
        }
        for (flag, bytes) in [("--key", key), ("--value", value)] {
            options.extend(bytes.as_ref().map(|bytes| (flag, String::from_utf8_lossy(bytes).into_owned())));
        }
        options.extend(expire_after.map(|after| ("--expire-after", duration::format(after))));
        let options: Vec<_> = options.iter().map(|(flag, value)| (*flag, Some(value.as_str()))).collect();
        shell::command("schedule create", &[name], &options)
    }

    async fn run(&self, request: &Request) -> Result<Outcome, Error> {
        request.broker.create_schedule(&request.context, &self.0, false).await?;
        let message = format!("Created schedule {}", self.0.name);
        Ok(Outcome { message, warnings: Vec::new(), next: topic_page::url(SCHEDULES, &self.0.topic) })
    }
}

fn form(params: &Params) -> Markup {
    let field = |name: &str, label: &str| ui::field(name, label).value(params.text(name).unwrap_or_default());
    html! {
        p { "The schedule produces with your permissions. Set a cron expression or an interval." }
        div.fields {
            (field(SCHEDULE, "Name").required().autofocus())
            (field(EVERY, "Interval").hint(html! { "Such as " code { "5m" } }))
            (field(CRON, "Cron expression").hint(html! { "Such as " code { "0 3 * * *" } }))
            (field(ZONE, "Time zone").placeholder("UTC").hint(html! { "Such as " code { "Europe/Berlin" } }))
            (field(KEY, "Key"))
            (field(VALUE, "Value"))
            (field(EXPIRE_AFTER, "Expire after").placeholder("Never").hint(html! { "Workers do not receive older records" }))
        }
    }
}
