//! Masks credentials in printed settings. They are recognized by their form, so new settings are covered too.

use flotilla_http_client::{MASK, mask_url};
use flotilla_types::Token;
use toml::Value;

/// Each credential costs several passes over the text.
const SECRETS_MAX: usize = 100;

/// Masks the credentials of the strings in `settings` wherever `text` quotes them, verbatim or escaped.
pub(super) fn mask(mut text: String, settings: &Value) -> String {
    let mut values = strings(settings);
    values.retain(|value| mask_value(value) != *value);
    if values.len() > SECRETS_MAX {
        return format!("{MASK} (hidden, because more than {SECRETS_MAX} values look like credentials)");
    }
    // One value may be a prefix of another.
    values.sort_by_key(|value| std::cmp::Reverse(value.len()));
    for value in values {
        let masked = mask_value(value);
        text = text
            .replace(&Value::from(value).to_string(), &Value::from(masked.as_str()).to_string())
            .replace(&format!("{value:?}"), &format!("{masked:?}"))
            .replace(value, &masked);
    }
    text
}

fn strings(value: &Value) -> Vec<&str> {
    match value {
        Value::String(text) => vec![text],
        Value::Array(items) => items.iter().flat_map(strings).collect(),
        Value::Table(table) => table.values().flat_map(strings).collect(),
        _ => Vec::new(),
    }
}

/// Masks a token, a private key, or the user information and query of a URL.
pub(crate) fn mask_value(value: &str) -> String {
    // Some settings are converted to lowercase before they are printed.
    let lowercase = value.to_lowercase();
    let is_jwt = lowercase.starts_with("eyj") && value.split('.').count() == 3;
    if is_jwt
        || lowercase.contains("private key-----")
        || value.split([' ', ',', '\n']).any(|word| Token::parse(word).is_some())
    {
        return MASK.to_owned();
    }
    mask_url(value)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{Overrides, keys, load};

    const SECRETS: [(&str, &str); 8] = [
        ("http://me:hunter2@localhost:4317", "http://***@localhost:4317"),
        ("https://hunter2@localhost/keys", "https://***@localhost/keys"),
        ("http://me:a/b@\"c hunter2@localhost", "http://***@localhost"),
        ("http://me:a@localhost?user=a@b&key=hunter2", "http://***"),
        ("me:hunter2@localhost:4317", "***@localhost:4317"),
        ("https://localhost/keys?key=hunter2", "https://localhost/keys?***"),
        ("-----BEGIN PRIVATE KEY-----\nhunter2\n-----END PRIVATE KEY-----", "***"),
        ("eyJhbGc.e30.hunter2", "***"),
    ];

    #[test]
    fn only_credentials_are_masked() {
        let public =
            ["/var/lib/flotilla@1", "https://localhost/jwk/a@example.org", "[::1]:7401", "a@example.org"];
        for (value, masked) in SECRETS.into_iter().chain(public.map(|value| (value, value))) {
            assert_eq!(mask_value(value), masked);
        }
    }

    #[test]
    fn no_setting_prints_a_secret() {
        for key in keys() {
            for (secret, _) in SECRETS {
                let set = [
                    ("node_id", "1"),
                    ("cluster_id", "7f1b6c1e-5d3a-4d0e-9c55-0d8a3f9b7a11"),
                    (key.as_str(), secret),
                ];
                let set = set.map(|(key, value)| (key.to_owned(), value.to_owned())).to_vec();
                let printed = match load(None, Vec::new(), &Overrides { set, data_dir: None }) {
                    Ok(config) => format!("{:?}\n{}", config.check(), config.to_toml()),
                    Err(error) => error.to_string(),
                };
                assert!(!printed.contains("hunter2"), "{key}: {printed}");
            }
        }
    }
}
