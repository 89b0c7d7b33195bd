//! Passes the token in the headers of a request to [`crate::auth`]. Cookies are ignored.

use super::error::{Code, Error};
use crate::auth::{Authenticator, Bearer, Caller, Credentials};
use crate::listener::Client;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use flotilla_broker::Denied;
use flotilla_types::error::Describe;
use http::{HeaderMap, HeaderValue, header};

/// Where a protocol has its token.
#[derive(Clone, Copy)]
pub(super) enum Scheme {
    /// The `Authorization` header.
    Standard,
    /// The session token of an AWS SDK. Its signature is ignored, because the node stores no secret to verify it with.
    Aws,
}

pub(super) async fn authenticate(
    authenticator: &Authenticator,
    (headers, scheme): (&HeaderMap, Scheme),
    client: &Client,
    call: &str,
) -> Result<Caller, Error> {
    let tokens: Vec<_> = match scheme {
        Scheme::Standard => headers.get_all(header::AUTHORIZATION).iter().map(token).collect(),
        Scheme::Aws => {
            let values =
                headers.get_all("x-amz-security-token").into_iter().filter(|value| !value.is_empty());
            values.map(|value| Some(value.to_str().ok()?.trim().to_owned())).collect()
        }
    };
    let bearer = match tokens.as_slice() {
        [] => Bearer::Absent,
        [Some(token)] => Bearer::Token(token),
        _ => Bearer::Malformed,
    };
    authenticator.admit(Credentials { bearer, client }, call).await.map_err(|denied| refusal(denied, scheme))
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

fn refusal(denied: Denied, scheme: Scheme) -> Error {
    let expected = match scheme {
        Scheme::Standard => {
            "expected one Authorization header with a token, as a Bearer token or as the Basic password"
        }
        Scheme::Aws => "expected a Flotilla token as the session token; set AWS_SESSION_TOKEN",
    };
    match denied {
        Denied::NoToken | Denied::Malformed => Error::new(Code::Unauthenticated, expected),
        denied => denied.describe().into(),
    }
}
