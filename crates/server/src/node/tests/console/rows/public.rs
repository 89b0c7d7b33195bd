//! The routes that require no authentication.

use super::{Kind, Row, Section};

pub(super) const SECTION: Section = Section {
    prepare: |_| Box::pin(async {}),
    rows: &[
        Row { path: "/console/assets/console.css", query: &[("v", "")], kind: Kind::PublicFile },
        Row { path: "/console/assets/console.js", query: &[("v", "")], kind: Kind::PublicFile },
        Row { path: "/console/assets/favicon.svg", query: &[("v", "")], kind: Kind::PublicFile },
        Row { path: "/console/sign-in", query: &[("next", "")], kind: Kind::PublicFile },
        Row {
            path: "/console/sign-in",
            query: &[],
            kind: Kind::PublicForm { fields: &[("token", ""), ("next", "")] },
        },
        Row { path: "/console/sign-out", query: &[], kind: Kind::PublicForm { fields: &[] } },
    ],
};
