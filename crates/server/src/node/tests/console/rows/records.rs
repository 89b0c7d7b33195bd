//! The routes that read records.

use super::{Kind, MARKUP, Pairs, Row, Section};
use crate::node::tests::access;
use crate::node::tests::console::site::Site;
use flotilla_broker::testing;
use flotilla_types::record::{add_bytes, add_header, field};

const READ: Kind = Kind::View { acls: &[("read", "topic:orders")], secrets: &["confidential"] };
const SELECTION: Pairs = &[
    ("topic", "orders"),
    ("partition", ""),
    ("offset", ""),
    ("where", ""),
    ("q", ""),
    ("isolation", ""),
    ("order", ""),
    ("now", ""),
    ("since", ""),
    ("after", ""),
    ("before", ""),
    ("follow", ""),
    ("format", ""),
];
const RECORD: Pairs =
    &[("topic", "orders"), ("partition", "0"), ("offset", "0"), ("view", ""), ("length", "")];

pub(super) const SECTION: Section = Section {
    prepare: |site| Box::pin(prepare(site)),
    rows: &[
        Row { path: "/console/topics/records", query: SELECTION, kind: READ },
        Row { path: "/console/topics/export", query: SELECTION, kind: READ },
        Row { path: "/console/topics/record", query: RECORD, kind: READ },
        Row { path: "/console/topics/record/value", query: RECORD, kind: READ },
    ],
};

async fn prepare(site: &Site) {
    access::topic(site.broker(), "orders").await;
    let mut record = testing::record(format!("{MARKUP} confidential").as_bytes(), Some(MARKUP));
    add_bytes(&mut record, field::KEY, MARKUP.as_bytes());
    add_header(&mut record, MARKUP, MARKUP.as_bytes());
    site.append("orders", &[record], None).await;
}
