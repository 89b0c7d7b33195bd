//! Masks the credentials in a URL before it is printed.

/// Replaces a credential.
pub const MASK: &str = "***";

/// Masks the user information and the query, even if the URL is malformed.
pub fn mask_url(value: &str) -> String {
    let (scheme, rest) = value.split_at(value.find("://").map_or(0, |start| start + "://".len()));
    let authority = rest.split(['/', '?']).next().unwrap_or_default();
    if scheme.is_empty() && !authority.contains(':') {
        return value.to_owned();
    }
    // A password may contain an unescaped `/` or `?`, but an `@` after a valid host belongs to the path.
    let is_host = !authority.contains('@')
        && authority.rsplit_once(':').is_none_or(|(_, port)| port.parse::<u16>().is_ok());
    let (user, rest) = match rest.rsplit_once('@') {
        // Either a password with a `?` or a query with an `@`.
        Some((user, _)) if !is_host && user.contains('?') => return format!("{scheme}{MASK}"),
        Some((_, rest)) if !is_host => (format!("{MASK}@"), rest),
        _ => (String::new(), rest),
    };
    match rest.split_once('?') {
        Some((path, _)) => format!("{scheme}{user}{path}?{MASK}"),
        None => format!("{scheme}{user}{rest}"),
    }
}
