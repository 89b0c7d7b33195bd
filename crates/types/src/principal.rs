//! The identity behind a connection.

use std::fmt;
use std::sync::Arc;

/// The identity behind a connection. `server` authenticates it, and `broker` authorizes its requests.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Principal {
    /// The client did not authenticate. Without access control, every client is anonymous.
    Anonymous,
    /// A client with an administrator token from the node's configuration. It has full access.
    Administrator,
    /// The subject of a certificate or token, or [`ANONYMOUS`] for a client without credentials to which ACLs apply.
    Named(Arc<str>),
}

/// Maximum length of a principal's name, in bytes.
pub const NAME_MAX: usize = 255;

/// The name of a client without credentials. No client can authenticate with it.
pub const ANONYMOUS: &str = "anonymous";
/// The principal of the ACLs and quotas of such a client.
pub const KAFKA_ANONYMOUS: &str = "ANONYMOUS";
const ADMINISTRATOR: &str = "administrator";

/// Validates a principal's name. Spaces are allowed, because certificate subjects contain them.
pub fn check(name: &str) -> Result<(), String> {
    let is_visible = name.bytes().all(|byte| byte.is_ascii_graphic() || byte == b' ');
    if name.is_empty() || name.len() > NAME_MAX || !is_visible || name.trim() != name || name == "*" {
        let name: String = name.chars().take(80).collect();
        return Err(format!(
            "{name:?} is not a valid principal name, expected 1 to {NAME_MAX} visible ASCII characters"
        ));
    }
    // Logs show these for the other two kinds.
    if name == ANONYMOUS || name == ADMINISTRATOR {
        let owner = if name == ANONYMOUS { "clients without credentials" } else { "auth.admin_token_file" };
        return Err(format!("{name:?} is reserved for {owner}; use another name"));
    }
    Ok(())
}

/// The name by which ACLs and quotas refer to a caller.
pub fn rule_name(name: &str) -> &str {
    if name == ANONYMOUS { KAFKA_ANONYMOUS } else { name }
}

impl Principal {
    /// The principal that is displayed with this name.
    pub fn from_name(name: &str) -> Self {
        match name {
            ANONYMOUS => Self::Anonymous,
            ADMINISTRATOR => Self::Administrator,
            name => Self::Named(name.into()),
        }
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Anonymous => ANONYMOUS,
            Self::Administrator => ADMINISTRATOR,
            Self::Named(name) => name,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_visible_and_not_reserved() {
        for good in
            ["billing", "CN=Orders Service,O=Example", "spiffe://example/billing", &"x".repeat(NAME_MAX)]
        {
            assert_eq!(check(good), Ok(()), "{good}");
        }
        for bad in ["", " a", "a\n", "é", "*", "anonymous", "administrator", &"x".repeat(NAME_MAX + 1)] {
            assert!(check(bad).is_err(), "{bad:?}");
        }
    }
}
