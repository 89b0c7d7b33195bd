//! The flags and the output of topic settings, generated from their table.

use clap::{Arg, ArgMatches, Args, Command, FromArgMatches};
use clap_complete::engine::{ArgValueCandidates, CompletionCandidate};
use flotilla_types::duration;
use flotilla_types::topic::{Entry, Kind, Retention, SETTINGS, Setting, TopicSettings, Value};
use serde_json::Value as Json;
use std::sync::LazyLock;

/// clap requires static names.
static FLAGS: LazyLock<Vec<String>> = LazyLock::new(|| SETTINGS.iter().map(Setting::flag).collect());

/// The settings that are specified on the command line.
#[derive(Debug)]
pub(super) struct Settings(Vec<Entry>);

impl Settings {
    pub(super) fn config(&self) -> TopicSettings {
        self.0.iter().copied().collect()
    }

    /// Returns the flags of those settings that `paths` also selects.
    pub(super) fn flags_among(&self, paths: &[String]) -> Vec<String> {
        let selected = self.0.iter().filter(|(setting, _)| paths.iter().any(|path| path == setting.path));
        selected.map(|(setting, _)| setting.flag()).collect()
    }

    /// Returns the flags of those settings that have another value in `actual`.
    pub(super) fn flags_unlike(&self, actual: &TopicSettings) -> Vec<String> {
        let (requested, actual) = (self.config().with_defaults(), actual.with_defaults());
        let differing = self.0.iter().filter(|(setting, _)| requested.get(setting) != actual.get(setting));
        differing.map(|(setting, _)| setting.flag()).collect()
    }

    /// Returns the update mask that selects these settings.
    pub(super) fn mask(&self) -> Vec<String> {
        self.0.iter().map(|(setting, _)| setting.path.to_owned()).collect()
    }
}

impl Args for Settings {
    fn augment_args(command: Command) -> Command {
        command.args(SETTINGS.iter().zip(FLAGS.iter()).map(|(setting, flag)| {
            let value_name = match setting.kind {
                Kind::Retention | Kind::Duration => "TIME",
                Kind::SizeLimit | Kind::Size => "SIZE",
                Kind::Ratio => "RATIO",
                Kind::Bool => "BOOL",
                Kind::CountLimit => "RECORDS",
                Kind::Subject => "SUBJECT",
                Kind::SchemaCheck => "CHECK",
                Kind::Cleanup => "POLICY",
                Kind::SchemaFraming => "FRAMING",
                Kind::Message | Kind::KeyHash => "NAME",
                Kind::Subjects => "SUBJECTS",
            };
            Arg::new(setting.name)
                .long(flag.as_str())
                .value_name(value_name)
                .allow_hyphen_values(!matches!(setting.kind, Kind::Subject | Kind::Subjects))
                .value_parser(move |text: &str| setting.parse(text))
                .help(format!("{} ({})", setting.help, setting.valid_values()))
        }))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for Settings {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let entries = SETTINGS
            .iter()
            .filter_map(|setting| Some((setting, *matches.get_one::<Option<Value>>(setting.name)?)));
        Ok(Self(entries.collect()))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        self.0.extend(Self::from_arg_matches(matches)?.0);
        Ok(())
    }
}

/// Returns the help text of `--unset`.
pub(super) fn unset_help() -> String {
    let names: Vec<&str> = SETTINGS.iter().map(|setting| setting.name).chain(["labels"]).collect();
    format!(
        "Reset these settings to their defaults (comma-separated): {}. labels.KEY removes one label",
        names.join(", ")
    )
}

/// Returns the shell completions of `--unset`.
pub(super) fn names() -> ArgValueCandidates {
    ArgValueCandidates::new(|| {
        SETTINGS
            .iter()
            .map(|setting| setting.name)
            .chain(["labels"])
            .map(CompletionCandidate::new)
            .collect::<Vec<_>>()
    })
}

/// Returns the value or the default of every setting.
pub(super) fn to_json(config: &TopicSettings) -> Json {
    let fields = config.with_defaults().entries().into_iter().map(|(setting, value)| {
        let json = match value {
            None => Json::Null,
            Some(Value::Retention(Retention::Unlimited)) => Json::from("unlimited"),
            Some(Value::Retention(Retention::For(time)) | Value::Duration(time)) => {
                Json::from(duration::format(time))
            }
            Some(Value::SizeLimit(limit) | Value::CountLimit(limit)) => Json::from(limit),
            Some(Value::Size(bytes)) => Json::from(bytes),
            Some(Value::Ratio(ratio)) => Json::from(ratio),
            Some(Value::Bool(flag)) => Json::from(flag),
            Some(
                name @ (Value::Subject(_)
                | Value::SchemaCheck(_)
                | Value::Cleanup(_)
                | Value::SchemaFraming(_)
                | Value::KeyHash(_)
                | Value::Message(_)
                | Value::Subjects(_)),
            ) => Json::from(name.to_string()),
        };
        (setting.name.to_owned(), json)
    });
    Json::Object(fields.collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    fn parse(flag: &str, text: &str) -> Result<TopicSettings, String> {
        let matches = Settings::augment_args(Command::new("test")).try_get_matches_from(["test", flag, text]);
        let settings = Settings::from_arg_matches(&matches.map_err(|error| error.to_string())?).unwrap();
        assert_eq!(settings.mask().len(), 1, "{flag} {text}");
        Ok(settings.config())
    }

    #[test]
    fn advice_can_be_typed_as_it_is_given() {
        let retention = |text: &str| parse("--retention", text).map(|config| config.retention);
        let bytes = |text: &str| parse("--retention-bytes", text).map(|config| config.retention_bytes);
        for none in ["unlimited", "-1", "-1s"] {
            assert_eq!(retention(none), Ok(Some(Retention::Unlimited)), "{none}");
            assert_eq!(bytes(none), Ok(None), "{none}");
        }
        assert_eq!(retention("7d"), Ok(Some(Retention::For(Duration::from_secs(7 * 86_400)))));
        assert_eq!(bytes("1GiB"), Ok(Some(1 << 30)));
        assert!(bytes("10000000TiB").unwrap_err().contains("10000000TiB is too large"));
        for slip in ["0", "500ms", "-2", "x", ""] {
            assert!(retention(slip).unwrap_err().contains("unlimited"), "{slip}");
            assert!(bytes(slip).unwrap_err().contains("unlimited"), "{slip}");
        }
    }
}
