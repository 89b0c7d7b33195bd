//! Reads token files and key files as text, with a size limit.

use std::io::{self, Read as _};
use std::path::Path;
use tokio::io::AsyncReadExt as _;

/// Maximum size of a token file or a key set.
pub(super) const MAX_BYTES: usize = 1 << 20;

pub(super) async fn read(path: &Path) -> Result<String, String> {
    let mut bytes = Vec::new();
    let read =
        async { tokio::fs::File::open(path).await?.take(MAX_BYTES as u64 + 1).read_to_end(&mut bytes).await };
    let read = read.await;
    decode(read, &bytes)
}

/// For startup and `--check-config`.
pub(super) fn read_blocking(path: &Path) -> Result<String, String> {
    let mut bytes = Vec::new();
    let read =
        std::fs::File::open(path).and_then(|file| file.take(MAX_BYTES as u64 + 1).read_to_end(&mut bytes));
    decode(read, &bytes)
}

fn decode(read: io::Result<usize>, bytes: &[u8]) -> Result<String, String> {
    if read.map_err(|error| error.to_string())? > MAX_BYTES {
        return Err(format!("exceeds the limit of {MAX_BYTES} bytes"));
    }
    flotilla_types::text::decode(bytes)
}
