//! The object storage of the archive. `crates/archive` implements it for S3 and for a directory.

mod memory;

pub use memory::{Fault, MemoryBucket, Operation};

use bytes::Bytes;
use std::fmt::Debug;
use std::ops::Range;
use std::pin::Pin;

/// The result of a request. Dropping it may or may not cancel the request.
pub type Response<'a, T> = Pin<Box<dyn Future<Output = Result<T, BucketError>> + Send + 'a>>;

/// Objects under keys that are relative to the bucket's URL. A write is atomic, and durable when it returns. A write that
/// fails may still take effect. Every request ends within a finite time.
pub trait Bucket: Send + Sync + Debug {
    /// The URL without credentials or a trailing slash.
    fn url(&self) -> &str;

    /// Stores the concatenation of `parts`.
    fn put<'a>(&'a self, key: &'a str, parts: Vec<Bytes>, mode: PutMode) -> Response<'a, ()>;

    /// Returns the object, or exactly the bytes of `range`.
    fn get<'a>(&'a self, key: &'a str, range: Option<Range<u64>>) -> Response<'a, Bytes>;

    /// The keys below `directory` at any depth that are greater than `after`, in ascending order.
    fn list<'a>(&'a self, directory: &'a str, after: Option<&'a str>) -> Response<'a, Vec<String>>;

    /// The names of the top-level directories, in ascending order.
    fn list_directories(&self) -> Response<'_, Vec<String>>;

    /// Copies an object from `source` on the server. Returns false, and does nothing, if the server cannot access `source`.
    fn copy<'a>(&'a self, source: &'a dyn Bucket, from: &'a str, to: &'a str) -> Response<'a, bool>;

    /// Deletes the objects that exist.
    fn delete(&self, keys: Vec<String>) -> Response<'_, ()>;
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PutMode {
    Overwrite,
    /// Fails with [`Cause::AlreadyExists`] if the key has an object. A retry or a conflict can cause that too.
    Create,
}

/// A request that failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{url}: {cause}")]
pub struct BucketError {
    /// The URL of the object or the directory.
    pub url: String,
    pub cause: Cause,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Cause {
    #[error("the object does not exist")]
    NotFound,
    #[error("the object already exists")]
    AlreadyExists,
    /// The content is not what was written. This includes an object that ends before a requested range does.
    #[error("the object is corrupt: {0}")]
    Corrupt(String),
    #[error("the bucket does not exist; create it, or correct archive.url")]
    NoBucket,
    #[error("access is denied ({0}); check the archive's credentials and their permissions")]
    Denied(String),
    #[error(
        "the file system is read-only; mount it read-write, and under systemd add the directory to ReadWritePaths"
    )]
    ReadOnly,
    #[error("the bucket is full; raise its quota, or lower archive.retention")]
    Full,
    /// A retry may succeed.
    #[error("the request failed: {0}")]
    Unavailable(String),
}

impl BucketError {
    pub fn new(bucket: &dyn Bucket, key: &str, cause: Cause) -> Self {
        Self { url: format!("{}/{key}", bucket.url()), cause }
    }

    /// Whether the bucket is reachable, but the object is missing or corrupt.
    pub const fn is_loss(&self) -> bool {
        matches!(self.cause, Cause::NotFound | Cause::Corrupt(_))
    }
}
