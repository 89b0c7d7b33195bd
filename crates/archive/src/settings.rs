//! The settings of `[archive]` that select a bucket and the access to it.

use serde::{Deserialize, Serialize};
use std::path::PathBuf;

/// `deploy/config/node.toml` describes each setting. A directory uses only `url`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Settings {
    /// `s3://bucket/prefix` or `file:///path`.
    pub url: String,
    /// The URL of the S3 server. Empty for AWS.
    pub endpoint: String,
    /// The bucket's region.
    pub region: String,
    /// The CAs that verify the server. Empty for those of the system.
    pub ca: PathBuf,
    /// The source of the credentials.
    pub credentials: Credentials,
    /// The file for [`Credentials::File`].
    pub credentials_file: PathBuf,
    /// The KMS key with which the server encrypts new objects. Empty for the bucket's default.
    pub kms_key: String,
}

/// The source of the credentials for S3.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Credentials {
    /// `credentials_file`.
    #[default]
    File,
    /// `AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY` and `AWS_SESSION_TOKEN`.
    Environment,
    /// The role of the pod, task or instance. Only this source queries a metadata service.
    Instance,
}

/// A setting that cannot work.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InvalidSetting {
    /// Relative to `[archive]`.
    pub key: &'static str,
    /// May quote the setting's value, in which the caller must mask credentials.
    pub why: String,
}

impl InvalidSetting {
    pub(crate) fn new(key: &'static str, why: impl Into<String>) -> Self {
        Self { key, why: why.into() }
    }

    pub(crate) fn expected(key: &'static str, value: &str, expected: &str) -> Self {
        Self::new(key, format!("{value:?} is not valid, expected {expected}"))
    }
}

/// A parsed `url`. Its paths have no trailing slash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Location<'a> {
    Directory(&'a str),
    S3 { bucket: &'a str, prefix: &'a str },
}

impl<'a> Location<'a> {
    pub fn parse(url: &'a str) -> Result<Self, InvalidSetting> {
        let invalid = |expected: &str| InvalidSetting::expected("url", url, expected);
        match url.trim_end_matches('/').split_once("://") {
            Some(("file", path)) if path.starts_with('/') => Ok(Self::Directory(path)),
            Some(("s3", path)) if path.split('/').all(is_name) => {
                let (bucket, prefix) = path.split_once('/').unwrap_or((path, ""));
                Ok(Self::S3 { bucket, prefix })
            }
            Some(("s3", _)) => {
                Err(invalid("s3://BUCKET/PREFIX with only letters, digits, '.', '-', '_' and '='"))
            }
            _ => Err(invalid(
                "s3://BUCKET/PREFIX or file:///ABSOLUTE/PATH; the address of an S3 server belongs in archive.endpoint",
            )),
        }
    }
}

/// Whether `text` needs no escaping in a URL or a header.
pub(crate) fn is_name(text: &str) -> bool {
    !matches!(text, "" | "." | "..") && text.chars().all(|c| c.is_ascii_alphanumeric() || ".-_=".contains(c))
}
