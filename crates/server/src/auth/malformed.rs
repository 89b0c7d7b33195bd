//! Explains why a bearer token is not in an accepted format, without repeating any of it.

use flotilla_types::TokenId;
use flotilla_types::token::JWT_START;

/// `flotilla_` and [`JWT_START`] in base64, as `kubectl get secret` prints them.
const ENCODED_STARTS: [&str; 2] = ["ZmxvdGlsbGFf", "ZXlK"];

/// Whether `text` consists of three parts in base64url.
pub(super) fn is_jwt(text: &str) -> bool {
    text.split('.').count() == 3
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte))
}

/// Describes `text`, which is neither a token of the cluster nor a JWT for a configured provider.
pub(super) fn defect(text: &str) -> &'static str {
    if is_jwt(text) {
        "is a JWT, but auth.openid is not configured on this node"
    } else if text.starts_with("flotilla_") {
        "is truncated or altered, expected flotilla_, 16 hex digits, _ and 64 hex digits, all in lowercase"
    } else if text.starts_with(JWT_START) && text.split('.').count() == 5 {
        "is an encrypted JWT, expected a signed one; request a token for this cluster's audience"
    } else if text.starts_with(JWT_START) {
        "is a truncated or altered JWT, expected three parts in unpadded base64url, separated by dots"
    } else if TokenId::parse(text).is_some() {
        "is only a token id, expected the complete token that was printed when it was created"
    } else if ENCODED_STARTS.iter().any(|start| text.starts_with(start)) {
        "is base64-encoded; decode it first"
    } else if text.starts_with(['/', '.', '~', '$']) {
        "is a path or a variable name, expected its content"
    } else if text.contains("flotilla_") || text.contains(JWT_START) {
        "has extra text at its start"
    } else {
        "has an unknown format, expected flotilla_ID_SECRET or a JWT; opaque OAuth tokens are not supported"
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use flotilla_types::Token;

    #[test]
    fn each_defect_is_named() {
        let token = Token::random();
        for (text, expected) in [
            ("eyJh.e30.c2ln", "auth.openid is not configured"),
            (&token.reveal()[..80], "is truncated or altered"),
            ("eyJh..aXY.Ym9keQ.dGFn", "encrypted JWT"),
            ("eyJh.e30", "altered JWT"),
            ("eyJh.e30.c2ln%", "altered JWT"),
            (&token.id().to_string(), "only a token id"),
            (&crate::testing::base64(token.reveal()), "base64-encoded"),
            (&crate::testing::base64("eyJh.e30.c2ln"), "base64-encoded"),
            ("./billing.token", "is a path"),
            ("$TOKEN", "variable name"),
            ("Bearer eyJh.e30.c2ln", "extra text"),
            (&format!("FLOTILLA_TOKEN={}", token.reveal()), "extra text"),
            ("ya29.opaque", "unknown format"),
        ] {
            assert!(defect(text).contains(expected), "{text}: {}", defect(text));
        }
    }
}
