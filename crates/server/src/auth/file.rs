//! Reloads token files and key files as text.

use flotilla_types::file::FileKind;
use std::path::Path;

pub(super) async fn reload(kind: FileKind, path: &Path) -> Result<String, String> {
    let bytes = flotilla_tls::reload_file(kind, path).await.map_err(|error| error.to_string())?;
    flotilla_types::text::decode(&bytes)
}
