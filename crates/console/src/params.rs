//! The parameters of a query or a submitted form.

use crate::error::Error;
use crate::url::Url;
use percent_encoding::percent_decode;
use std::collections::BTreeSet;
use std::fmt::Display;
use std::str::FromStr;

const PARAMS_MAX: usize = 256;

/// Decoded parameters with unique names. It has no `Debug`, because the sign-in form contains a token.
#[derive(Clone, Default)]
pub(crate) struct Params(Vec<(String, String)>);

impl Params {
    /// Adds the parameters of a query or body in the format `application/x-www-form-urlencoded`.
    pub fn decode(mut self, encoded: &[u8]) -> Result<Self, Error> {
        for pair in encoded.split(|byte| *byte == b'&').filter(|pair| !pair.is_empty()) {
            let mut parts = pair.splitn(2, |byte| *byte == b'=');
            let mut next = || decode_text(parts.next().unwrap_or_default());
            let name = next().ok_or_else(|| Error::invalid("a parameter name is not valid UTF-8"))?;
            let value =
                next().ok_or_else(|| Error::invalid(format!("parameter {name} is not valid UTF-8")))?;
            if self.0.iter().any(|(other, _)| *other == name) {
                return Err(Error::invalid(format!("parameter {name} is specified more than once")));
            }
            if self.0.len() == PARAMS_MAX {
                return Err(Error::invalid(format!("the request has more than {PARAMS_MAX} parameters")));
            }
            self.0.push((name, value));
        }
        Ok(self)
    }

    /// The value of a parameter. Browsers submit blank fields, so an empty value counts as missing.
    pub fn text(&self, name: &str) -> Option<&str> {
        self.raw(name).filter(|value| !value.is_empty())
    }

    /// The value of a parameter, even if it is empty.
    pub fn raw(&self, name: &str) -> Option<&str> {
        self.0.iter().find(|(other, _)| other == name).map(|(_, value)| value.as_str())
    }

    /// The values of all parameters.
    pub fn values(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(|(_, value)| value.as_str())
    }

    /// Sets a parameter, replacing its previous value.
    pub fn set(&mut self, name: &str, value: impl Display) {
        self.0.retain(|(other, _)| other != name);
        self.0.push((name.to_owned(), value.to_string()));
    }

    /// Parses a parameter that must be present.
    pub fn required<T: FromStr<Err: Display>>(&self, name: &str) -> Result<T, Error> {
        self.required_with(name, str::parse::<T>)
    }

    /// Like [`Params::required`], for a type without `FromStr`.
    pub fn required_with<T, E: Display>(
        &self,
        name: &str,
        parse: impl FnOnce(&str) -> Result<T, E>,
    ) -> Result<T, Error> {
        self.optional_with(name, parse)?.ok_or_else(|| Error::invalid(format!("{name} is required")))
    }

    /// Parses a parameter that may be missing.
    pub fn optional<T: FromStr<Err: Display>>(&self, name: &str) -> Result<Option<T>, Error> {
        self.optional_with(name, str::parse::<T>)
    }

    /// Like [`Params::optional`], for a type without `FromStr`.
    pub fn optional_with<T, E: Display>(
        &self,
        name: &str,
        parse: impl FnOnce(&str) -> Result<T, E>,
    ) -> Result<Option<T>, Error> {
        self.text(name).map(|text| parse(text).map_err(|error| invalid(name, text, error))).transpose()
    }

    /// Comma-separated partition numbers. Empty if the parameter is missing.
    pub fn partitions(&self, name: &str) -> Result<BTreeSet<u32>, Error> {
        let partitions = self.optional_with(name, |text| {
            let numbers: Option<BTreeSet<u32>> =
                text.split(',').map(|number| number.trim().parse().ok()).collect();
            numbers.ok_or("expected partition numbers such as 0,2")
        })?;
        Ok(partitions.unwrap_or_default())
    }

    /// Selects one of `choices` by its name. The first is the default.
    pub fn choice<T: Copy>(&self, name: &str, choices: &[(&str, T)]) -> Result<T, Error> {
        let text = self.text(name).unwrap_or(choices[0].0);
        choices.iter().find(|choice| choice.0 == text).map(|choice| choice.1).ok_or_else(|| {
            let names: Vec<&str> = choices.iter().map(|choice| choice.0).collect();
            invalid(name, text, format!("expected one of {}", names.join(", ")))
        })
    }

    /// A URL with these parameters as its query.
    pub fn to_url(&self, path: &'static str) -> Url {
        self.0.iter().fold(Url::new(path), |url, (name, value)| url.with(name, value))
    }
}

fn invalid(name: &str, text: &str, reason: impl Display) -> Error {
    Error::invalid(format!("invalid value {text:?} for {name}: {reason}"))
}

fn decode_text(encoded: &[u8]) -> Option<String> {
    let spaced: Vec<u8> = encoded.iter().map(|&byte| if byte == b'+' { b' ' } else { byte }).collect();
    String::from_utf8(percent_decode(&spaced).collect()).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(query: &str) -> Result<Params, Error> {
        Params::default().decode(query.as_bytes())
    }

    #[test]
    fn every_name_survives_a_url() {
        for name in [".", "..", "a/../b", "a b+c", "%2F", "a&b=c#d?", "注文 🚢", "\"'<>\\", "\r\n\0"] {
            let url = Url::new("/console/x").with("name", "replaced").with("name", name).to_string();
            let query = url.strip_prefix("/console/x?").unwrap();
            assert!(query.chars().all(|c| c.is_ascii_alphanumeric() || "%=.".contains(c)), "{url}");
            assert_eq!(parse(query).unwrap().text("name"), Some(name));
        }
    }

    #[test]
    fn errors_name_the_parameter() {
        let many: Vec<String> = (0..=PARAMS_MAX).map(|index| index.to_string()).collect();
        for (query, expected) in [
            ("", "n is required"),
            ("n=", "n is required"),
            ("n=a+b", "invalid value \"a b\" for n: invalid digit found in string"),
            ("n=1&n=2", "parameter n is specified more than once"),
            ("n=%ff", "parameter n is not valid UTF-8"),
            ("%ff=1", "a parameter name is not valid UTF-8"),
            ("n=1&order=left", "invalid value \"left\" for order: expected one of up, down"),
            (&many.join("&"), "the request has more than 256 parameters"),
        ] {
            let result = parse(query).and_then(|params| {
                params.required::<u8>("n")?;
                params.choice("order", &[("up", 1), ("down", 2)])
            });
            assert_eq!(result.unwrap_err().failure.message, expected);
        }
    }
}
