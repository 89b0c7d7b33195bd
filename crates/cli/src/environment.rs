//! Settings that come from `FLOTILLA_…` variables. One that is set but empty counts as not set: that is how CI systems
//! leave variables that have no value. Blanks around a value are none of it: a file from Windows leaves its `\r` there.

use crate::exit::Failed;
use std::collections::BTreeMap;
use std::fmt;

/// Every environment variable that the command documents, with its description in `flotilla --help`.
pub(crate) const VARIABLES: &[(&str, &str)] = &[
    ("FLOTILLA_ENDPOINTS", "Default for --endpoints"),
    ("FLOTILLA_FORWARD", "Default for --forward: true or false"),
    ("FLOTILLA_PROFILE", "Profile to use instead of the current profile"),
    ("FLOTILLA_TOKEN", "Bearer token (the token itself, not a file name)"),
    ("FLOTILLA_CAFILE", "Default for --cafile"),
    ("FLOTILLA_CERT", "Default for --cert"),
    ("FLOTILLA_CERT_KEY", "Default for --cert-key"),
    ("FLOTILLA_ALLOW_PLAINTEXT", "Default for --allow-plaintext: true or false"),
    ("FLOTILLA_OTLP", "Default for --otlp"),
    ("FLOTILLA_TRACE_RATIO", "Default for --trace-ratio"),
    ("FLOTILLA_JAEGER", "Default for the --jaeger option of `flotilla trace`"),
    ("OTEL_*", "Standard OpenTelemetry settings, such as TLS and headers"),
    ("XDG_CONFIG_HOME", "Profiles are stored in flotilla/config.toml under it (default: ~/.config)"),
    ("NO_COLOR", "Disables colored output"),
];

/// The variables of this run.
#[derive(Clone, Default)]
pub struct Environment(BTreeMap<String, String>);

/// Their names: one of the values may be a token.
impl fmt::Debug for Environment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

impl Environment {
    /// What this process was started with.
    pub fn of_process() -> Self {
        let text = |text: std::ffi::OsString| text.to_string_lossy().into_owned();
        std::env::vars_os().map(|(name, value)| (text(name), text(value))).collect()
    }

    /// A variable's value, if it has one.
    pub fn get(&self, name: &str) -> Option<&str> {
        assert!(VARIABLES.iter().any(|(known, _)| *known == name), "{name} must be listed in VARIABLES");
        self.0.get(name).map(String::as_str)
    }

    /// The standard OpenTelemetry variables.
    pub(crate) fn otel(&self) -> impl Iterator<Item = (String, String)> {
        self.0.clone().into_iter().filter(|(name, _)| name.starts_with("OTEL_"))
    }

    /// A variable's value, read as what it stands for.
    pub fn parse<T>(
        &self,
        name: &str,
        parse: impl Fn(&str) -> Result<T, String>,
    ) -> Result<Option<T>, Failed> {
        let read = |value| parse(value).map_err(|why| Failed::Usage(format!("{name}: {why}")));
        self.get(name).map(read).transpose()
    }
}

impl FromIterator<(String, String)> for Environment {
    fn from_iter<I: IntoIterator<Item = (String, String)>>(variables: I) -> Self {
        let trimmed = |(name, value): (String, String)| (name, value.trim().to_owned());
        let ours = |(name, value): &(String, String)| {
            (name.starts_with("FLOTILLA_") || name.starts_with("OTEL_")) && !value.is_empty()
        };
        Self(variables.into_iter().map(trimmed).filter(ours).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blanks_are_no_part_of_a_value() {
        let variables = [("FLOTILLA_CAFILE", "my ca.crt\r"), ("FLOTILLA_CERT", " \r")];
        let variables =
            Environment::from_iter(variables.map(|(name, value)| (name.to_owned(), value.to_owned())));
        assert_eq!(variables.get("FLOTILLA_CAFILE"), Some("my ca.crt"));
        assert_eq!(variables.get("FLOTILLA_CERT"), None);
    }

    #[test]
    fn values_are_not_in_debug_output() {
        let token = ("FLOTILLA_TOKEN".to_owned(), "secret".to_owned());
        assert_eq!(format!("{:?}", Environment::from_iter([token])), r#"{"FLOTILLA_TOKEN"}"#);
    }
}
