//! The source of a provider's public keys: a file that another program updates, or a URL.

use super::remote::Remote;
use crate::auth::file;
use crate::config::Openid;
use flotilla_types::file::FileKind;
use std::path::PathBuf;
use std::time::Duration;
use tokio::time::timeout;

/// The path of the discovery document, relative to the issuer.
pub const DISCOVERY_PATH: &str = "/.well-known/openid-configuration";
/// How often a key file is read, and how soon a failed refresh is retried.
pub(super) const POLL_INTERVAL: Duration = Duration::from_secs(10);
/// Time limit for fetching the keys.
pub(super) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
/// How often keys are fetched from a URL while no token has an unknown key.
const FETCH_INTERVAL: Duration = Duration::from_secs(300);

/// The location of the keys.
#[derive(Debug)]
pub(super) enum Source {
    File(PathBuf),
    Address(Box<Remote>),
}

impl Source {
    /// The error contains the invalid setting and the reason.
    pub fn new(settings: &Openid) -> Result<Self, (&'static str, String)> {
        let Openid { keys, ca, token_file, .. } = settings;
        if keys.is_empty() || is_url(keys) {
            return Ok(Self::Address(Box::new(Remote::new(&location(settings), settings)?)));
        }
        for (setting, path) in [("auth.openid.ca", ca), ("auth.openid.token_file", token_file)] {
            if !path.as_os_str().is_empty() {
                let why = "set, but auth.openid.keys is a file: it applies only to keys fetched from a URL";
                return Err((setting, why.to_owned()));
            }
        }
        Ok(Self::File(keys.into()))
    }

    /// Reads a file synchronously. Returns `None` for a URL, because fetching it could delay the start.
    pub fn read_if_local(&self) -> Option<Result<String, String>> {
        match self {
            Self::File(path) => Some(FileKind::KEY_SET.read_text(path)),
            Self::Address(_) => None,
        }
    }

    pub async fn read(&self) -> Result<String, String> {
        match self {
            Self::File(path) => file::reload(FileKind::KEY_SET, path).await,
            Self::Address(remote) => timeout(RESPONSE_TIMEOUT, remote.fetch())
                .await
                .map_err(|_| format!("did not respond within {RESPONSE_TIMEOUT:?}"))?,
        }
    }

    /// Whether the keys are fetched from the provider.
    pub fn is_remote(&self) -> bool {
        matches!(self, Self::Address(_))
    }

    /// The interval between successful refreshes.
    pub fn refresh_interval(&self) -> Duration {
        match self {
            Self::File(_) => POLL_INTERVAL,
            Self::Address(_) => FETCH_INTERVAL,
        }
    }
}

/// The configured path or URL, or else the URL of the issuer's discovery document.
pub(super) fn location(settings: &Openid) -> String {
    match settings.keys.as_str() {
        "" => format!("{}{DISCOVERY_PATH}", settings.issuer.trim_end_matches('/')),
        keys => keys.to_owned(),
    }
}

/// Whether the setting is a URL instead of a path.
fn is_url(keys: &str) -> bool {
    keys.contains("://")
}
