//! A bucket on an S3 server. `object_store` implements the protocol, with this crate's transport and cryptography.
//!
//! There is thus no second HTTP client, and certificate errors read as on other ports. Without MD5 there is no bulk deletion,
//! so each object takes one request. Without credentials, the library would query the cloud's metadata service, so that
//! configuration is rejected unless `archive.credentials` is `"instance"`.

mod credentials;
mod crypto;
mod error;
#[cfg(test)]
mod tests;
mod transport;

use crate::settings::{Credentials, InvalidSetting, Location, Settings, is_name};
use crate::{blocking, in_top_directory, too_short};
use bytes::Bytes;
use flotilla_store::bucket::{Cause, Response};
use flotilla_store::{Bucket, BucketError, PutMode};
use flotilla_tls::{ClientFiles, ClientTls};
use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _};
use object_store::aws::{AmazonS3, AmazonS3Builder, Checksum};
use object_store::path::Path;
use object_store::{
    BackoffConfig, CopyOptions, GetOptions, ObjectStore as _, PutOptions, PutPayload, RetryConfig,
};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// Few retries, so that an outage is reported soon. The callers retry without limit.
const RETRY: RetryConfig = RetryConfig {
    backoff: BackoffConfig {
        init_backoff: Duration::from_millis(100),
        max_backoff: Duration::from_secs(2),
        base: 3.0,
    },
    max_retries: 3,
    retry_timeout: Duration::from_secs(20),
};
/// The object with which create-only PUTs are tested. It is never deleted, so that concurrent tests agree.
const PROBE: &str = "probe";

pub(crate) struct S3 {
    url: String,
    bucket: String,
    prefix: String,
    store: Arc<AmazonS3>,
    /// Whether the server has rejected a create-only PUT of [`PROBE`].
    is_probed: AtomicBool,
}

/// Omits the client, which holds credentials.
impl std::fmt::Debug for S3 {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("S3").field("url", &self.url).finish_non_exhaustive()
    }
}

impl S3 {
    pub fn new(bucket: &str, prefix: &str, settings: &Settings) -> Result<Self, InvalidSetting> {
        let Settings { region, kms_key, ca, .. } = settings;
        if !is_name(region) {
            return Err(InvalidSetting::expected("region", region, "a name such as \"us-east-1\""));
        }
        if !kms_key.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(InvalidSetting::expected("kms_key", kms_key, "the id, alias or ARN of a key"));
        }
        let endpoint = endpoint(settings)?;
        let builder = credentials::apply(AmazonS3Builder::new(), settings, |name| std::env::var(name).ok())?;
        // A role's credentials may come from another server.
        let needs_tls = endpoint.scheme() == "https" || settings.credentials == Credentials::Instance;
        let ca = Some(ca.clone()).filter(|path| !path.as_os_str().is_empty());
        let tls =
            needs_tls.then(|| ClientTls::open(ClientFiles { ca, ..ClientFiles::default() })).transpose();
        let tls = tls.map_err(|error| InvalidSetting::new("ca", error.to_string()))?;
        let mut builder = builder
            .with_bucket_name(bucket)
            .with_region(region)
            .with_endpoint(endpoint.as_str())
            .with_allow_http(true)
            .with_retry(RETRY)
            // Object Lock requires a checksum. The signature already needs this one.
            .with_checksum_algorithm(Checksum::SHA256)
            .with_crypto_provider(Arc::new(crypto::Ring))
            .with_http_connector(transport::Connector { tls });
        if !kms_key.is_empty() {
            builder = builder.with_sse_kms_encryption(kms_key);
        }
        let store = builder.build().map_err(|error| InvalidSetting::new("url", error.to_string()))?;
        Ok(Self {
            url: settings.url.trim_end_matches('/').to_owned(),
            bucket: bucket.to_owned(),
            prefix: prefix.to_owned(),
            store: Arc::new(store),
            is_probed: AtomicBool::new(false),
        })
    }

    fn request<'a, T: 'a>(
        &'a self,
        key: &str,
        request: impl Future<Output = Result<T, Cause>> + Send + 'a,
    ) -> Response<'a, T> {
        let key = key.to_owned();
        Box::pin(async move { request.await.map_err(|cause| BucketError::new(self, &key, cause)) })
    }

    fn path(&self, key: &str) -> Path {
        path(&self.prefix, key)
    }

    /// The inverse of [`Self::path`].
    fn key(&self, path: &Path) -> Option<String> {
        let path: &str = path.as_ref();
        Some(path.strip_prefix(self.prefix.as_str())?.trim_start_matches('/').to_owned())
    }

    async fn send_put(&self, key: &str, parts: Vec<Bytes>, mode: PutMode) -> Result<(), Cause> {
        let options = PutOptions::from(match mode {
            PutMode::Overwrite => object_store::PutMode::Overwrite,
            PutMode::Create => object_store::PutMode::Create,
        });
        let (store, path, payload) = (Arc::clone(&self.store), self.path(key), PutPayload::from_iter(parts));
        let mut put = async move { store.put_opts(&path, payload, options).await }.boxed();
        // The first poll hashes the whole payload, which would stall the thread's clients. It ends before any I/O.
        let (early, put) = blocking(move || ((&mut put).now_or_never(), put)).await?;
        let result = match early {
            Some(result) => result,
            None => put.await,
        };
        result.map(drop).map_err(error::classify)
    }

    /// Some servers ignore `If-None-Match`. An outdated leader could then overwrite a restore point.
    async fn probe(&self, key: &str) -> Result<(), Cause> {
        let probe = in_top_directory(key, PROBE);
        for _ in 0..2 {
            match self.send_put(&probe, vec![Bytes::from_static(b"\n")], PutMode::Create).await {
                Err(Cause::AlreadyExists) => {
                    self.is_probed.store(true, Ordering::Relaxed);
                    return Ok(());
                }
                other => other?,
            }
        }
        let why = "the server ignores If-None-Match on PUT; use a server that supports conditional writes";
        Err(Cause::Unavailable(why.to_owned()))
    }
}

