//! What the console requires from the server.

use crate::error::Error;
use flotilla_broker::{Context, Denied};

/// The server's side of one request. The server has already checked its `Host` header.
pub trait Transport: Send {
    /// The client's address, for logs.
    fn client(&self) -> String;

    /// Whether the connection uses TLS.
    fn is_tls(&self) -> bool;

    /// Whether the browser reports that a page of this origin made the request.
    fn is_same_origin(&self) -> bool;

    /// Identifies the user by `token`, or else by the connection, and applies the request quota.
    fn authenticate(&mut self, token: Option<&str>) -> impl Future<Output = Result<Context, Denied>> + Send;

    /// Reads the request's body.
    fn read_body(&mut self, max_bytes: usize) -> impl Future<Output = Result<Vec<u8>, Error>> + Send;

    /// Reserves memory for a large response until it is sent. Fails if other requests use all of it.
    fn reserve(&mut self, bytes: usize) -> Result<(), Error>;
}
