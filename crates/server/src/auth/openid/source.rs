//! The source of a provider's public keys: a file that another program updates, or a URL.

use crate::config::Openid;
use flotilla_http_client::{ClientFiles, StatusCode, Url, WebServer};
use flotilla_types::endpoint;
use std::path::PathBuf;
use std::time::Duration;
use tokio::time::timeout;

/// How often a key file is read, and how soon a failed refresh is retried.
pub(super) const POLL_INTERVAL: Duration = Duration::from_secs(10);
/// Time limit for fetching the keys.
pub(super) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum size of the key set.
const MAX_BYTES: usize = 1 << 20;
/// How often keys are fetched from a URL while no token has an unknown key.
const FETCH_INTERVAL: Duration = Duration::from_secs(300);

/// The location of the keys.
#[derive(Debug)]
pub(super) enum Source {
    File(PathBuf),
    Address(WebServer),
}

impl Source {
    /// The error contains the invalid setting and the reason.
    pub fn new(settings: &Openid) -> Result<Self, (&'static str, String)> {
        let Openid { keys, ca, .. } = settings;
        if !is_url(keys) {
            if !ca.as_os_str().is_empty() {
                let why = "set, but auth.openid.keys is a file: a CA applies only to keys fetched from a URL";
                return Err(("auth.openid.ca", why.to_owned()));
            }
            return Ok(Self::File(keys.into()));
        }
        let refused =
            |why| ("auth.openid.keys", format!("{keys:?} {why}, expected a path or an https:// URL"));
        let url = Url::parse(keys).map_err(refused)?;
        if !url.is_tls() && !endpoint::is_loopback(url.address()) {
            return Err(refused("is insecure, because an attacker on the network could replace the keys"));
        }
        let ca = Some(ca.clone()).filter(|ca| !ca.as_os_str().is_empty());
        let server = WebServer::new(url, ClientFiles { ca, ..ClientFiles::default() });
        server.map(Self::Address).map_err(|error| ("auth.openid.ca", error.to_string()))
    }

    /// Reads a file synchronously. Returns `None` for a URL, because fetching it could delay the start.
    pub fn read_if_local(&self) -> Option<Result<Vec<u8>, String>> {
        match self {
            Self::File(path) => Some(std::fs::read(path).map_err(|error| error.to_string())),
            Self::Address(_) => None,
        }
    }

    pub async fn read(&self) -> Result<Vec<u8>, String> {
        let server = match self {
            Self::File(path) => return tokio::fs::read(path).await.map_err(|error| error.to_string()),
            Self::Address(server) => server,
        };
        match timeout(RESPONSE_TIMEOUT, server.get("", MAX_BYTES)).await {
            Ok(Ok((StatusCode::OK, body))) => Ok(body.into()),
            Ok(Ok((status, _))) => Err(format!("returned {status}, expected 200 with the keys")),
            Ok(Err(error)) => Err(error.to_string()),
            Err(_) => Err(format!("did not respond within {RESPONSE_TIMEOUT:?}")),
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

/// Whether the setting is a URL instead of a path.
fn is_url(keys: &str) -> bool {
    keys.contains("://")
}
