//! The routes of ACLs, tokens and quotas.

use super::{Kind, MARKUP, Row, Section};
use crate::node::tests::access;
use crate::node::tests::console::site::Site;
use flotilla_broker::admin::NewToken;
use flotilla_types::{Quota, TokenHash, TokenId};

const ADMIN: (&str, &str) = ("admin", "cluster");

async fn prepare(site: &Site) {
    let (broker, context) = (site.broker(), site.context());
    access::topic(broker, "orders").await;
    for (id, principal) in [(0xab, "billing"), (0xac, MARKUP)] {
        let token = NewToken { id: TokenId(id), hash: TokenHash([0; 32]), lifetime: None };
        broker.create_token(&context, principal.to_owned(), token).await.unwrap();
        let quota = Quota { fetch_bytes: 7 << 20, ..Quota::default() };
        broker.set_quota(&context, principal.to_owned(), quota).await.unwrap();
        site.grant(principal, ("read", "topic:ord*")).await;
    }
}

pub(super) const SECTION: Section = Section {
    prepare: |site| Box::pin(prepare(site)),
    rows: &[
        Row {
            path: "/console/access",
            query: &[("q", ""), ("sort", ""), ("page", ""), ("resource", "")],
            kind: Kind::View { acls: &[ADMIN], secrets: &["billing", "topic:ord*"] },
        },
        Row {
            path: "/console/topics/access",
            query: &[("topic", "orders"), ("q", ""), ("sort", ""), ("page", "")],
            kind: Kind::View { acls: &[ADMIN], secrets: &["billing"] },
        },
        Row {
            path: "/console/access/tokens",
            query: &[("q", ""), ("sort", ""), ("page", ""), ("show", "")],
            kind: Kind::View { acls: &[ADMIN], secrets: &["00000000000000ab"] },
        },
        Row {
            path: "/console/access/quotas",
            query: &[("q", ""), ("sort", ""), ("page", "")],
            kind: Kind::View { acls: &[ADMIN], secrets: &["7MiB/s"] },
        },
        Row {
            path: "/console/access/principal",
            query: &[("principal", "billing"), ("q", ""), ("sort", ""), ("page", "")],
            kind: Kind::View { acls: &[ADMIN], secrets: &["topic:ord*", "00000000000000ab", "7MiB/s"] },
        },
        Row {
            path: "/console/access/check",
            query: &[("principal", "billing"), ("operation", "read"), ("resource", "topic:orders")],
            kind: Kind::View { acls: &[ADMIN], secrets: &["topic:ord*"] },
        },
        Row {
            path: "/console/access/own",
            query: &[("q", ""), ("sort", ""), ("page", "")],
            kind: Kind::View { acls: &[("read", "group:mine")], secrets: &["group:mine"] },
        },
        Row {
            path: "/console/access/grant",
            query: &[],
            kind: Kind::Action {
                acls: &[ADMIN],
                fields: &[("principal", "shop"), ("resource", "topic:o*"), ("read", "on"), ("write", "on")],
                command: "flotilla access grant shop read,write 'topic:o*'",
            },
        },
        Row {
            path: "/console/access/deny",
            query: &[("principal", "shop"), ("resource", "topic:old"), ("kafka:read", "on")],
            kind: Kind::Action {
                acls: &[ADMIN],
                fields: &[
                    ("principal", "shop"),
                    ("resource", "topic:old"),
                    ("kafka:read", "on"),
                    ("confirm", "shop"),
                ],
                command: "flotilla access deny shop kafka:read topic:old",
            },
        },
        Row {
            path: "/console/access/revoke",
            query: &[("principal", "billing"), ("resource", "topic:ord*"), ("read", "on")],
            kind: Kind::Action {
                acls: &[ADMIN],
                fields: &[("read", "on"), ("confirm", "billing")],
                command: "flotilla access revoke billing read 'topic:ord*'",
            },
        },
        Row {
            path: "/console/access/tokens/create",
            query: &[],
            kind: Kind::Action {
                acls: &[ADMIN],
                fields: &[("principal", "shop"), ("lifetime", "90d")],
                command: "flotilla token create shop --lifetime 90d",
            },
        },
        Row {
            path: "/console/access/tokens/rotate",
            query: &[("id", "00000000000000ab")],
            kind: Kind::Action {
                acls: &[ADMIN],
                fields: &[("overlap", ""), ("lifetime", ""), ("confirm", "00000000000000ab")],
                command: "flotilla token rotate 00000000000000ab --overlap 1d",
            },
        },
        Row {
            path: "/console/access/tokens/revoke",
            query: &[("id", "00000000000000ab")],
            kind: Kind::Action {
                acls: &[ADMIN],
                fields: &[("confirm", "00000000000000ab")],
                command: "flotilla token revoke 00000000000000ab",
            },
        },
        Row {
            path: "/console/access/quotas/set",
            query: &[],
            kind: Kind::Action {
                acls: &[ADMIN],
                fields: &[("principal", "shop"), ("produce", "1MiB"), ("fetch", ""), ("requests", "600/m")],
                command: "flotilla quota set shop --produce 1MiB --fetch unlimited --requests 10",
            },
        },
        Row {
            path: "/console/access/quotas/remove",
            query: &[("principal", "billing")],
            kind: Kind::Action { acls: &[ADMIN], fields: &[], command: "flotilla quota remove billing" },
        },
    ],
};
