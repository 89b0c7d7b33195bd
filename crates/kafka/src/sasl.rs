//! The messages of the SASL mechanisms PLAIN (RFC 4616) and OAUTHBEARER (RFC 7628).

use flotilla_types::scram;

/// The OAUTHBEARER response to a rejected token. The client acknowledges it before it receives the error.
pub(crate) const INVALID_TOKEN: &[u8] = br#"{"status":"invalid_token"}"#;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mechanism {
    Plain,
    OAuthBearer,
    Scram(scram::Mechanism),
}

/// A client's first message. It has no `Debug`, so that the token cannot be logged by accident.
pub(crate) struct Login<'a> {
    pub token: &'a str,
    /// The user name and the exact password of PLAIN.
    pub password: Option<(&'a str, &'a str)>,
    /// The principal that the client requests to act as.
    pub authorization_id: Option<String>,
}

impl Mechanism {
    pub const ALL: [Self; 4] = [
        Self::Plain,
        Self::OAuthBearer,
        Self::Scram(scram::Mechanism::Sha256),
        Self::Scram(scram::Mechanism::Sha512),
    ];

    pub fn name(self) -> &'static str {
        match self {
            Self::Plain => "PLAIN",
            Self::OAuthBearer => "OAUTHBEARER",
            Self::Scram(mechanism) => mechanism.name(),
        }
    }

    /// Returns `None` if the message is malformed.
    pub fn parse(self, message: &[u8]) -> Option<Login<'_>> {
        let message = std::str::from_utf8(message).ok()?;
        match self {
            Self::Plain => parse_plain(message),
            Self::OAuthBearer => parse_oauth_bearer(message),
            Self::Scram(_) => None,
        }
    }
}

/// With a token, the user name is ignored, also if the client repeats it as the authorization id.
fn parse_plain(message: &str) -> Option<Login<'_>> {
    let (id, rest) = message.split_once('\0')?;
    let (user, password) = rest.split_once('\0')?;
    let authorization_id = (!id.is_empty() && id != user).then(|| id.to_owned());
    (!password.contains('\0')).then_some(Login {
        token: password.trim(),
        password: Some((user, password)),
        authorization_id,
    })
}

/// Extensions (KIP-342) are ignored.
fn parse_oauth_bearer(message: &str) -> Option<Login<'_>> {
    let (id, pairs) = message.strip_prefix("n,")?.strip_suffix("\x01\x01")?.split_once(",\x01")?;
    let authorization_id = match id {
        "" => None,
        _ => Some(unescape(id.strip_prefix("a=")?)?),
    };
    let mut values = pairs.split('\x01').filter_map(|pair| pair.strip_prefix("auth="));
    let (scheme, token) = values.next()?.split_once(' ')?;
    let is_valid = scheme.eq_ignore_ascii_case("bearer") && values.next().is_none();
    is_valid.then_some(Login { token: token.trim(), password: None, authorization_id })
}

/// Decodes a name of RFC 5801. `None` if it is empty or has another escape.
pub(crate) fn unescape(name: &str) -> Option<String> {
    let is_valid = !name.is_empty()
        && name.split('=').skip(1).all(|rest| rest.starts_with("2C") || rest.starts_with("3D"));
    is_valid.then(|| name.replace("=2C", ",").replace("=3D", "="))
}

#[cfg(test)]
mod tests {
    use super::Mechanism::{OAuthBearer, Plain};

    #[test]
    fn only_well_formed_messages_have_a_token() {
        for (mechanism, message, expected) in [
            (Plain, "\0user\0t", Some(("t", None))),
            (Plain, "user\0user\0t\n", Some(("t", None))),
            (Plain, "other\0\0t", Some(("t", Some("other")))),
            (Plain, "user\0t", None),
            (Plain, "\0user\0t\0", None),
            (Plain, "", None),
            (OAuthBearer, "n,,\x01auth=Bearer t\x01\x01", Some(("t", None))),
            (
                OAuthBearer,
                "n,a=x=3Dy=2Cz,\x01k=v\x01auth=bearer  t\x01l=w\x01\x01",
                Some(("t", Some("x=y,z"))),
            ),
            (OAuthBearer, "n,,\x01auth=Bearer t\x01auth=Bearer u\x01\x01", None),
            (OAuthBearer, "n,,\x01auth=Basic t\x01\x01", None),
            (OAuthBearer, "n,,\x01auth=Bearer t", None),
            (OAuthBearer, "p=tls-unique,,\x01auth=Bearer t\x01\x01", None),
            (OAuthBearer, "\x01", None),
        ] {
            let login = mechanism.parse(message.as_bytes());
            let parsed = login.as_ref().map(|login| (login.token, login.authorization_id.as_deref()));
            assert_eq!(parsed, expected, "{message:?}");
        }
        assert!(Plain.parse(b"\0user\0\xff").is_none());
    }
}
