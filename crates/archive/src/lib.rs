//! The buckets of the archive: an S3 server for `s3://bucket/prefix`, and a directory for `file:///path`.
//!
//! Start with [`open`]. This crate does not know what the objects contain.
//!
//! # Invariants
//!
//! - Opening a bucket sends no request, and fails without credentials (`tests`).
//! - Only a bucket that exists reports an object as missing (`tests`, `s3::tests`).
//! - No error contains a credential (`s3::tests`).

mod directory;
mod s3;
mod settings;
#[cfg(test)]
mod tests;

pub use settings::{Credentials, InvalidSetting, Settings};

use flotilla_store::Bucket;
use flotilla_store::bucket::Cause;
use settings::Location;
use std::sync::Arc;

/// Checks the settings, and reads the credentials and the CAs. The bucket need not be reachable.
pub fn open(settings: &Settings) -> Result<Arc<dyn Bucket>, InvalidSetting> {
    let bucket: Arc<dyn Bucket> = match Location::parse(&settings.url)? {
        Location::Directory(root) => Arc::new(directory::Directory::new(root)),
        Location::S3 { bucket, prefix } => Arc::new(s3::S3::new(bucket, prefix, settings)?),
    };
    Ok(bucket)
}

/// The path of `name` in the top-level directory of `key`. A cluster may have no access outside its own directory.
fn in_top_directory(key: &str, name: &str) -> String {
    key.split_once('/').map_or_else(|| name.to_owned(), |(directory, _)| format!("{directory}/{name}"))
}

fn too_short(end: u64) -> Cause {
    Cause::Corrupt(format!("it ends before byte {end}"))
}

#[expect(clippy::disallowed_methods, reason = "a slow bucket must not occupy the broker's pool")]
async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, Cause> {
    tokio::task::spawn_blocking(work).await.map_err(|error| Cause::Unavailable(error.to_string()))
}
