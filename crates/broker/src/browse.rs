//! Pages of a topic's records, from any node. Browsing changes no offset and no lease.
//!
//! The records of a topic are ordered by append time, partition and offset, so one [`Cursor`] is a position in all
//! partitions. Each leader merges the batches of its partitions in this order (`merge`) and searches them (`scan`). The
//! node that received the query combines the responses (`gather`).
//!
//! Producer timestamps can be in any order, but append times never decrease within a partition. A record can become visible
//! after later ones, for example when its transaction commits, so following and exporting use an offset per partition.
//! Browsing does not confirm leadership: a deposed leader can lack the newest records, but returns only replicated ones.

mod convert;
mod gather;
mod merge;
mod query;
mod record;
mod scan;

pub use convert::{Converter, Decoded, Encoded, SchemaName};
pub use query::{
    Cursor, Direction, Extent, Page, Query, SCAN_MAX_BYTES, SEARCH_MAX_BYTES, Selection, Unavailable,
};
pub use record::{Header, Record, RecordState};

pub(crate) use scan::Browse;

use crate::admin::Error;
use crate::core::Core;
use crate::fetch::{self, Reader};
use crate::forward::{Component, Handler, Peers, RequestError};
use crate::schemas::cache::SchemaCache;
use flotilla_types::error::Describe;
use std::ops::Deref;
use std::sync::Arc;
use tokio::sync::Semaphore;

/// The requests between nodes that this component handles.
pub(crate) const HANDLERS: &[Handler<Browser>] = &[Handler::of::<Browse>()];

/// Bounds the memory of scans on this node.
const CONCURRENT_SCANS: usize = 8;
/// Leaves the other threads of the pool to producers and consumers.
const POOL_THREADS: usize = 2;

pub(crate) struct Browser {
    reader: Arc<Reader>,
    schema_cache: Arc<SchemaCache>,
    scans: Semaphore,
    threads: Arc<Semaphore>,
}

impl Browser {
    pub fn new(reader: Arc<Reader>, schema_cache: Arc<SchemaCache>) -> Self {
        let threads = Arc::new(Semaphore::new(POOL_THREADS));
        Self { reader, schema_cache, scans: Semaphore::new(CONCURRENT_SCANS), threads }
    }

    async fn run_on_pool<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Error> {
        let permit = Arc::clone(&self.threads).acquire_owned().await;
        let work = move || {
            let result = work();
            drop(permit);
            result
        };
        self.pool.run(work).await.map_err(|full| failed(fetch::Error::Overloaded(full.0)))
    }
}

fn failed(error: impl Describe) -> Error {
    Error::remote(error.describe())
}

impl Deref for Browser {
    type Target = Core;

    fn deref(&self) -> &Core {
        &self.reader
    }
}

impl Component for Browser {
    type Error = Error;

    fn peers(&self) -> &Peers {
        &self.peers
    }
}

#[cfg(test)]
mod tests;
