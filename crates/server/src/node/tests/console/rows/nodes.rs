//! The routes of nodes.

use super::{Kind, Row, Section};
use crate::node::tests::access;
use crate::node::tests::console::site::Site;
use flotilla_broker::membership::{ChangeNodes, NodeAction};
use flotilla_types::NodeId;

const DESCRIBE: (&str, &str) = ("describe", "cluster");
const ALTER: (&str, &str) = ("alter", "cluster");
const TOPIC: (&str, &str) = ("describe", "topic:orders");

/// Node 2 is draining, so that no move to it interferes with the actions.
async fn prepare(site: &Site) {
    access::topic(site.broker(), "orders").await;
    site.add_node().await;
    let drain = ChangeNodes { nodes: [NodeId(2)].into(), action: NodeAction::Drain, validate_only: false };
    flotilla_testkit::until("the drain", async || {
        site.broker().change_nodes(&site.context(), drain.clone()).await.is_ok()
    })
    .await;
}

pub(super) const SECTION: Section = Section {
    prepare: |site| Box::pin(prepare(site)),
    rows: &[
        Row {
            path: "/console/nodes",
            query: &[],
            kind: Kind::View { acls: &[DESCRIBE], secrets: &["rack-a", "Feature level"] },
        },
        Row {
            path: "/console/nodes/node",
            query: &[("node", "1"), ("show", ""), ("q", ""), ("sort", ""), ("page", "")],
            kind: Kind::View { acls: &[DESCRIBE, TOPIC], secrets: &["rack-a", "orders/0"] },
        },
        Row {
            path: "/console/nodes/can-stop",
            query: &[("node", "1")],
            kind: Kind::View { acls: &[DESCRIBE], secrets: &["not safe to stop node 1"] },
        },
        Row {
            path: "/console/nodes/approve",
            query: &[],
            kind: Kind::Action { acls: &[ALTER], fields: &[("node", "9")], command: "flotilla node add 9" },
        },
        Row {
            path: "/console/nodes/drain",
            query: &[("node", "2")],
            kind: Kind::Action {
                acls: &[ALTER],
                fields: &[("node", "2"), ("confirm", "node 2")],
                command: "flotilla node drain 2",
            },
        },
        Row {
            path: "/console/nodes/cancel-drain",
            query: &[],
            kind: Kind::Action {
                acls: &[ALTER],
                fields: &[("node", "1")],
                command: "flotilla node drain --cancel 1",
            },
        },
        Row {
            path: "/console/nodes/balancer-off",
            query: &[],
            kind: Kind::Action { acls: &[ALTER], fields: &[], command: "flotilla cluster balance off" },
        },
        Row {
            path: "/console/nodes/rebalance",
            query: &[],
            kind: Kind::Action { acls: &[ALTER], fields: &[], command: "flotilla cluster balance on" },
        },
        Row {
            path: "/console/nodes/move-rate",
            query: &[],
            kind: Kind::Action {
                acls: &[ALTER],
                fields: &[("rate", "60MiB/m")],
                command: "flotilla cluster balance --rate 1MiB",
            },
        },
        Row {
            path: "/console/nodes/transfer-leader",
            query: &[("topic", "orders"), ("partition", "0")],
            kind: Kind::Action {
                acls: &[ALTER, TOPIC],
                fields: &[("to", "1")],
                command: "flotilla cluster transfer-leader orders/0 --to 1",
            },
        },
        Row {
            path: "/console/nodes/move",
            query: &[("topic", "orders"), ("partition", "0"), ("to", "1"), ("pin", "false")],
            kind: Kind::Action {
                acls: &[ALTER],
                fields: &[("to", "1"), ("pin", "false"), ("confirm", "orders/0")],
                command: "flotilla cluster move orders/0 --to 1 --unpin",
            },
        },
        Row {
            path: "/console/nodes/hold",
            query: &[],
            kind: Kind::Action { acls: &[ALTER], fields: &[], command: "flotilla cluster upgrade hold" },
        },
        Row {
            path: "/console/nodes/finalize",
            query: &[],
            kind: Kind::Action {
                acls: &[ALTER],
                fields: &[("confirm", "cluster")],
                command: "flotilla cluster upgrade finalize",
            },
        },
        Row {
            path: "/console/nodes/remove",
            query: &[("node", "2")],
            kind: Kind::Action {
                acls: &[ALTER],
                fields: &[("node", "2"), ("confirm", "node 2")],
                command: "flotilla node remove 2",
            },
        },
    ],
};
