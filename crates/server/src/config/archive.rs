//! The `[archive]` table, which combines the settings of the bucket and those of the broker.

use super::error::{InvalidConfig, invalid};
use flotilla_archive::{Credentials, InvalidSetting, Settings};
use flotilla_broker::config::ArchiveConfig;
use flotilla_broker::store::Bucket;
use flotilla_types::bytesize::ByteSize;
use serde::{Deserialize, Serialize};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

/// Continuous backup and tiered storage.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Archive {
    /// `s3://bucket/prefix` or `file:///path`. Default empty: disabled.
    pub url: String,
    /// The URL of the S3 server. Default empty: AWS.
    pub endpoint: String,
    /// The bucket's region. Default `us-east-1`, which other servers than AWS usually accept.
    pub region: String,
    /// File with the CAs that verify the server. Default empty: those of the system.
    pub ca: PathBuf,
    /// The source of the credentials. Default `file`, so that no metadata service is queried by accident.
    pub credentials: Credentials,
    /// File with the credentials, read before each request. Default empty.
    pub credentials_file: PathBuf,
    /// The KMS key for new objects. Default empty: the bucket's default encryption.
    pub kms_key: String,
    /// See [`ArchiveConfig::interval`].
    #[serde(with = "flotilla_types::duration")]
    pub interval: Duration,
    /// See [`ArchiveConfig::retention`].
    #[serde(with = "flotilla_types::duration")]
    pub retention: Duration,
    /// See [`ArchiveConfig::chunk_bytes`].
    pub chunk_bytes: ByteSize,
    /// See [`ArchiveConfig::seal_after`].
    #[serde(with = "flotilla_types::duration")]
    pub seal_after: Duration,
    /// See [`ArchiveConfig::cache_bytes`].
    pub cache_bytes: ByteSize,
}

impl Default for Archive {
    fn default() -> Self {
        let ArchiveConfig { interval, retention, chunk_bytes, seal_after, cache_bytes } =
            ArchiveConfig::default();
        Self {
            url: String::new(),
            endpoint: String::new(),
            region: "us-east-1".to_owned(),
            ca: PathBuf::new(),
            credentials: Credentials::default(),
            credentials_file: PathBuf::new(),
            kms_key: String::new(),
            interval,
            retention,
            chunk_bytes,
            seal_after,
            cache_bytes,
        }
    }
}

impl Archive {
    pub(crate) fn check(&self) -> Result<(), InvalidConfig> {
        let checked = self.for_broker().check();
        checked.map_err(|error| invalid(&format!("archive.{}", error.key), error.value, error.expected))?;
        self.open().map(drop)
    }

    pub(crate) fn for_broker(&self) -> ArchiveConfig {
        let Self { interval, retention, chunk_bytes, seal_after, cache_bytes, .. } = *self;
        ArchiveConfig { interval, retention, chunk_bytes, seal_after, cache_bytes }
    }

    /// The bucket of `url`, if that is set. Sends no request.
    pub(crate) fn open(&self) -> Result<Option<Arc<dyn Bucket>>, InvalidConfig> {
        let bucket = (!self.url.is_empty()).then(|| self.open_at(&self.url)).transpose();
        bucket.map_err(|error| invalid(&format!("archive.{}", error.key), error.why, ""))
    }

    /// Another bucket, with the same server and credentials.
    pub(crate) fn open_at(&self, url: &str) -> Result<Arc<dyn Bucket>, InvalidSetting> {
        let Self { endpoint, region, ca, credentials, credentials_file, kms_key, .. } = self.clone();
        let url = url.to_owned();
        flotilla_archive::open(&Settings {
            url,
            endpoint,
            region,
            ca,
            credentials,
            credentials_file,
            kms_key,
        })
    }
}

#[cfg(test)]
mod tests {
    use crate::config::{Overrides, load};

    #[test]
    fn errors_name_the_setting_and_mask_credentials() {
        let (s3, loopback) = (("archive.url", "s3://bucket"), ("archive.endpoint", "http://127.0.0.1:1"));
        for (settings, expected) in [
            (vec![("archive.interval", "10ms")], "--set: archive.interval is 10ms, expected at least 1s"),
            (vec![("archive.url", "/mnt/archive")], "--set: archive.url: \"/mnt/archive\" is not valid"),
            (vec![("archive.url", "s3://me:hunter2@bucket")], "\"s3://***@bucket\" is not valid"),
            (
                vec![s3, ("archive.endpoint", "http://me:hunter2@127.0.0.1:1")],
                "archive.endpoint: \"http://***@",
            ),
            (vec![s3, loopback], "archive.credentials_file: an s3:// URL needs credentials"),
        ] {
            let set = settings.iter().map(|&(key, value)| (key.to_owned(), value.to_owned())).collect();
            let config = load(None, Vec::new(), &Overrides { set, data_dir: None }).unwrap();
            let message = config.dev("data".into()).check().unwrap_err().to_string();
            assert!(message.contains(expected) && !message.contains("hunter2"), "{message}");
        }
    }
}
