//! Conditions on the command line, such as `--lag '>1000'`, and the filter expressions of list requests.

use flotilla_types::comparison::Comparison;
use flotilla_types::duration;
use std::fmt;
use std::time::Duration;

/// A condition on a number of records, such as `>1000`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CountCondition(pub Comparison, pub u64);

impl CountCondition {
    /// Parses `>N`, `>=N`, `<N`, `<=N` or `=N`.
    pub fn parse(text: &str) -> Result<Self, String> {
        let (sign, bound) = Comparison::split(text)?;
        let bound = bound.parse().map_err(|_| format!("{bound:?} is not a number of records"))?;
        Ok(Self(sign, bound))
    }
}

impl fmt::Display for CountCondition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.0, self.1)
    }
}

/// A condition on a duration, such as `>30s`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DurationCondition(pub Comparison, pub Duration);

impl DurationCondition {
    pub fn parse(text: &str) -> Result<Self, String> {
        let (sign, bound) = Comparison::split(text)?;
        Ok(Self(sign, duration::parse(bound)?))
    }

    pub(crate) fn holds(self, value: Duration) -> bool {
        self.0.holds(&value, &self.1)
    }
}

impl fmt::Display for DurationCondition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}ms", self.0, self.1.as_millis())
    }
}

/// The filter of a request that lists groups or transactions. `condition` applies to `field`.
pub(crate) fn expression(
    state: Option<&str>,
    topic: Option<&str>,
    field: &str,
    condition: Option<impl fmt::Display>,
) -> String {
    let parts = [
        state.map(|state| format!("state={}", state.to_uppercase())),
        topic.map(|topic| format!("topic={topic}")),
        condition.map(|condition| format!("{field}{condition}")),
    ];
    parts.into_iter().flatten().collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expressions_use_the_syntax_of_the_api() {
        assert_eq!(expression(None, None, "lag", None::<CountCondition>), "");
        let lag = CountCondition::parse(">1000").unwrap();
        assert_eq!(
            expression(Some("stable"), Some("orders"), "lag", Some(lag)),
            "state=STABLE topic=orders lag>1000"
        );
        let age = DurationCondition::parse(">5m").unwrap();
        assert_eq!(
            expression(Some("ongoing"), Some("orders"), "age", Some(age)),
            "state=ONGOING topic=orders age>300000ms"
        );
    }

    #[test]
    fn conditions_are_parsed_as_documented() {
        for (text, value, holds) in [
            (">1000", 1001, true),
            (">1000", 1000, false),
            (">=1000", 1000, true),
            ("<5", 4, true),
            ("<=5", 6, false),
            ("= 0", 0, true),
        ] {
            let CountCondition(sign, bound) = CountCondition::parse(text).unwrap();
            assert_eq!(sign.holds(&value, &bound), holds, "{value} {text}");
        }
        assert!(CountCondition::parse("1000").is_err() && CountCondition::parse(">x").is_err());
        let DurationCondition(sign, bound) = DurationCondition::parse(">30s").unwrap();
        assert!(
            sign.holds(&Duration::from_secs(31), &bound) && !sign.holds(&Duration::from_secs(30), &bound)
        );
        assert_eq!(CountCondition::parse(">= 7").unwrap().to_string(), ">=7");
    }
}
