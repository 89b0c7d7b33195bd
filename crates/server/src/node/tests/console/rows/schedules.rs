//! The routes of schedules.

use super::{Kind, MARKUP, Pairs, Row, Section, Site};
use crate::node::tests::access;
use flotilla_broker::schedules::{Recurrence, ScheduleSpec};
use flotilla_types::TopicName;

const TOPIC: (&str, &str) = ("topic", "jobs");
const NIGHTLY: Pairs = &[TOPIC, ("schedule", "nightly")];
const ALTER: Pairs = &[("alter", "topic:jobs")];
const WRITE: Pairs = &[("write", "topic:jobs")];

pub(super) const SECTION: Section = Section {
    prepare: |site| Box::pin(prepare(site)),
    rows: &[
        Row {
            path: "/console/topics/schedules",
            query: &[TOPIC],
            kind: Kind::View {
                acls: &[("describe", "topic:jobs")],
                secrets: &["nightly", "records expire after 1h"],
            },
        },
        Row {
            path: "/console/schedules",
            query: &[("q", ""), ("page", "")],
            kind: Kind::View { acls: &[("describe", "topic:jobs")], secrets: &["nightly"] },
        },
        Row {
            path: "/console/topics/schedules/create",
            query: &[TOPIC],
            kind: Kind::Action {
                acls: WRITE,
                fields: &[
                    ("schedule", "refresh"),
                    ("every", "5m"),
                    ("cron", ""),
                    ("zone", ""),
                    ("expire_after", "10m"),
                    ("key", "a"),
                    ("value", ""),
                ],
                command: "flotilla schedule create refresh --topic jobs --every 5m --key a --expire-after 10m",
            },
        },
        Row {
            path: "/console/topics/schedules/pause",
            query: NIGHTLY,
            kind: Kind::Action { acls: ALTER, fields: &[], command: "flotilla schedule pause nightly" },
        },
        Row {
            path: "/console/topics/schedules/resume",
            query: NIGHTLY,
            kind: Kind::Action { acls: ALTER, fields: &[], command: "flotilla schedule resume nightly" },
        },
        Row {
            path: "/console/topics/schedules/run",
            query: NIGHTLY,
            kind: Kind::Action { acls: WRITE, fields: &[], command: "flotilla schedule run nightly" },
        },
        Row {
            path: "/console/topics/schedules/delete",
            query: NIGHTLY,
            kind: Kind::Action {
                acls: ALTER,
                fields: &[("confirm", "nightly")],
                command: "flotilla schedule delete nightly",
            },
        },
    ],
};

async fn prepare(site: &Site) {
    access::topic(site.broker(), "jobs").await;
    let spec = ScheduleSpec {
        name: "nightly".to_owned(),
        topic: TopicName::new("jobs").unwrap(),
        partition: None,
        recurrence: Recurrence::Cron { expression: "0 3 * * *".to_owned(), zone: "Europe/Berlin".to_owned() },
        key: None,
        value: Some(MARKUP.into()),
        headers: Vec::new(),
        expire_after: Some(std::time::Duration::from_secs(3600)),
    };
    site.broker().create_schedule(&site.context(), &spec, false).await.unwrap();
}
