//! Detects principals that are unlikely to match a client, and suggests the intended one.
//!
//! The cluster has no list of certificates or OpenID users, so an unknown name alone is not suspicious.

use super::{Acl, KnownToken, subject};
use flotilla_types::Token;
use flotilla_types::shell::quote;
use flotilla_types::token::looks_like_jwt;

/// The principal of ACLs and quotas that apply to all principals.
pub const EVERYONE: &str = "*";
/// Shorter names often differ by one character on purpose.
const TYPO_LENGTH_MIN: usize = 5;

/// Principals are listed and logged, so a token must not become one.
pub fn reject_token(principal: &str) -> Result<(), String> {
    let last_word = principal.split_whitespace().next_back().unwrap_or_default();
    let remedy = if Token::parse(last_word).is_some() {
        "`flotilla token list` shows its principal"
    } else if looks_like_jwt(last_word) && last_word.contains('.') {
        "use the value of the claim that auth.openid.principal_claim names"
    } else {
        return Ok(());
    };
    Err(format!("expected a principal, but got a token; {remedy}"))
}

/// The warning for the principal of an ACL or a quota. `others` are the principals of all ACLs and quotas, and `users`
/// those that have a password.
pub fn unmatched(name: &str, tokens: &[KnownToken], users: &[&str], others: &[&str]) -> Option<String> {
    if name == EVERYONE || users.contains(&name) || tokens.iter().any(|token| token.principal == name) {
        return None;
    }
    if let Some(token) = tokens.iter().find(|token| token.token_id == name) {
        return Some(format!(
            "'{name}' is a token id, not a principal; did you mean {}?",
            quote(&token.principal)
        ));
    }
    let known =
        tokens.iter().map(|token| token.principal.as_str()).chain(users.iter().chain(others).copied());
    misspelling(name).or_else(|| similar(name, known))
}

/// The warning for the principal of a token.
pub fn without_acls(name: &str, rules: &[Acl]) -> Option<String> {
    let known = || rules.iter().map(|rule| rule.principal.as_str());
    misspelling(name).or_else(|| similar(name, known()).filter(|_| known().all(|other| other != name)))
}

/// Recognizes the notations of other tools, patterns, lists and reserved names.
pub fn misspelling(name: &str) -> Option<String> {
    let bare = name.trim().trim_matches(['"', '\'']);
    let bare = ["User:", "principal=", "principal:"]
        .iter()
        .find_map(|prefix| subject::strip_prefix(bare, prefix))
        .unwrap_or(bare)
        .trim();
    let subject = subject::normalize(bare);
    let advice = match bare.to_ascii_lowercase().as_str() {
        _ if name == EVERYONE || name == flotilla_types::principal::KAFKA_ANONYMOUS => return None,
        _ if name == "administrator" => "tokens in auth.admin_token_file bypass ACLs and quotas".to_owned(),
        "anonymous" => "auth.mode controls clients without credentials, unless their Kafka listener applies the ACLs of ANONYMOUS".to_owned(),
        "*" | ".*" | "all" | "any" | "everyone" | "everybody" | "<default>" => "did you mean '*'?".to_owned(),
        text if text.starts_with("group:") || text.starts_with("role:") => "groups and roles are not supported, so name each principal".to_owned(),
        // A wildcard certificate has a literal `*` in its common name.
        text if text.replace("cn=*.", "").contains(['*', '?', '[', '{', '^']) => "patterns are not supported, so name each principal, or use '*' for all".to_owned(),
        text => match subject {
            Some(subject) if !subject.contains("CN=") => "a subject without CN is never a principal; `flotilla cert show FILE` prints a certificate's principal".to_owned(),
            Some(subject) if subject == name => return None,
            Some(subject) => format!("did you mean {}? `flotilla cert show FILE` prints a certificate's principal", quote(&subject)),
            None if text.contains([',', ';']) => "lists are not supported, so name each principal separately".to_owned(),
            // openssl prints alternative names with their type.
            None => match ["URI:", "email:"].iter().find_map(|prefix| subject::strip_prefix(bare, prefix)).unwrap_or(bare) {
                likely if likely == name => return None,
                likely => format!("did you mean {}?", quote(likely)),
            },
        },
    };
    Some(format!("principal '{name}' is matched literally; {advice}"))
}

fn similar<'a>(name: &str, mut known: impl Iterator<Item = &'a str>) -> Option<String> {
    let likely = known.find(|other| {
        *other != name
            && (is_typo(name, other) || subject::is_related(name, other))
            && misspelling(other).is_none()
    })?;
    Some(format!("principal '{name}' is matched literally; did you mean {}?", quote(likely)))
}

/// Whether two names differ only in case, separators or one letter. Series such as `team-a` and `team-b` are not typos.
pub(super) fn is_typo(one: &str, other: &str) -> bool {
    let words = |name: &str| -> Vec<String> {
        name.split(['-', '_', '.', ' ', ',', '=', ':', '/', '@']).map(str::to_ascii_lowercase).collect()
    };
    let (one, other) = (words(one), words(other));
    if one.concat() == other.concat() {
        return true;
    }
    let mut differing = one.iter().zip(&other).filter(|(one, other)| one != other);
    let (Some((left, right)), None) = (differing.next(), differing.next()) else { return false };
    one.len() == other.len()
        && left.len().max(right.len()) >= TYPO_LENGTH_MIN
        && left.chars().chain(right.chars()).all(char::is_alphabetic)
        && strsim::osa_distance(left, right) == 1
}
