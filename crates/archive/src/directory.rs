//! A bucket in a directory that all nodes share, such as an NFS mount. An object is a file.
//!
//! A file is written and synced in a staging directory, and then renamed or linked to its key. The bucket's own directory is
//! never created, because a missing one may be an unmounted volume.
//!
//! `object_store` is not used here, because it would create that directory, and would not distinguish a full disk from other
//! errors.

use crate::settings::Location;
use crate::{blocking, in_top_directory, too_short};
use bytes::Bytes;
use flotilla_store::bucket::{Cause, Response};
use flotilla_store::{Bucket, BucketError, PutMode};
use flotilla_tls::probe::describe;
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write as _};
use std::ops::Range;
use std::os::unix::fs::{DirBuilderExt as _, FileExt as _, MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;

/// Names that start with a dot are not listed.
const STAGING: &str = ".staging";
/// A staged file of this age was left by a crash.
const STAGED_MAX_SECONDS: i64 = 3600;
/// Limits the threads that a hung file system can block.
const REQUESTS_MAX: usize = 32;
const TIMEOUT: Duration = Duration::from_secs(600);
/// A concurrent deletion can remove the empty directory of a new object.
const PUBLISH_ATTEMPTS: usize = 3;

#[derive(Debug)]
pub(crate) struct Directory {
    url: String,
    root: PathBuf,
    requests: Arc<Semaphore>,
}

impl Directory {
    pub fn new(root: &str) -> Self {
        Self {
            url: format!("file://{root}"),
            root: root.into(),
            requests: Arc::new(Semaphore::new(REQUESTS_MAX)),
        }
    }

    /// Runs `work` on another thread, with the root and `key`.
    fn request<T: Send + 'static>(
        &self,
        key: &str,
        work: impl FnOnce(&Path, &str) -> Result<T, Failure> + Send + 'static,
    ) -> Response<'_, T> {
        let key = key.to_owned();
        Box::pin(async move {
            let (root, own_key) = (self.root.clone(), key.clone());
            let request = async move {
                let permit = Arc::clone(&self.requests).acquire_owned().await;
                blocking(move || {
                    let _permit = permit;
                    let result = work(&root, &own_key);
                    // Checked afterwards, so that a volume that disappears is not reported as missing objects.
                    check_root(&root).and(result.map_err(|failure| failure.0))
                })
                .await
            };
            let result = match tokio::time::timeout(TIMEOUT, request).await {
                Ok(result) => result.flatten(),
                Err(_) => {
                    Err(Cause::Unavailable(format!("the file system did not respond within {TIMEOUT:?}")))
                }
            };
            result.map_err(|cause| BucketError::new(self, &key, cause))
        })
    }
}

impl Bucket for Directory {
    fn url(&self) -> &str {
        &self.url
    }

    fn put<'a>(&'a self, key: &'a str, parts: Vec<Bytes>, mode: PutMode) -> Response<'a, ()> {
        self.request(key, move |root, key| {
            store(root, key, mode, |staged| {
                let mut file = create_file(staged)?;
                parts.iter().try_for_each(|part| file.write_all(part))?;
                file.sync_all()
            })
        })
    }

    fn get<'a>(&'a self, key: &'a str, range: Option<Range<u64>>) -> Response<'a, Bytes> {
        self.request(key, move |root, key| {
            let file = File::open(root.join(key))?;
            let size = file.metadata()?.len();
            let range = range.unwrap_or(0..size);
            if range.end > size {
                return Err(Failure(too_short(range.end)));
            }
            let mut content = vec![0; range.end.saturating_sub(range.start) as usize];
            file.read_exact_at(&mut content, range.start)?;
            Ok(Bytes::from(content))
        })
    }

    fn list<'a>(&'a self, directory: &'a str, after: Option<&'a str>) -> Response<'a, Vec<String>> {
        let after = after.unwrap_or_default().to_owned();
        self.request(directory, move |root, directory| {
            let (mut keys, mut directories) = (Vec::new(), vec![directory.to_owned()]);
            while let Some(directory) = directories.pop() {
                for (name, is_directory) in entries(&root.join(&directory))? {
                    let key = format!("{directory}/{name}");
                    if is_directory {
                        directories.push(key);
                    } else if key > after {
                        keys.push(key);
                    }
                }
            }
            keys.sort_unstable();
            Ok(keys)
        })
    }

    fn list_directories(&self) -> Response<'_, Vec<String>> {
        self.request("", |root, _| {
            let directories = entries(root)?.into_iter().filter(|(_, is_directory)| *is_directory);
            let mut names: Vec<String> = directories.map(|(name, _)| name).collect();
            names.sort_unstable();
            Ok(names)
        })
    }

    /// Objects never change, so a hard link is a valid copy.
    fn copy<'a>(&'a self, source: &'a dyn Bucket, from: &'a str, to: &'a str) -> Response<'a, bool> {
        Box::pin(async move {
            let Ok(Location::Directory(directory)) = Location::parse(source.url()) else { return Ok(false) };
            // An error of the source must name the source.
            source.get(from, Some(0..0)).await?;
            let original = Path::new(directory).join(from);
            let copied = self.request(to, move |root, key| {
                store(root, key, PutMode::Overwrite, |staged| {
                    if fs::hard_link(&original, staged).is_ok() {
                        return Ok(());
                    }
                    let mut file = create_file(staged)?;
                    io::copy(&mut File::open(&original)?, &mut file)?;
                    file.sync_all()
                })
            });
            copied.await.map(|()| true)
        })
    }

    fn delete(&self, keys: Vec<String>) -> Response<'_, ()> {
        let first = keys.first().cloned().unwrap_or_default();
        self.request(&first, move |root, _| {
            for key in &keys {
                unless_missing(fs::remove_file(root.join(key)))?;
            }
            let parents: BTreeSet<&str> =
                keys.iter().filter_map(|key| Some(key.rsplit_once('/')?.0)).collect();
            for parent in parents {
                unless_missing(sync(&root.join(parent)))?;
                // Fails unless it is empty.
                fs::remove_dir(root.join(parent)).ok();
            }
            Ok(())
        })
    }
}

