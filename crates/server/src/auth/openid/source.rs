//! Where a provider's public keys are: in a file that another program keeps up to date, or at an address.

use super::LOOK;
use crate::config::Openid;
use flotilla_types::endpoint;
use flotilla_http_client::{ClientFiles, StatusCode, Url, WebServer};
use std::path::PathBuf;
use std::time::Duration;
use tokio::time::timeout;

/// How long a provider may take to answer.
pub(super) const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
/// Most bytes of a provider's keys.
const MAX_BYTES: usize = 1 << 20;
/// How often a provider is asked, if no token has an unknown key.
const ASK_INTERVAL: Duration = Duration::from_secs(300);

/// Where the keys are.
#[derive(Debug)]
pub(super) enum Source {
    File(PathBuf),
    Address(WebServer),
}

impl Source {
    /// An error has the setting that cannot be used, and why.
    pub fn new(settings: &Openid) -> Result<Self, (&'static str, String)> {
        let Openid { keys, ca, .. } = settings;
        if !is_address(keys) {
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

    /// What a file has; nothing of an address, which may take long to answer.
    pub fn read_at_once(&self) -> Option<Result<Vec<u8>, String>> {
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
        match timeout(ANSWER_TIMEOUT, server.get("", MAX_BYTES)).await {
            Ok(Ok((StatusCode::OK, body))) => Ok(body.into()),
            Ok(Ok((status, _))) => Err(format!("returned {status}, expected 200 with the keys")),
            Ok(Err(error)) => Err(error.to_string()),
            Err(_) => Err(format!("did not respond within {ANSWER_TIMEOUT:?}")),
        }
    }

    /// Whether the provider itself says which keys there are.
    pub fn is_asked(&self) -> bool {
        matches!(self, Self::Address(_))
    }

    /// How long keys that could be used are trusted without another look.
    pub fn pause(&self) -> Duration {
        match self {
            Self::File(_) => LOOK,
            Self::Address(_) => ASK_INTERVAL,
        }
    }
}

/// Whether the setting is no path.
fn is_address(keys: &str) -> bool {
    keys.contains("://")
}
