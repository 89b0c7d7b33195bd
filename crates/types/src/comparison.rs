//! Conditions as users write them: `>1000`, `>=1`, `<5m`.

use std::fmt;

/// How a value is compared with a bound.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Comparison {
    /// `>`
    More,
    /// `>=`
    AtLeast,
    /// `<`
    Less,
    /// `<=`
    AtMost,
    /// `=`
    Equal,
}

/// Signs of two characters come first, because they begin like those of one.
const SIGNS: [(&str, Comparison); 5] = [
    (">=", Comparison::AtLeast),
    ("<=", Comparison::AtMost),
    (">", Comparison::More),
    ("<", Comparison::Less),
    ("=", Comparison::Equal),
];

impl Comparison {
    /// Splits a condition into its operator and its bound.
    pub fn split(text: &str) -> Result<(Self, &str), String> {
        let found = SIGNS.iter().find_map(|(sign, means)| Some((*means, text.strip_prefix(sign)?.trim())));
        found.ok_or_else(|| format!("{text:?} does not start with one of > >= < <= ="))
    }

    /// Whether it holds for a value.
    pub fn holds<T: PartialOrd>(self, value: &T, bound: &T) -> bool {
        match self {
            Self::More => value > bound,
            Self::AtLeast => value >= bound,
            Self::Less => value < bound,
            Self::AtMost => value <= bound,
            Self::Equal => value == bound,
        }
    }

    /// Whether it may hold for a value that can be unknown. An unknown value may exceed any bound, and never
    /// counts as less than one.
    pub fn may_hold<T: PartialOrd>(self, value: Option<&T>, bound: &T) -> bool {
        value.map_or(matches!(self, Self::More | Self::AtLeast), |value| self.holds(value, bound))
    }
}

impl fmt::Display for Comparison {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(SIGNS.iter().find(|(_, means)| means == self).map_or("", |(sign, _)| sign))
    }
}
