//! The routes of topics.

use super::{Kind, MARKUP, Row, Section, Site};
use flotilla_broker::admin::CreateTopic;
use flotilla_broker::produce::NewRecord;
use flotilla_broker::testing::create;

const TOPIC: (&str, &str) = ("topic", "orders");
const DESCRIBE: &[(&str, &str)] = &[("describe", "topic:orders")];

pub(super) const SECTION: Section = Section {
    prepare: |site| Box::pin(prepare(site)),
    rows: &[
        Row {
            path: "/console/topics",
            query: &[("q", ""), ("sort", ""), ("page", ""), ("show", "")],
            kind: Kind::View { acls: DESCRIBE, secrets: &["orders", "owner"] },
        },
        Row {
            path: "/console/topics/partitions",
            query: &[TOPIC, ("sort", ""), ("page", ""), ("show", "")],
            kind: Kind::View { acls: DESCRIBE, secrets: &["Partition 0"] },
        },
        Row {
            path: "/console/topics/settings",
            query: &[TOPIC],
            kind: Kind::View { acls: DESCRIBE, secrets: &["owner"] },
        },
        Row {
            path: "/console/topics/create",
            query: &[],
            kind: Kind::Action {
                acls: &[("create", "topic:new")],
                fields: &[
                    ("name", "new"),
                    ("partitions", "2"),
                    ("replication_factor", ""),
                    ("retention", "1h"),
                    ("labels", "a=b"),
                ],
                command: "flotilla topic create new --partitions 2 --retention 1h --label a=b",
            },
        },
        Row {
            path: "/console/topics/update",
            query: &[TOPIC],
            kind: Kind::Action {
                acls: &[("alter", "topic:orders")],
                fields: &[("retention", "30d")],
                command: "flotilla topic update orders --retention 30d",
            },
        },
        Row {
            path: "/console/topics/produce",
            query: &[TOPIC, ("partition", "0"), ("offset", "0")],
            kind: Kind::Action {
                acls: &[("write", "topic:orders")],
                fields: &[
                    ("key", "k"),
                    ("key_format", "text"),
                    ("value", "v"),
                    ("value_format", "text"),
                    ("headers", ""),
                    ("routing_key", ""),
                    ("message_id", ""),
                    ("schema_id", ""),
                    ("to_partition", ""),
                    ("deliver_after", ""),
                    ("expire_after", ""),
                ],
                command: r#"printf '%s\n' '{"key":"k","value":"v"}' | flotilla produce orders --format json --raw"#,
            },
        },
        Row {
            path: "/console/topics/trim",
            query: &[TOPIC, ("before", "end"), ("partitions", "")],
            kind: Kind::Action {
                acls: &[("delete", "topic:orders")],
                fields: &[("before", "end"), ("confirm", "orders")],
                command: "flotilla topic trim orders --before end",
            },
        },
        Row {
            path: "/console/topics/delete",
            query: &[TOPIC],
            kind: Kind::Action {
                acls: &[("delete", "topic:orders")],
                fields: &[("confirm", "orders")],
                command: "flotilla topic delete orders",
            },
        },
    ],
};

async fn prepare(site: &Site) {
    let labels =
        ["owner", flotilla_types::dead_letter::LABEL].map(|name| (name.to_owned(), MARKUP.to_owned())).into();
    let topic = site
        .broker()
        .create_topic(&site.context(), CreateTopic { labels, ..create("orders") })
        .await
        .unwrap();
    let record = NewRecord {
        key: Some(MARKUP.into()),
        value: Some(format!("</textarea>{MARKUP}").into()),
        headers: vec![(MARKUP.to_owned(), MARKUP.into())],
        ..NewRecord::default()
    };
    site.broker().send_record(&site.context(), &topic.name, &record).await.unwrap();
}