/// Converts I/O errors to their cause.
struct Failure(Cause);

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        Self(match error.kind() {
            ErrorKind::NotFound => Cause::NotFound,
            ErrorKind::AlreadyExists => Cause::AlreadyExists,
            ErrorKind::StorageFull | ErrorKind::QuotaExceeded => Cause::Full,
            ErrorKind::PermissionDenied => Cause::Denied(describe(&error)),
            ErrorKind::ReadOnlyFilesystem => Cause::ReadOnly,
            _ => Cause::Unavailable(describe(&error)),
        })
    }
}

fn check_root(root: &Path) -> Result<(), Cause> {
    match unless_missing(fs::metadata(root)) {
        Ok(Some(metadata)) if metadata.is_dir() => Ok(()),
        Ok(_) => Err(Cause::NoBucket),
        Err(error) => Err(Failure::from(error).0),
    }
}

/// Stores the file that `write` creates and syncs.
fn store(
    root: &Path,
    key: &str,
    mode: PutMode,
    write: impl FnOnce(&Path) -> io::Result<()>,
) -> Result<(), Failure> {
    let staging = in_top_directory(key, STAGING);
    create_directories(root, &staging)?;
    let staging = root.join(staging);
    let staged = staging.join(uuid::Uuid::new_v4().to_string());
    let stored = write(&staged).and_then(|()| publish(root, key, mode, &staged));
    fs::remove_file(&staged).ok();
    remove_abandoned(&staging).ok();
    Ok(stored?)
}

fn publish(root: &Path, key: &str, mode: PutMode, staged: &Path) -> io::Result<()> {
    let (path, parent) = (root.join(key), key.rsplit_once('/').map_or("", |(parent, _)| parent));
    for attempt in 1..=PUBLISH_ATTEMPTS {
        let published = create_directories(root, parent).and_then(|()| match mode {
            PutMode::Overwrite => fs::rename(staged, &path),
            PutMode::Create => fs::hard_link(staged, &path),
        });
        match published {
            Ok(()) => break,
            Err(error) if error.kind() == ErrorKind::NotFound && attempt < PUBLISH_ATTEMPTS => {}
            Err(error) => return Err(error),
        }
    }
    // Another writer may have created a directory and not synced it yet.
    path.ancestors().skip(1).take_while(|directory| directory.starts_with(root)).try_for_each(sync)
}

/// Compares times of the file system only, because the clocks of the nodes may differ from it.
fn remove_abandoned(staging: &Path) -> io::Result<()> {
    let now = fs::metadata(staging)?.ctime();
    for entry in fs::read_dir(staging)? {
        let entry = entry?;
        if now - entry.metadata()?.ctime() > STAGED_MAX_SECONDS {
            fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}

/// The visible names in a directory, and whether each is a directory. A missing directory is empty.
fn entries(directory: &Path) -> io::Result<Vec<(String, bool)>> {
    let mut found = Vec::new();
    for entry in unless_missing(fs::read_dir(directory))?.into_iter().flatten() {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if !name.starts_with('.')
            && let Some(kind) = unless_missing(entry.file_type())?
        {
            found.push((name, kind.is_dir()));
        }
    }
    Ok(found)
}

fn create_directories(root: &Path, relative: &str) -> io::Result<()> {
    let mut path = root.to_owned();
    for name in relative.split_terminator('/') {
        path.push(name);
        match fs::DirBuilder::new().mode(0o770).create(&path) {
            Err(error) if error.kind() != ErrorKind::AlreadyExists => return Err(error),
            _ => {}
        }
    }
    Ok(())
}

fn create_file(path: &Path) -> io::Result<File> {
    File::options().write(true).create_new(true).mode(0o660).open(path)
}

fn sync(directory: &Path) -> io::Result<()> {
    File::open(directory)?.sync_all()
}

fn unless_missing<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        other => other.map(Some),
    }
}
