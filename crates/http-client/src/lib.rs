//! Asks web servers for documents: a GET over HTTP/1.1, with or without TLS.
//!
//! Requests are rare, such as for a trace from Jaeger, so there are no proxies, cookies or persistent
//! connections, and the caller decides whether to follow a redirect.

mod mask;
mod url;

pub use self::url::Url;
pub use flotilla_tls::ClientFiles;
pub use hyper::StatusCode;
pub use mask::{MASK, mask_url};

use bytes::Bytes;
use flotilla_tls::probe::describe;
use flotilla_tls::{ClientTls, Stream, Unusable};
use http_body_util::{BodyExt, Empty, LengthLimitError, Limited};
use hyper::Request;
use hyper::header::{ACCEPT, ACCEPT_ENCODING, AUTHORIZATION, CONNECTION, HOST, LOCATION, USER_AGENT};
use hyper_util::rt::TokioIo;
use std::error::Error;
use std::sync::Arc;
use tokio::net::TcpStream;

/// A server that can be asked.
#[derive(Clone, Debug)]
pub struct WebServer {
    url: Url,
    tls: Option<Arc<ClientTls>>,
}

/// The variable headers of a request. It has no `Debug`, so that a token cannot be logged by accident.
#[derive(Clone, Copy)]
pub struct Headers<'a> {
    /// The acceptable media types.
    pub accept: &'a str,
    /// The bearer token, if any.
    pub bearer: Option<&'a str>,
}

/// A complete response.
#[derive(Debug)]
pub struct Response {
    pub status: StatusCode,
    /// The target of a redirect, which may be relative: see [`Url::join`].
    pub redirect: Option<String>,
    pub body: Bytes,
}

/// Why there is no answer.
#[derive(Debug, thiserror::Error)]
pub enum NoAnswer {
    /// The server cannot be reached, or ended the connection.
    #[error("{0}")]
    Away(String),
    /// The answer is larger than what is wanted.
    #[error("the response exceeds the limit of {0} bytes")]
    TooLarge(usize),
}

impl WebServer {
    /// `files` has what is trusted where `url` begins with `https://`.
    pub fn new(url: Url, files: ClientFiles) -> Result<Self, Unusable> {
        let tls = url.is_tls().then(|| ClientTls::open(files)).transpose()?;
        Ok(Self { url, tls })
    }

    /// Asks for what the URL names with `below` after it: the answer's status and its body of at most `limit` bytes. The
    /// caller decides how long to wait.
    pub async fn get(&self, below: &str, limit: usize) -> Result<(StatusCode, Bytes), NoAnswer> {
        let response =
            self.get_with(below, Headers { accept: "application/json", bearer: None }, limit).await?;
        Ok((response.status, response.body))
    }

    /// Like [`Self::get`], with custom headers.
    pub async fn get_with(
        &self,
        below: &str,
        headers: Headers<'_>,
        limit: usize,
    ) -> Result<Response, NoAnswer> {
        let mut request = Request::get(self.url.target(below));
        if let Some(token) = headers.bearer {
            request = request.header(AUTHORIZATION, format!("Bearer {token}"));
        }
        let request = request
            .header(HOST, self.url.host())
            .header(ACCEPT, headers.accept)
            .header(ACCEPT_ENCODING, "identity")
            .header(USER_AGENT, concat!("flotilla/", env!("CARGO_PKG_VERSION")))
            .header(CONNECTION, "close")
            .body(Empty::<Bytes>::new())
            .map_err(|error| away(&error))?;
        let stream = TokioIo::new(self.connect().await?);
        let shaken = hyper::client::conn::http1::handshake(stream).await;
        let (mut sender, connection) = shaken.map_err(|error| away(&error))?;
        let asked = async move {
            let answer = sender.send_request(request).await.map_err(|error| away(&error))?;
            let status = answer.status();
            let location = answer.headers().get(LOCATION).filter(|_| status.is_redirection());
            let redirect = location.and_then(|location| location.to_str().ok()).map(str::to_owned);
            let body = Limited::new(answer.into_body(), limit).collect().await;
            let body = body.map_err(|error| match error.downcast_ref::<LengthLimitError>() {
                Some(_) => NoAnswer::TooLarge(limit),
                None => away(&*error),
            })?;
            Ok(Response { status, redirect, body: body.to_bytes() })
        };
        // The connection has to be driven for the answer to come; how it ends is told by the answer.
        let (answer, _) = futures::future::join(asked, connection).await;
        answer
    }

    async fn connect(&self) -> Result<Stream, NoAnswer> {
        let address = self.url.address();
        match &self.tls {
            Some(tls) => tls.web_connector(address).connect().await.map_err(|error| away(&error)),
            None => TcpStream::connect(address).await.map(Stream::Plain).map_err(|error| away(&error)),
        }
    }
}

fn away(error: &dyn Error) -> NoAnswer {
    NoAnswer::Away(describe(error))
}

#[cfg(test)]
mod tests;
