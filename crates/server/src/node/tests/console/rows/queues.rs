//! The routes of queue groups and dead letters.

use super::{Kind, MARKUP, Pairs, Row, Section, Site};
use crate::node::tests::console::queue_data::{configure, create, policy, reject};
use flotilla_broker::testing::record;
use flotilla_types::GroupId;
use flotilla_types::record::{add_bytes, add_header, field};

const GROUP: (&str, &str) = ("group", "workers");
const TOPIC: (&str, &str) = ("topic", "jobs");
const READ: Pairs = &[("read", "group:workers"), ("read", "topic:jobs")];

pub(super) const SECTION: Section = Section {
    prepare: |site| Box::pin(prepare(site)),
    rows: &[
        Row {
            path: "/console/groups/group",
            query: &[GROUP, ("sort", ""), ("page", "")],
            kind: Kind::View { acls: &[("describe", "group:workers")], secrets: &["jobs/0"] },
        },
        Row {
            path: "/console/queues",
            query: &[("q", ""), ("sort", ""), ("page", "")],
            kind: Kind::View {
                acls: &[("describe", "group:workers"), ("read", "topic:jobs")],
                secrets: &[MARKUP],
            },
        },
        Row {
            path: "/console/queues/job",
            query: &[GROUP, ("job", "jobs/0@0"), ("view", ""), ("length", "")],
            kind: Kind::View {
                acls: &[("describe", "group:workers"), ("read", "topic:jobs")],
                secrets: &[MARKUP],
            },
        },
        Row {
            path: "/console/queues/create",
            query: &[],
            kind: Kind::Action {
                acls: &[("create,read", "topic:emails"), ("alter", "group:emails")],
                fields: &[
                    ("name", "emails"),
                    ("partitions", "1"),
                    ("max-deliveries", "3"),
                    ("max_rate", "5/s"),
                ],
                command: "flotilla queue create emails --partitions 1 --max-deliveries 3 --set max_rate=5/s",
            },
        },
        Row {
            path: "/console/queues/edit",
            query: &[GROUP],
            kind: Kind::Action {
                acls: &[("alter", "group:workers")],
                fields: &[("backoff-max", "1h")],
                command: "flotilla queue update --group workers --backoff-max 1h",
            },
        },
        Row {
            path: "/console/queues/delete",
            query: &[("group", "old")],
            kind: Kind::Action {
                acls: &[("delete", "group:old")],
                fields: &[("confirm", "old")],
                command: "flotilla queue delete old",
            },
        },
        Row {
            path: "/console/queues/retry",
            query: &[GROUP, ("job", "jobs/0@2")],
            kind: Kind::Action {
                acls: &[("alter", "group:workers"), ("read", "topic:jobs")],
                fields: &[],
                command: "flotilla queue retry workers jobs/0@2",
            },
        },
        Row {
            path: "/console/dead-letters",
            query: &[("q", ""), ("sort", ""), ("page", "")],
            kind: Kind::View {
                acls: &[("describe", "group:workers"), ("describe", "topic:jobs")],
                secrets: &["workers", "jobs"],
            },
        },
        Row {
            path: "/console/groups/dead-letters",
            query: &[
                GROUP,
                ("topic", ""),
                ("cause", ""),
                ("reason", ""),
                ("correlation_id", ""),
                ("age", ""),
                ("from", ""),
            ],
            kind: Kind::View { acls: READ, secrets: &[MARKUP, "jobs"] },
        },
        Row {
            path: "/console/dead-letters/letter",
            query: &[GROUP, TOPIC, ("letter", "0"), ("view", ""), ("length", "")],
            kind: Kind::View { acls: READ, secrets: &[MARKUP] },
        },
        Row {
            path: "/console/groups/jobs",
            query: &[
                GROUP,
                ("topic", ""),
                ("state", ""),
                ("key", ""),
                ("message_id", ""),
                ("where", ""),
                ("offset", ""),
                ("from", ""),
                ("from_topic", ""),
            ],
            kind: Kind::View {
                acls: &[("describe", "group:workers"), ("read", "topic:jobs")],
                secrets: &[MARKUP],
            },
        },
        Row {
            path: "/console/groups/reschedule",
            query: &[
                GROUP,
                TOPIC,
                ("key", ""),
                ("message_id", "m"),
                ("where", ""),
                ("offset", ""),
                ("delay", "2h"),
            ],
            kind: Kind::Action {
                acls: &[("alter", "group:workers"), ("read", "topic:jobs")],
                fields: &[TOPIC, ("message_id", "m"), ("delay", "2h"), ("confirm", "workers")],
                command: "flotilla queue reschedule jobs --group workers --message-id m --delay 2h",
            },
        },
        Row {
            path: "/console/groups/cancel",
            query: &[GROUP, TOPIC, ("key", "order-7"), ("message_id", ""), ("where", ""), ("offset", "")],
            kind: Kind::Action {
                acls: &[("alter", "group:workers"), ("read", "topic:jobs")],
                fields: &[("topic", "jobs"), ("key", "order-7"), ("confirm", "workers")],
                command: "flotilla queue cancel jobs --group workers --key order-7",
            },
        },
        Row {
            path: "/console/dead-letters/replay",
            query: &[GROUP, TOPIC, ("letter", "0")],
            kind: Kind::Action {
                acls: &[("read,alter", "group:workers"), ("read", "topic:jobs")],
                fields: &[("to", "group"), ("rate", ""), ("confirm", "workers")],
                command: "flotilla dead-letter replay jobs 0 --group workers",
            },
        },
        Row {
            path: "/console/dead-letters/purge",
            query: &[
                GROUP,
                TOPIC,
                ("cause", "rejected"),
                ("reason", "injected"),
                ("correlation_id", ""),
                ("age", "<1h"),
            ],
            kind: Kind::Action {
                acls: &[("read,delete", "group:workers"), ("read", "topic:jobs")],
                fields: &[("confirm", "workers")],
                command: "flotilla dead-letter purge jobs --group workers --cause rejected --reason injected --age '<1h'",
            },
        },
    ],
};

async fn prepare(site: &Site) {
    create(site, policy()).await;
    configure(site, GroupId::new("old").unwrap(), policy()).await;
    let mut job = record(MARKUP.as_bytes(), None);
    add_bytes(&mut job, field::KEY, MARKUP.as_bytes());
    add_header(&mut job, MARKUP, MARKUP.as_bytes());
    site.append("jobs", &[job.clone(), job.clone(), job], None).await;
    reject(site, 3, MARKUP).await;
}
