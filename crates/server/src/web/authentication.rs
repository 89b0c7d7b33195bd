//! Passes the `Authorization` header of a request to [`crate::auth`]. Cookies are ignored.

use super::error::{Code, Error};
use crate::auth::{Authenticator, Bearer, Caller, Credentials};
use crate::listener::Client;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use flotilla_broker::Denied;
use flotilla_types::error::Describe;
use http::{HeaderMap, HeaderValue, header};

pub(super) async fn authenticate(
    authenticator: &Authenticator,
    headers: &HeaderMap,
    client: &Client,
    call: &str,
) -> Result<Caller, Error> {
    let tokens: Vec<_> = headers.get_all(header::AUTHORIZATION).iter().map(token).collect();
    let bearer = match tokens.as_slice() {
        [] => Bearer::Absent,
        [Some(token)] => Bearer::Token(token),
        _ => Bearer::Malformed,
    };
    authenticator.admit(Credentials { bearer, client }, call).await.map_err(refusal)
}

/// The bearer token or the Basic password. The user name is ignored, because the token identifies the principal.
fn token(value: &HeaderValue) -> Option<String> {
    let (scheme, rest) = value.to_str().ok()?.split_once(' ')?;
    match scheme.to_ascii_lowercase().as_str() {
        "bearer" => Some(rest.trim().to_owned()),
        "basic" => {
            let pair = BASE64_STANDARD.decode(rest.trim()).ok()?;
            Some(String::from_utf8_lossy(&pair).rsplit_once(':')?.1.trim().to_owned())
        }
        _ => None,
    }
}

fn refusal(denied: Denied) -> Error {
    match denied {
        Denied::NoToken | Denied::Malformed => Error::new(
            Code::Unauthenticated,
            "expected one Authorization header with a token, as a Bearer token or as the Basic password",
        ),
        denied => denied.describe().into(),
    }
}
