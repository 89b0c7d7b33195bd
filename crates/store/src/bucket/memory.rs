//! A bucket in memory, with the faults that tests and the simulation inject.

use super::{Bucket, BucketError, Cause, PutMode, Response};
use bytes::Bytes;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Operation {
    Put,
    Get,
    List,
    Copy,
    Delete,
}

/// What happens to one request.
#[derive(Clone, Debug, Default)]
pub struct Fault {
    pub delay: Duration,
    pub error: Option<Cause>,
    /// The request takes effect although it fails.
    pub takes_effect: bool,
}

type Objects = BTreeMap<String, Bytes>;
type Faults = Arc<dyn Fn(Operation, &str) -> Fault + Send + Sync>;

/// Clones share the objects and the faults.
#[derive(Clone)]
pub struct MemoryBucket {
    url: Arc<str>,
    objects: Arc<Mutex<Objects>>,
    /// What requests access instead of `objects`.
    replacement: Arc<Mutex<Option<Objects>>>,
    faults: Arc<Mutex<Faults>>,
}

impl std::fmt::Debug for MemoryBucket {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("MemoryBucket").field("url", &self.url).finish_non_exhaustive()
    }
}

impl MemoryBucket {
    pub fn new(url: &str) -> Self {
        let faults: Faults = Arc::new(|_, _| Fault::default());
        Self {
            url: url.into(),
            objects: Arc::default(),
            replacement: Arc::default(),
            faults: Arc::new(Mutex::new(faults)),
        }
    }

    /// Another node's handle of this bucket, which can be [unmounted](Self::unmount) separately.
    #[must_use]
    pub fn new_mount(&self) -> Self {
        Self { replacement: Arc::default(), ..self.clone() }
    }

    /// Requests access a private directory with these objects from now on, as under a mount point.
    pub fn unmount(&self, objects: Objects) {
        *self.replacement.lock() = Some(objects);
    }

    /// Ends [`Self::unmount`], and returns the objects that are hidden by that.
    pub fn remount(&self) -> Objects {
        self.replacement.lock().take().unwrap_or_default()
    }

    /// Calls `faults` with the key of each later request.
    pub fn set_faults(&self, faults: impl Fn(Operation, &str) -> Fault + Send + Sync + 'static) {
        *self.faults.lock() = Arc::new(faults);
    }

    /// Reads or changes the objects directly.
    pub fn with_objects<T>(&self, access: impl FnOnce(&mut Objects) -> T) -> T {
        access(&mut self.objects.lock())
    }

    fn request<'a, T: Send + 'a>(
        &'a self,
        operation: Operation,
        key: String,
        execute: impl FnOnce(&mut Objects) -> Result<T, Cause> + Send + 'a,
    ) -> Response<'a, T> {
        Box::pin(async move {
            let faults = Arc::clone(&self.faults.lock());
            let Fault { delay, error, takes_effect } = faults(operation, &key);
            if !delay.is_zero() {
                tokio::time::sleep(delay).await;
            }
            let execute = || match self.replacement.lock().as_mut() {
                Some(objects) => execute(objects),
                None => self.with_objects(execute),
            };
            let result = match error {
                Some(error) if takes_effect => execute().and(Err(error)),
                Some(error) => Err(error),
                None => execute(),
            };
            result.map_err(|cause| BucketError::new(self, &key, cause))
        })
    }
}

impl Bucket for MemoryBucket {
    fn url(&self) -> &str {
        &self.url
    }

    fn put<'a>(&'a self, key: &'a str, parts: Vec<Bytes>, mode: PutMode) -> Response<'a, ()> {
        self.request(Operation::Put, key.to_owned(), move |objects| {
            if mode == PutMode::Create && objects.contains_key(key) {
                return Err(Cause::AlreadyExists);
            }
            objects.insert(key.to_owned(), parts.concat().into());
            Ok(())
        })
    }

    fn get<'a>(&'a self, key: &'a str, range: Option<Range<u64>>) -> Response<'a, Bytes> {
        self.request(Operation::Get, key.to_owned(), move |objects| {
            let object = objects.get(key).ok_or(Cause::NotFound)?;
            match range {
                None => Ok(object.clone()),
                Some(range) if range.end <= object.len() as u64 => {
                    Ok(object.slice(range.start as usize..range.end as usize))
                }
                Some(range) => Err(Cause::Corrupt(format!("it ends before byte {}", range.end))),
            }
        })
    }

    fn list<'a>(&'a self, directory: &'a str, after: Option<&'a str>) -> Response<'a, Vec<String>> {
        self.request(Operation::List, directory.to_owned(), move |objects| {
            let prefix = format!("{directory}/");
            let keys = objects.keys().filter(|key| key.starts_with(&prefix) && Some(key.as_str()) > after);
            Ok(keys.cloned().collect())
        })
    }

    fn list_directories(&self) -> Response<'_, Vec<String>> {
        self.request(Operation::List, String::new(), |objects| {
            let mut names: Vec<String> =
                objects.keys().filter_map(|key| Some(key.split_once('/')?.0.to_owned())).collect();
            names.dedup();
            Ok(names)
        })
    }

    fn copy<'a>(&'a self, source: &'a dyn Bucket, from: &'a str, to: &'a str) -> Response<'a, bool> {
        if source.url() != self.url() {
            return Box::pin(std::future::ready(Ok(false)));
        }
        self.request(Operation::Copy, from.to_owned(), move |objects| {
            let object = objects.get(from).ok_or(Cause::NotFound)?.clone();
            objects.insert(to.to_owned(), object);
            Ok(true)
        })
    }

    fn delete(&self, keys: Vec<String>) -> Response<'_, ()> {
        self.request(Operation::Delete, keys.first().cloned().unwrap_or_default(), move |objects| {
            for key in &keys {
                objects.remove(key);
            }
            Ok(())
        })
    }
}
