//! The routes of transactions.

use super::{Kind, Row, Section};
use crate::node::tests::console::transactions::prepare;

const ID: (&str, &str) = ("id", "copier");
const VIEW: Kind = Kind::View {
    acls: &[
        ("describe", "transactional_id:copier"),
        ("describe", "topic:orders"),
        ("describe", "group:billing"),
    ],
    secrets: &["orders", "billing"],
};

pub(super) const SECTION: Section = Section {
    prepare: |site| Box::pin(async move { drop(prepare(site).await) }),
    rows: &[
        Row {
            path: "/console/transactions",
            query: &[("q", ""), ("sort", ""), ("page", ""), ("topic", ""), ("group", "")],
            kind: VIEW,
        },
        Row {
            path: "/console/transactions/transaction",
            query: &[ID, ("sort", ""), ("page", "")],
            kind: VIEW,
        },
        Row {
            path: "/console/transactions/abort",
            query: &[ID, ("producer", "1"), ("epoch", "0")],
            kind: Kind::Action {
                acls: &[("alter", "transactional_id:copier")],
                fields: &[("confirm", "copier")],
                command: "flotilla txn abort copier",
            },
        },
    ],
};
