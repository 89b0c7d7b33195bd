//! The route of the archive.

use super::{Kind, Row, Section};

pub(super) const SECTION: Section = Section {
    prepare: |_| Box::pin(async {}),
    rows: &[Row {
        path: "/console/archive",
        query: &[],
        kind: Kind::View { acls: &[("describe", "cluster")], secrets: &["No archive is configured"] },
    }],
};
