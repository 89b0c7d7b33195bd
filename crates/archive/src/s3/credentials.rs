//! Reads the credentials. Without any, `object_store` would query the metadata service, so that is an error.

use crate::settings::{Credentials, InvalidSetting, Settings};
use async_trait::async_trait;
use flotilla_types::file::FileKind;
use object_store::CredentialProvider;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey, AwsCredential};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The variables with which EKS and ECS provide a role.
const ROLE_VARIABLES: [&str; 6] = [
    "AWS_WEB_IDENTITY_TOKEN_FILE",
    "AWS_ROLE_ARN",
    "AWS_ROLE_SESSION_NAME",
    "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI",
    "AWS_CONTAINER_CREDENTIALS_FULL_URI",
    "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
];

pub(super) fn apply(
    mut builder: AmazonS3Builder,
    settings: &Settings,
    variable: impl Fn(&str) -> Option<String>,
) -> Result<AmazonS3Builder, InvalidSetting> {
    let path = &settings.credentials_file;
    let invalid = |why: String| InvalidSetting::new("credentials_file", why);
    match (settings.credentials, path.as_os_str().is_empty()) {
        (Credentials::File, true) => Err(invalid(
            "an s3:// URL needs credentials; set this file, or set archive.credentials to \"environment\" or \"instance\""
                .to_owned(),
        )),
        (Credentials::File, false) => {
            let current = Mutex::new((Arc::new(read(path).map_err(invalid)?), false));
            Ok(builder.with_credentials(Arc::new(Reloading { path: path.clone(), current })))
        }
        (_, false) => Err(invalid("it is used only with archive.credentials = \"file\"; remove one of them".to_owned())),
        (Credentials::Environment, true) => {
            let credential = credential(|name| variable(&name.to_uppercase()))
                .map_err(|why| InvalidSetting::new("credentials", format!("the environment {why}")))?;
            Ok(builder.with_credentials(Arc::new(object_store::StaticCredentialProvider::new(credential))))
        }
        (Credentials::Instance, true) => {
            for name in ROLE_VARIABLES {
                if let (Ok(key), Some(value)) = (name.to_lowercase().parse::<AmazonS3ConfigKey>(), variable(name)) {
                    builder = builder.with_config(key, value);
                }
            }
            Ok(builder)
        }
    }
}

/// Reads the file before each request, and keeps the last valid credentials while it is unusable.
#[derive(Debug)]
struct Reloading {
    path: PathBuf,
    /// Also whether the last read failed.
    current: Mutex<(Arc<AwsCredential>, bool)>,
}

#[async_trait]
impl CredentialProvider for Reloading {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<AwsCredential>> {
        let result = read(&self.path);
        let mut current = self.current.lock();
        match result {
            Ok(credential) => *current = (Arc::new(credential), false),
            Err(why) if !current.1 => {
                tracing::warn!(
                    why,
                    "cannot reload archive.credentials_file; keeping the current credentials"
                );
                current.1 = true;
            }
            Err(_) => {}
        }
        Ok(Arc::clone(&current.0))
    }
}

/// Reads AWS's shared credentials file, or `NAME=VALUE` lines. Of several profiles, it uses `default`.
fn read(path: &Path) -> Result<AwsCredential, String> {
    let text = FileKind::TOKEN.read_text(path).map_err(|why| format!("{}: {why}", path.display()))?;
    let has_several = text.lines().filter(|line| line.trim().starts_with('[')).count() > 1;
    let (mut values, mut is_selected) = (BTreeMap::new(), true);
    for line in text.lines().map(str::trim) {
        if line.starts_with('[') {
            is_selected = !has_several || line == "[default]";
        } else if is_selected && let Some((name, value)) = line.trim_start_matches("export ").split_once('=')
        {
            values.insert(name.trim().to_lowercase(), value.trim().trim_matches(['"', '\'']).to_owned());
        }
    }
    let profile = if has_several { ", profile [default]," } else { "" };
    credential(|name| values.get(name).cloned()).map_err(|why| format!("{}{profile} {why}", path.display()))
}

/// `lookup` takes a name in lowercase. An error never quotes a value.
fn credential(lookup: impl Fn(&str) -> Option<String>) -> Result<AwsCredential, String> {
    let optional = |name: &str| match lookup(name).map(|value| value.trim().to_owned()) {
        Some(value) if !value.bytes().all(|byte| byte.is_ascii_graphic()) => {
            Err(format!("has a space or a non-ASCII character in {}", name.to_uppercase()))
        }
        value => Ok(value.filter(|value| !value.is_empty())),
    };
    let required = |name: &str| -> Result<String, String> {
        optional(name)?.ok_or_else(|| format!("does not set {}", name.to_uppercase()))
    };
    Ok(AwsCredential {
        key_id: required("aws_access_key_id")?,
        secret_key: required("aws_secret_access_key")?,
        token: optional("aws_session_token")?,
    })
}
