//! A percentage, such as `5%` or `0.25%`.

use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;

/// A share from 0% to 100%, in steps of 0.01%. It converts to and from its number of steps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "u32", into = "u32")]
pub struct Share(u32);

/// A share is malformed or out of range.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected 0% to 100% with at most two decimals, such as 5%")]
pub struct InvalidShare;

const STEPS: u32 = 10_000;

impl Share {
    /// 0%.
    pub const ZERO: Self = Self(0);

    /// Converts a number from 0 to 100.
    pub fn from_percent(percent: f64) -> Result<Self, InvalidShare> {
        let steps = percent * 100.0;
        let is_valid = (0.0..=100.0).contains(&percent) && (steps - steps.round()).abs() < 1e-9;
        if is_valid { Ok(Self(steps.round() as u32)) } else { Err(InvalidShare) }
    }

    /// The share as a number from 0 to 100.
    pub fn percent(self) -> f64 {
        f64::from(self.0) / 100.0
    }

    /// Whether a uniformly distributed hash falls in the share. A larger share includes the hashes of a smaller one.
    pub fn includes(self, hash: u64) -> bool {
        hash % u64::from(STEPS) < u64::from(self.0)
    }
}

impl FromStr for Share {
    type Err = InvalidShare;

    /// The percent sign is required except for 0, because `0.5` could also mean a half.
    fn from_str(text: &str) -> Result<Self, InvalidShare> {
        let number = text.trim().strip_suffix('%').or((text == "0").then_some(text)).ok_or(InvalidShare)?;
        Self::from_percent(number.trim().parse().map_err(|_| InvalidShare)?)
    }
}

impl fmt::Display for Share {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}%", self.percent())
    }
}

impl TryFrom<u32> for Share {
    type Error = InvalidShare;

    fn try_from(steps: u32) -> Result<Self, InvalidShare> {
        if steps <= STEPS { Ok(Self(steps)) } else { Err(InvalidShare) }
    }
}

impl From<Share> for u32 {
    fn from(share: Share) -> Self {
        share.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shares_are_parsed_and_printed() {
        for share in (0..=STEPS).map(Share) {
            assert_eq!(share.to_string().parse(), Ok(share));
        }
        assert_eq!(("0".parse(), "5 %".parse()), (Ok(Share::ZERO), Ok(Share(500))));
        for text in ["", "%", "5", "0.5", "-1%", "100.01%", "0.001%", "NaN%", "inf%"] {
            assert_eq!(text.parse::<Share>(), Err(InvalidShare), "{text}");
        }
    }
}
