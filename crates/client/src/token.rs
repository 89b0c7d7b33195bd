//! The token that says who calls. It goes with every call, as `authorization: Bearer …`.

use crate::error::{Error, Result};
use flotilla_proto::forwarding;
use flotilla_types::file::FileKind;
use flotilla_types::token::{is_token_instead_of_path, parse_bearer};
use http::{HeaderValue, header};
use parking_lot::Mutex;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tonic::body::Body;
use tonic::transport::Channel;
use tower::Service;

/// How often a token's file is read: another token may replace it while a program runs.
const READ_EVERY: Duration = Duration::from_secs(10);
const MAX_BYTES: usize = FileKind::TOKEN.max_bytes;

/// A bearer token for clusters that require authentication. It never appears in logs or errors.
#[derive(Clone)]
pub enum Token {
    /// The token string.
    Text(String),
    /// A file that contains the token. It is reloaded every ten seconds.
    File(PathBuf),
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Text(_) => f.write_str("Text(..)"),
            Self::File(file) => f.debug_tuple("File").field(file).finish(),
        }
    }
}

/// The header that a client's calls have.
#[derive(Debug)]
pub(crate) struct Authorization {
    /// Where the token is, if it is in a file.
    file: Option<PathBuf>,
    header: Mutex<HeaderValue>,
}

impl Authorization {
    /// Reads the token, so that a slip is found before anything is sent.
    pub(crate) async fn open(token: Token) -> Result<Arc<Self>> {
        let (header, file) = match token {
            Token::Text(text) => {
                (bearer(&text).map_err(|why| Error::invalid(format!("token: {why}")))?, None)
            }
            Token::File(file) => (read(&file).await?, Some(file)),
        };
        Ok(Arc::new(Self { file, header: Mutex::new(header) }))
    }

    /// Reads the file again and again. One that cannot be used changes nothing.
    pub(crate) async fn keep(&self) {
        let Some(file) = &self.file else { return };
        let mut was_read = true;
        loop {
            tokio::time::sleep(READ_EVERY).await;
            match read(file).await {
                Ok(header) => {
                    *self.header.lock() = header;
                    was_read = true;
                }
                Err(error) => {
                    if std::mem::take(&mut was_read) {
                        tracing::warn!(%error, "failed to reload the token file; using the previous token");
                    }
                }
            }
        }
    }
}

async fn read(file: &Path) -> Result<HeaderValue> {
    let refused = |why: String| Error::invalid(format!("token file {}: {why}", file.display()));
    let bytes = flotilla_tls::reload_file(FileKind::TOKEN, file).await.map_err(|error| {
        if is_token_instead_of_path(file) {
            return Error::invalid("expected the path of a token file, but got a token");
        }
        refused(error.to_string())
    })?;
    flotilla_types::text::decode(&bytes).and_then(|text| bearer(&text)).map_err(refused)
}

/// The header's value. An error shows nothing of the text, which may be a secret with a slip.
fn bearer(token: &str) -> Result<HeaderValue, String> {
    let token = parse_bearer(token, &['"', '\''])?;
    if token.len() > MAX_BYTES {
        return Err("exceeds the limit of 1MiB, expected a single token".to_owned());
    }
    let mut header = HeaderValue::from_str(&format!("Bearer {token}")).map_err(|error| error.to_string())?;
    // So it is not in debug output either, nor in the tables with which HTTP/2 compresses headers.
    header.set_sensitive(true);
    Ok(header)
}

/// A connection that says with each call who makes it, if the client has a token.
#[derive(Clone, Debug)]
pub(crate) struct AuthorizedChannel {
    channel: Channel,
    authorization: Option<Arc<Authorization>>,
    /// The cluster id that each call carries.
    cluster: Option<HeaderValue>,
    /// Whether each call asks the node to forward it.
    forwarding: bool,
}

impl AuthorizedChannel {
    pub(crate) fn new(channel: Channel, authorization: Option<Arc<Authorization>>, forwarding: bool) -> Self {
        Self { channel, authorization, cluster: None, forwarding }
    }

    pub(crate) fn for_cluster(self, id: HeaderValue) -> Self {
        Self { cluster: Some(id), ..self }
    }
}

impl Service<http::Request<Body>> for AuthorizedChannel {
    type Response = <Channel as Service<http::Request<Body>>>::Response;
    type Error = <Channel as Service<http::Request<Body>>>::Error;
    type Future = <Channel as Service<http::Request<Body>>>::Future;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.channel.poll_ready(context)
    }

    fn call(&mut self, mut request: http::Request<Body>) -> Self::Future {
        if let Some(authorization) = &self.authorization {
            request.headers_mut().insert(header::AUTHORIZATION, authorization.header.lock().clone());
        }
        if let Some(id) = &self.cluster {
            request.headers_mut().insert(flotilla_proto::cluster_id::HEADER, id.clone());
        }
        if self.forwarding {
            request.headers_mut().insert(forwarding::HEADER, HeaderValue::from_static(forwarding::ENABLED));
        }
        self.channel.call(request)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_token_that_is_replaced_in_its_file_is_sent_from_then_on() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let replace = |token: &str| std::fs::write(file.path(), token).unwrap();
        replace("header.claims.first");
        let authorization = Authorization::open(Token::File(file.path().to_owned())).await.unwrap();
        replace("header.claims.second\n");
        assert!(tokio::time::timeout(READ_EVERY * 2, authorization.keep()).await.is_err());
        assert_eq!(authorization.header.lock().as_bytes(), b"Bearer header.claims.second");
    }

    #[tokio::test]
    async fn the_defect_of_a_token_file_is_named() {
        let file = tempfile::NamedTempFile::new().unwrap();
        for (content, expected) in [
            ("\n", "is empty"),
            (r#"{"access_token":"a.b.c"}"#, "contains JSON"),
            ("-----BEGIN CERTIFICATE-----\n", "PEM certificate"),
            ("Authorization: Bearer a.b.c", "prefix Bearer"),
            ("a.b\r\n.c", "several lines"),
            ("'a.b.c'", "contains quotes"),
            (&"a".repeat(MAX_BYTES + 1), "limit of 1MiB"),
        ] {
            std::fs::write(file.path(), content).unwrap();
            let error = read(file.path()).await.unwrap_err();
            assert!(error.message().contains(expected), "{error}");
        }
    }

    #[tokio::test]
    async fn a_token_is_never_shown() {
        let token = Token::Text(" flotilla_secret\r\n".to_owned());
        assert!(!format!("{token:?}").contains("secret"));
        let authorization = Authorization::open(token).await.unwrap();
        assert_eq!(authorization.header.lock().as_bytes(), b"Bearer flotilla_secret");
        assert!(!format!("{authorization:?}").contains("secret"));
        for slip in ["", " \n", "two secrets", "one\nsecret", "sécret", "\"secret\""] {
            let refused = Authorization::open(Token::Text(slip.to_owned())).await.unwrap_err();
            assert!(
                refused.message().contains("expected a single line") && !refused.message().contains("cret")
            );
        }
        let refused = Authorization::open(Token::File("/no/such.token".into())).await.unwrap_err();
        assert!(refused.message().starts_with("token file /no/such.token: No such file"), "{refused}");
        for token in [flotilla_types::Token::random().reveal(), "eyJhbGciOiJFUzI1NiJ9.e30.c2VjcmV0"] {
            let refused = Authorization::open(Token::File(token.into())).await.unwrap_err();
            assert!(refused.message().contains("expected the path") && !refused.message().contains(token));
        }
    }
}
