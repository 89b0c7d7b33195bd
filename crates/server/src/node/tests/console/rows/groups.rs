//! The routes of groups.

use super::{Kind, Row, Section};
use crate::node::tests::console::groups::prepare_with_ids;

const GROUP: (&str, &str) = ("group", "billing");
const DESCRIBE: (&str, &str) = ("describe", "group:billing");
const ALTER: (&str, &str) = ("alter", "group:billing");
const TOPIC: (&str, &str) = ("describe", "topic:orders");

pub(super) const SECTION: Section = Section {
    prepare: |site| Box::pin(prepare_with_ids(site, super::MARKUP)),
    rows: &[
        Row {
            path: "/console/groups",
            query: &[("q", ""), ("sort", ""), ("page", ""), ("type", "")],
            kind: Kind::View { acls: &[DESCRIBE, TOPIC], secrets: &["billing", "orders"] },
        },
        Row {
            path: "/console/topics/groups",
            query: &[("topic", "orders"), ("q", ""), ("sort", ""), ("page", ""), ("type", "")],
            kind: Kind::View { acls: &[DESCRIBE, TOPIC], secrets: &["billing"] },
        },
        Row {
            path: "/console/groups/group",
            query: &[GROUP, ("q", ""), ("sort", ""), ("page", ""), ("show", "")],
            kind: Kind::View { acls: &[DESCRIBE], secrets: &["alpha", "orders"] },
        },
        Row {
            path: "/console/groups/lag",
            query: &[GROUP, ("q", ""), ("sort", ""), ("page", "")],
            kind: Kind::View { acls: &[DESCRIBE], secrets: &["alpha", "orders/1"] },
        },
        Row {
            path: "/console/groups/explain",
            query: &[GROUP],
            kind: Kind::View { acls: &[DESCRIBE], secrets: &["orders"] },
        },
        Row {
            path: "/console/groups/seek",
            query: &[GROUP, ("to", "-1"), ("topics", ""), ("partitions", "")],
            kind: Kind::Action {
                acls: &[ALTER, TOPIC],
                fields: &[("to", "-1"), ("confirm", "billing")],
                command: "flotilla group seek billing --to=-1",
            },
        },
        Row {
            path: "/console/groups/pause",
            query: &[GROUP],
            kind: Kind::Action {
                acls: &[ALTER],
                fields: &[("duration", "1h")],
                command: "flotilla group update billing --pause 1h",
            },
        },
        Row {
            path: "/console/groups/resume",
            query: &[GROUP],
            kind: Kind::Action {
                acls: &[ALTER],
                fields: &[],
                command: "flotilla group update billing --resume",
            },
        },
        Row {
            path: "/console/groups/delete",
            query: &[GROUP, ("force", "true")],
            kind: Kind::Action {
                acls: &[("delete", "group:billing")],
                fields: &[("force", "true"), ("confirm", "billing")],
                command: "flotilla group delete billing --force",
            },
        },
    ],
};
