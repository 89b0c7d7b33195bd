//! Finds `[auth]` settings that are valid, but have no effect or are unlikely to match any token.

use super::openid::DISCOVERY_PATH;
use crate::config::{Auth, AuthMode, Openid};

/// The claims that commonly contain a principal.
const CLAIMS: [&str; 8] = ["sub", "email", "preferred_username", "client_id", "azp", "appid", "oid", "upn"];

/// Returns one warning per suspicious setting.
pub fn warnings(auth: &Auth) -> Vec<String> {
    let Openid { issuer, audience, principal_claim, .. } = &auth.openid;
    let mut warnings = Vec::new();
    let credentials = [
        ("auth.admin_token_file", !auth.admin_token_file.as_os_str().is_empty()),
        ("auth.openid", !issuer.is_empty()),
    ];
    for (setting, is_set) in credentials {
        if is_set && auth.mode == AuthMode::Off {
            warnings.push(format!(
                "{setting} has no effect while auth.mode is \"off\": every client has full access"
            ));
        }
    }
    let claim = principal_claim.trim().trim_start_matches(['$', '.']);
    let claim = CLAIMS.into_iter().find(|known| known.eq_ignore_ascii_case(claim)).unwrap_or(claim);
    for (setting, value, likely) in [
        ("issuer", issuer, issuer.trim().trim_end_matches(DISCOVERY_PATH)),
        ("audience", audience, audience.trim()),
        ("principal_claim", principal_claim, claim),
    ] {
        let literal = format!("auth.openid.{setting} {value:?} is matched literally");
        if value != likely {
            warnings.push(format!("{literal}; did you mean {likely:?}?"));
        } else if value.contains(['*', ',', '{']) {
            warnings.push(format!("{literal}; patterns, lists and placeholders are not supported"));
        }
    }
    warnings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_that_match_no_token_have_a_warning() {
        assert!(warnings(&Auth::default()).is_empty());
        let (on, off) = (AuthMode::Required, AuthMode::Off);
        for (mode, issuer, audience, claim, expected) in [
            (on, "https://a/", "api://b", "cognito:username", ""),
            (off, "https://a", "b", "sub", "auth.openid has no effect"),
            (on, "https://a/.well-known/openid-configuration", "b", "sub", "mean \"https://a\"?"),
            (on, "https://a/{tenantid}/v2.0", "b", "sub", "placeholders"),
            (on, "https://a", "b ", "sub", "mean \"b\"?"),
            (on, "https://a", "b,c", "sub", "lists"),
            (on, "https://a", "*", "sub", "patterns"),
            (on, "https://a", "b", "$.Email", "mean \"email\"?"),
        ] {
            let openid = Openid {
                issuer: issuer.into(),
                audience: audience.into(),
                principal_claim: claim.into(),
                ..Openid::default()
            };
            let found = warnings(&Auth { mode, openid, ..Auth::default() });
            assert_eq!(found.len(), usize::from(!expected.is_empty()), "{found:?}");
            assert!(found.concat().contains(expected), "{found:?}");
        }
    }
}
