//! The types of Kafka's configs, and the validation of their values.

/// The valid values of a config.
#[derive(Clone, Copy)]
pub(crate) enum Rule {
    Boolean,
    OneOf(&'static [&'static str]),
    /// An inclusive range.
    Int(i32, i32),
    /// At least this value.
    Long(i64),
    GzipLevel,
    Ratio,
    ListOf(&'static [&'static str]),
    /// `*`, or a list of `partition:broker`.
    Replicas,
    /// A version of Kafka, such as `2.8-IV1`.
    Version,
}

/// The `config_type` field of DescribeConfigs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Type {
    Boolean = 1,
    String = 2,
    Int = 3,
    Long = 5,
    Double = 6,
    List = 7,
}

impl Rule {
    pub fn value_type(self) -> Type {
        match self {
            Self::Boolean => Type::Boolean,
            Self::OneOf(_) | Self::Version => Type::String,
            Self::Int(..) | Self::GzipLevel => Type::Int,
            Self::Long(_) => Type::Long,
            Self::Ratio => Type::Double,
            Self::ListOf(_) | Self::Replicas => Type::List,
        }
    }

    /// Returns the canonical form of a valid value.
    pub fn parse(self, text: &str) -> Option<String> {
        let text = text.trim();
        let integer = |min: i64, max: i64| {
            text.parse::<i64>()
                .ok()
                .filter(|number| (min..=max).contains(number))
                .map(|number| number.to_string())
        };
        let list = || items(text).collect::<Vec<_>>().join(",");
        match self {
            Self::Boolean => text.to_ascii_lowercase().parse::<bool>().ok().map(|value| value.to_string()),
            Self::OneOf(choices) => choices.contains(&text).then(|| text.to_owned()),
            Self::Int(min, max) => integer(min.into(), max.into()),
            Self::Long(min) => integer(min, i64::MAX),
            Self::GzipLevel => integer(1, 9).or_else(|| integer(-1, -1)),
            Self::Ratio => text
                .parse::<f64>()
                .ok()
                .filter(|ratio| (0.0..=1.0).contains(ratio))
                .map(|ratio| format!("{ratio:?}")),
            Self::ListOf(choices) => items(text).all(|item| choices.contains(&item)).then(|| {
                let mut seen = std::collections::HashSet::new();
                items(text).filter(|item| seen.insert(*item)).collect::<Vec<_>>().join(",")
            }),
            Self::Replicas => (text == "*" || items(text).all(is_replica)).then(list),
            Self::Version => {
                let is_version = (3..=16).contains(&text.len())
                    && text.starts_with(|letter: char| letter.is_ascii_digit())
                    && text.chars().all(|letter| "0123456789.-IV".contains(letter));
                is_version.then(|| text.to_owned())
            }
        }
    }

    /// Describes the valid values.
    pub fn expected(self) -> String {
        match self {
            Self::Boolean => "true or false".to_owned(),
            Self::OneOf(choices) => format!("one of {}", choices.join(", ")),
            Self::Int(min, max) => format!("an integer from {min} to {max}"),
            Self::Long(i64::MIN) => "a 64-bit integer".to_owned(),
            Self::Long(min) => format!("a 64-bit integer of at least {min}"),
            Self::GzipLevel => "an integer from 1 to 9, or -1".to_owned(),
            Self::Ratio => "a number from 0 to 1".to_owned(),
            Self::ListOf(choices) => format!("a list of {}", choices.join(", ")),
            Self::Replicas => "* or a list of PARTITION:BROKER".to_owned(),
            Self::Version => "a version such as 2.8 or 3.0-IV1".to_owned(),
        }
    }
}

/// The items of a comma-separated list.
pub(super) fn items(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|item| !item.is_empty())
}

fn is_replica(item: &str) -> bool {
    let is_number = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    item.split_once(':').is_some_and(|(partition, broker)| is_number(partition) && is_number(broker))
}
