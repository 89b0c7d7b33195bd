//! The routes of schemas and of the catalog.

use super::{Kind, Pairs, Row, Section};
use crate::node::tests::console::schemas::prepare;

const SUBJECT: (&str, &str) = ("subject", "shop/order");
const READ: Pairs = &[("read", "subject:shop/order")];
const CATALOG: Pairs = &[("read", "topic:jobs"), ("describe", "group:workers")];
const NEW: Pairs =
    &[("subject", "refund"), ("format", "json-schema"), ("definition", "{}"), ("references", "")];

pub(super) const SECTION: Section = Section {
    prepare: |site| Box::pin(prepare(site, super::MARKUP)),
    rows: &[
        Row {
            path: "/console/schemas",
            query: &[("q", ""), ("sort", ""), ("page", ""), ("show", "")],
            kind: Kind::View {
                acls: &[("describe", "subject:shop/order"), ("describe", "topic:jobs")],
                secrets: &["shop/order", "jobs"],
            },
        },
        Row {
            path: "/console/schemas/subject",
            query: &[SUBJECT, ("version", "")],
            kind: Kind::View { acls: READ, secrets: &["coupon", "money@1"] },
        },
        Row {
            path: "/console/schemas/versions",
            query: &[SUBJECT, ("sort", ""), ("page", "")],
            kind: Kind::View { acls: READ, secrets: &["Version 2", "note="] },
        },
        Row {
            path: "/console/schemas/changes",
            query: &[SUBJECT, ("from", ""), ("to", "")],
            kind: Kind::View { acls: READ, secrets: &["coupon"] },
        },
        Row {
            path: "/console/catalog",
            query: &[("q", ""), ("sort", ""), ("page", "")],
            kind: Kind::View { acls: CATALOG, secrets: &["jobs", "shop/order", "workers"] },
        },
        Row {
            path: "/console/catalog/export",
            query: &[("q", ""), ("file", "")],
            kind: Kind::View { acls: CATALOG, secrets: &["jobs", "coupon", "workers"] },
        },
        Row {
            path: "/console/schemas/register",
            query: NEW,
            kind: Kind::Action {
                acls: &[("write", "subject:refund")],
                fields: NEW,
                command: "printf %b '{}' | flotilla schema register refund /dev/stdin --format json-schema",
            },
        },
        Row {
            path: "/console/schemas/compatibility",
            query: &[SUBJECT],
            kind: Kind::Action {
                acls: &[("alter", "subject:shop/order")],
                fields: &[("level", "full")],
                command: "flotilla schema update shop/order --compatibility full",
            },
        },
        Row {
            path: "/console/schemas/delete",
            query: &[SUBJECT, ("version", "1"), ("permanent", "")],
            kind: Kind::Action {
                acls: &[("delete", "subject:shop/order")],
                fields: &[("confirm", "shop/order@1")],
                command: "flotilla schema delete shop/order@1",
            },
        },
    ],
};
