//! Files that are embedded in the binary. Their URLs contain a hash of the content, so browsers cache them indefinitely.

use crate::url::Url;
use std::sync::OnceLock;
use xxhash_rust::xxh3::xxh3_64;

/// Later files override earlier ones.
pub(crate) static STYLESHEET: Asset = Asset::new(
    "/console/assets/console.css",
    "text/css; charset=utf-8",
    concat!(
        include_str!("../assets/css/theme.css"),
        include_str!("../assets/css/base.css"),
        include_str!("../assets/css/controls.css"),
        include_str!("../assets/css/layout.css"),
        include_str!("../assets/css/panel.css"),
        include_str!("../assets/css/table.css"),
        include_str!("../assets/css/status.css"),
        include_str!("../assets/css/segments.css"),
        include_str!("../assets/css/navigation.css"),
        include_str!("../assets/css/values.css"),
        include_str!("../assets/css/chart.css"),
        include_str!("../assets/css/overview.css"),
        include_str!("../assets/css/records.css"),
        include_str!("../assets/css/schemas.css"),
        include_str!("../assets/css/groups.css"),
        include_str!("../assets/css/queues.css"),
        include_str!("../assets/css/traces.css"),
    ),
);
pub(crate) static SCRIPT: Asset = Asset::new(
    "/console/assets/console.js",
    "text/javascript; charset=utf-8",
    include_str!("../assets/console.js"),
);
pub(crate) static FAVICON: Asset =
    Asset::new("/console/assets/favicon.svg", "image/svg+xml", include_str!("../assets/favicon.svg"));

pub(crate) struct Asset {
    pub path: &'static str,
    pub media_type: &'static str,
    pub content: &'static str,
    hash: OnceLock<u64>,
}

impl Asset {
    const fn new(path: &'static str, media_type: &'static str, content: &'static str) -> Self {
        Self { path, media_type, content, hash: OnceLock::new() }
    }

    pub fn url(&self) -> Url {
        let hash = self.hash.get_or_init(|| xxh3_64(self.content.as_bytes()));
        Url::new(self.path).with("v", format!("{hash:016x}"))
    }
}
