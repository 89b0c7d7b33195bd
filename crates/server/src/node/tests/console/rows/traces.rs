//! The routes of traces.

use super::{Kind, MARKUP, Row, Section};
use crate::node::tests::console::site::Site;
use crate::node::tests::console::trace_data::{add, at, context, span};
use flotilla_types::trace::CONVERSATION_ID;

/// The secret is the error of a span without a topic, which only an administrator may see.
const VIEW: Kind = Kind::View { acls: &[("admin", "cluster")], secrets: &["confidential"] };
const PATH: &str = "/console/traces/trace";
const ID: &str = "00000000000000000000000000000001";

pub(super) const SECTION: Section = Section {
    prepare: |site| Box::pin(async move { prepare(site) }),
    rows: &[
        Row { path: "/console/traces", query: &[("view", ""), ("trace", "")], kind: VIEW },
        Row { path: PATH, query: &[("trace", ID), ("axis", ""), ("page", "")], kind: VIEW },
        Row { path: PATH, query: &[("trace", "jobs/0@0"), ("created_in", ID), ("group", "")], kind: VIEW },
    ],
};

fn prepare(site: &Site) {
    let root =
        span(1, 0, MARKUP, (0, 1)).with(CONVERSATION_ID, MARKUP).event(MARKUP, 0).linked([context(2, 1)]);
    let delivery = at(0, span(2, 1, "deliver jobs", (1, 900))).with("messaging.consumer.group.name", MARKUP);
    add(site, [root.failed(MARKUP, format!("{MARKUP} confidential")), delivery]);
}
