//! Fetches a key set from a URL, following redirects and a discovery document.

use super::sanitize::sanitize;
use crate::auth::file;
use crate::config::Openid;
use crate::config::secrets::mask_value;
use flotilla_http_client::{ClientFiles, Headers, StatusCode, Url, WebServer};
use flotilla_types::endpoint;
use flotilla_types::file::FileKind;
use flotilla_types::token::{is_token_instead_of_path, parse_bearer};
use serde_json::Value;
use std::path::{Path, PathBuf};

/// Kubernetes serves its keys only as the first type. The type of the response is not checked.
const ACCEPT: &str = "application/jwk-set+json, application/json, */*;q=0.1";
/// Maximum number of redirects and discovery documents in one fetch.
const HOPS_MAX: usize = 10;
const INSECURE: &str = "is insecure, because an attacker on the network could replace the keys";

/// The URL of a key set or of a discovery document.
#[derive(Debug)]
pub(super) struct Remote {
    url: Url,
    server: WebServer,
    trust: ClientFiles,
    token_file: Option<PathBuf>,
    issuer: String,
}

/// The result of one request.
enum Fetched {
    Keys(String),
    Next(Url),
}

impl Remote {
    /// The error contains the invalid setting and the reason.
    pub fn new(location: &str, settings: &Openid) -> Result<Self, (&'static str, String)> {
        let refused = |why| {
            let location = mask_value(location);
            let origin = if settings.keys.is_empty() { "not set, and the discovery URL " } else { "" };
            ("auth.openid.keys", format!("{origin}{location:?} {why}, expected a path or an https:// URL"))
        };
        let url = Url::parse(location).map_err(refused)?;
        if !url.is_tls() && !endpoint::is_loopback(url.address()) {
            return Err(refused(INSECURE));
        }
        let optional = |path: &Path| (!path.as_os_str().is_empty()).then(|| path.to_owned());
        let trust = ClientFiles { ca: optional(&settings.ca), ..ClientFiles::default() };
        let server = WebServer::new(url.clone(), trust.clone())
            .map_err(|error| ("auth.openid.ca", error.to_string()))?;
        let token_file = optional(&settings.token_file);
        if let Some(path) = &token_file {
            token(path, FileKind::TOKEN.read_text(path)).map_err(|why| ("auth.openid.token_file", why))?;
        }
        Ok(Self { url, server, trust, token_file, issuer: settings.issuer.clone() })
    }

    pub async fn fetch(&self) -> Result<String, String> {
        let mut bearer = None;
        if let Some(path) = &self.token_file {
            bearer = Some(
                token(path, file::reload(FileKind::TOKEN, path).await)
                    .map_err(|why| format!("auth.openid.token_file: {why}"))?,
            );
        }
        let mut url = self.url.clone();
        for _ in 0..=HOPS_MAX {
            // Another origin must neither receive the token nor select a URL that does.
            bearer = bearer.filter(|_| url.is_same_origin(&self.url));
            match self.request(&url, bearer.as_deref()).await {
                Ok(Fetched::Keys(text)) => return Ok(text),
                Ok(Fetched::Next(next)) => url = next,
                Err(why) if url == self.url => return Err(why),
                Err(why) => {
                    return Err(format!("refers to {}: {why}", sanitize(mask_value(&url.to_string()))));
                }
            }
        }
        Err(format!("redirects more than {HOPS_MAX} times"))
    }

    async fn request(&self, url: &Url, bearer: Option<&str>) -> Result<Fetched, String> {
        let server = match *url == self.url {
            true => self.server.clone(),
            false => WebServer::new(url.clone(), self.trust.clone()).map_err(|error| error.to_string())?,
        };
        let response =
            server.get_with("", Headers { accept: ACCEPT, bearer }, FileKind::KEY_SET.max_bytes).await;
        let response = response.map_err(|error| error.to_string())?;
        if let Some(location) = &response.redirect {
            return follow(url, location).map(Fetched::Next);
        }
        if response.status != StatusCode::OK {
            let remedy = match response.status.as_u16() {
                401 | 403 if bearer.is_some() => "; the token in auth.openid.token_file was not accepted",
                401 | 403 if self.token_file.is_some() => {
                    "; the token is sent only to the configured host, so set auth.openid.keys to this URL"
                }
                401 | 403 => "; if the provider requires a bearer token, set auth.openid.token_file",
                404 => "; set auth.openid.keys to the provider's jwks_uri",
                _ => "",
            };
            return Err(format!("returned {}, expected 200 with the keys{remedy}", response.status));
        }
        let text = flotilla_types::text::decode(&response.body)?;
        let document: Value = serde_json::from_str(&text).unwrap_or_default();
        let Some(jwks_uri) = document["jwks_uri"].as_str().filter(|_| document.get("keys").is_none()) else {
            return Ok(Fetched::Keys(text));
        };
        // OpenID Connect Discovery requires an exact match.
        let issuer = document["issuer"].as_str().unwrap_or_default();
        if issuer != self.issuer {
            return Err(format!(
                "is the discovery document of the issuer \"{}\", but auth.openid.issuer is {:?}; they must match exactly",
                sanitize(issuer),
                self.issuer
            ));
        }
        follow(url, jwks_uri).map(Fetched::Next)
    }
}

/// Resolves a redirect or a `jwks_uri`. Plaintext is allowed only from plaintext, and only on this host.
pub(super) fn follow(from: &Url, reference: &str) -> Result<Url, String> {
    let refused = |why| format!("refers to {}, which {why}", sanitize(mask_value(reference)));
    let url = from.join(reference).map_err(refused)?;
    let is_secure = url.is_tls() || (!from.is_tls() && endpoint::is_loopback(url.address()));
    if is_secure { Ok(url) } else { Err(refused(INSECURE)) }
}

/// Validates the content of the token file. Errors never contain a token.
fn token(path: &Path, content: Result<String, String>) -> Result<String, String> {
    if content.is_err() && is_token_instead_of_path(path) {
        return Err("contains a token, expected the path of a token file".to_owned());
    }
    content
        .and_then(|content| parse_bearer(&content, &[]).map(str::to_owned))
        .map_err(|why| format!("{}: {why}", path.display()))
}
