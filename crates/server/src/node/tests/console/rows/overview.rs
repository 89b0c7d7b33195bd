//! The overview's routes.

use super::{Kind, Row, Section};
use crate::node::tests::access;

pub(super) const SECTION: Section = Section {
    prepare: |site| Box::pin(access::topic(site.broker(), "orders")),
    rows: &[
        Row {
            path: "/console/",
            query: &[("range", ""), ("lag", "")],
            kind: Kind::View { acls: &[("describe", "cluster")], secrets: &["rack-a", "The balancer is"] },
        },
        Row {
            path: "/console/moves/cancel",
            query: &[("topic", "orders"), ("partition", "0")],
            kind: Kind::Action {
                acls: &[("alter", "cluster")],
                fields: &[("confirm", "orders/0")],
                command: "flotilla cluster moves --cancel orders/0",
            },
        },
    ],
};