impl Bucket for S3 {
    fn url(&self) -> &str {
        &self.url
    }

    fn put<'a>(&'a self, key: &'a str, parts: Vec<Bytes>, mode: PutMode) -> Response<'a, ()> {
        self.request(key, async move {
            if mode == PutMode::Create && !self.is_probed.load(Ordering::Relaxed) {
                self.probe(key).await?;
            }
            self.send_put(key, parts, mode).await
        })
    }

    fn get<'a>(&'a self, key: &'a str, range: Option<Range<u64>>) -> Response<'a, Bytes> {
        self.request(key, async move {
            // HTTP has no empty ranges.
            if range.as_ref().is_some_and(Range::is_empty) {
                return Ok(Bytes::new());
            }
            let (path, options) = (self.path(key), GetOptions::default().with_range(range.clone()));
            let object = self.store.get_opts(&path, options).await.map_err(error::classify)?;
            match range {
                Some(range) if object.range != range => Err(too_short(range.end)),
                _ => object.bytes().await.map_err(error::classify),
            }
        })
    }

    fn list<'a>(&'a self, directory: &'a str, after: Option<&'a str>) -> Response<'a, Vec<String>> {
        self.request(directory, async move {
            let prefix = self.path(directory);
            let mut objects = match after {
                Some(after) => self.store.list_with_offset(Some(&prefix), &self.path(after)),
                None => self.store.list(Some(&prefix)),
            };
            let mut keys = Vec::new();
            while let Some(object) = objects.try_next().await.map_err(error::classify)? {
                keys.extend(self.key(&object.location).filter(|key| Some(key.as_str()) > after));
            }
            // Not every server lists in this order.
            keys.sort_unstable();
            Ok(keys)
        })
    }

    fn list_directories(&self) -> Response<'_, Vec<String>> {
        self.request("", async move {
            let root = self.path("");
            let listed = self.store.list_with_delimiter(Some(&root)).await.map_err(error::classify)?;
            let mut names: Vec<String> =
                listed.common_prefixes.iter().filter_map(|path| self.key(path)).collect();
            names.sort_unstable();
            Ok(names)
        })
    }

    /// All buckets of a process have the same endpoint, so equal names are the same bucket.
    fn copy<'a>(&'a self, source: &'a dyn Bucket, from: &'a str, to: &'a str) -> Response<'a, bool> {
        Box::pin(async move {
            let original = match Location::parse(source.url()) {
                Ok(Location::S3 { bucket, prefix }) if bucket == self.bucket => path(prefix, from),
                _ => return Ok(false),
            };
            let copy = self.path(to);
            match self
                .store
                .copy_opts(&original, &copy, CopyOptions::default())
                .await
                .map_err(error::classify)
            {
                Ok(()) => Ok(true),
                Err(cause) => {
                    // Servers differ in how they report a missing original.
                    source.get(from, Some(0..1)).await?;
                    Err(BucketError::new(self, to, cause))
                }
            }
        })
    }

    fn delete(&self, keys: Vec<String>) -> Response<'_, ()> {
        let paths: Vec<object_store::Result<Path>> = keys.iter().map(|key| Ok(self.path(key))).collect();
        self.request(keys.first().map_or("", String::as_str), async move {
            let mut results = self.store.delete_stream(futures::stream::iter(paths).boxed());
            while let Some(result) = results.next().await {
                match result.map_err(error::classify) {
                    Ok(_) | Err(Cause::NotFound) => {}
                    Err(cause) => return Err(cause),
                }
            }
            Ok(())
        })
    }
}

fn path(prefix: &str, key: &str) -> Path {
    Path::from(format!("{prefix}/{key}"))
}

fn endpoint(settings: &Settings) -> Result<url::Url, InvalidSetting> {
    let text = match settings.endpoint.as_str() {
        "" => format!("https://s3.{}.amazonaws.com", settings.region),
        text => text.to_owned(),
    };
    let is_plain = |url: &url::Url| {
        matches!(url.scheme(), "http" | "https")
            && !url.as_str().contains(['@', '?', '#'])
            && url.as_str().parse::<http::Uri>().is_ok()
    };
    let expected = "a URL such as \"https://s3.example.com:9000\", without credentials";
    url::Url::parse(&text)
        .ok()
        .filter(is_plain)
        .ok_or_else(|| InvalidSetting::expected("endpoint", &text, expected))
}
