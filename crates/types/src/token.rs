//! Bearer tokens, which authenticate clients, and the hashes that a cluster stores of them.

use std::fmt::{self, Write as _};
use std::path::Path;

/// The beginning of every token, so that people and scanners recognise one that has leaked.
const PREFIX: &str = "flotilla_";
/// Hexadecimal digits of an id.
const ID_DIGITS: usize = 16;
/// Hexadecimal digits of a secret: 256 bits.
const SECRET_DIGITS: usize = 64;

/// A token's public part, for lists and logs: 16 hex digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize)]
#[serde(transparent)]
pub struct TokenId(pub u64);

impl TokenId {
    /// Parses the [`fmt::Display`] form; `None` for any other text.
    pub fn parse(text: &str) -> Option<Self> {
        is_hex(text, ID_DIGITS).then(|| u64::from_str_radix(text, 16).ok().map(Self)).flatten()
    }
}

impl fmt::Display for TokenId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// A complete token: `flotilla_<id>_<secret>`. Only [`Token::reveal`] exposes the secret.
#[derive(Clone)]
pub struct Token {
    id: TokenId,
    text: String,
}

impl Token {
    /// Generates a token from the system's entropy source, because [`crate::Random`] is not cryptographically
    /// secure.
    pub fn random() -> Self {
        let mut random = [0; ID_DIGITS / 2 + SECRET_DIGITS / 2];
        getrandom::fill(&mut random).expect("the system gives random bytes");
        let mut text = PREFIX.to_owned();
        for (place, byte) in random.iter().enumerate() {
            let gap = if place == ID_DIGITS / 2 { "_" } else { "" };
            let _ = write!(text, "{gap}{byte:02x}");
        }
        Self::parse(&text).expect("it has the form of a token")
    }

    /// Parses a token; `None` for any other text.
    pub fn parse(text: &str) -> Option<Self> {
        let (id, secret) = text.strip_prefix(PREFIX)?.split_once('_')?;
        let id = TokenId::parse(id)?;
        is_hex(secret, SECRET_DIGITS).then(|| Self { id, text: text.to_owned() })
    }

    /// Its public part.
    pub fn id(&self) -> TokenId {
        self.id
    }

    /// The text with the secret. Not for logs and errors.
    pub fn reveal(&self) -> &str {
        &self.text
    }
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Token").field("id", &self.id).finish_non_exhaustive()
    }
}

/// `{"` in base64, with which JWTs usually start.
pub const JWT_START: &str = "eyJ";

/// Whether `text` starts like a JWT. It may be truncated or otherwise invalid.
pub fn looks_like_jwt(text: &str) -> bool {
    text.starts_with(JWT_START)
}

/// Whether a token was specified in place of a path. Errors must not print such a path.
pub fn is_token_instead_of_path(path: &Path) -> bool {
    let is_token = |name: &str| Token::parse(name).is_some() || looks_like_jwt(name);
    [path.to_str(), path.file_name().and_then(|name| name.to_str())].into_iter().flatten().any(is_token)
}

/// Trims `text`, and checks that it is one word of visible ASCII without `forbidden` characters. An error never quotes
/// the text.
pub fn parse_bearer<'t>(text: &'t str, forbidden: &[char]) -> Result<&'t str, String> {
    let token = text.trim();
    if token.is_empty() || token.contains(forbidden) || !token.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err(format!("{}, expected a single line with only the token", defect(token)));
    }
    Ok(token)
}

/// Describes why `text` cannot be sent as a token.
fn defect(text: &str) -> &'static str {
    match text.to_ascii_lowercase().as_str() {
        "" => "is empty",
        text if text.starts_with(['{', '[']) => "contains JSON (extract its access_token or secret field)",
        text if text.starts_with("-----begin") => "contains a PEM certificate or key",
        text if text.contains("bearer ") => "contains the prefix Bearer",
        text if text.contains(['\n', '\r']) => "has several lines",
        text if text.contains(['"', '\'']) => "contains quotes",
        _ => "contains spaces or characters other than visible ASCII",
    }
}

/// One value has one form, so capital letters are refused.
fn is_hex(text: &str, digits: usize) -> bool {
    text.len() == digits && text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
}

/// The SHA-256 hash of a token. A token has 256 random bits and cannot be guessed from its hash, so a slow
/// password hash is unnecessary.
#[derive(Clone, Copy, PartialEq, Eq, Hash, serde::Serialize, serde::Deserialize)]
#[serde(transparent)]
pub struct TokenHash(pub [u8; 32]);

impl TokenHash {
    /// Compares two hashes in constant time, unlike `==`.
    pub fn matches(&self, other: &Self) -> bool {
        let difference = self.0.iter().zip(&other.0).fold(0, |all, (own, other)| all | (own ^ other));
        std::hint::black_box(difference) == 0
    }
}

impl fmt::Debug for TokenHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TokenHash(..)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_have_a_known_form_and_hide_their_secret() {
        let token = Token::random();
        let text = token.reveal().to_owned();
        assert_eq!(text.len(), PREFIX.len() + ID_DIGITS + 1 + SECRET_DIGITS);
        assert!(text.starts_with(&format!("flotilla_{}_", token.id())), "{text}");
        assert_eq!(Token::parse(&text).map(|read| read.id()), Some(token.id()));
        assert_ne!(Token::random().reveal(), text);
        let secret = text.rsplit('_').next().unwrap();
        assert!(!format!("{token:?}").contains(secret));
    }

    #[test]
    fn what_is_no_token_is_refused() {
        let text = Token::random().reveal().to_owned();
        let upper = format!("{PREFIX}{}", text[PREFIX.len()..].replace(['a', 'b', 'c', 'd', 'e', 'f'], "A"));
        for bad in ["", "flotilla_", &text[1..], &text[..text.len() - 1], &format!("{text}0"), &upper] {
            assert!(Token::parse(bad).is_none(), "{bad}");
        }
        assert_eq!(TokenId::parse("00000000000000ff"), Some(TokenId(255)));
        assert_eq!(TokenId(255).to_string(), "00000000000000ff");
        assert_eq!(TokenId::parse("+0000000000000ff"), None);
    }

    #[test]
    fn hashes_match_only_themselves() {
        let hash = TokenHash([7; 32]);
        assert!(hash.matches(&hash));
        for place in [0, 31] {
            let mut other = hash;
            other.0[place] ^= 1;
            assert!(!hash.matches(&other));
        }
    }
}
