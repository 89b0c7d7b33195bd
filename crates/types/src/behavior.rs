//! The rules that differ between releases, where no single rule serves the programs of both.
//!
//! A cluster follows one release. The choice is cluster-wide, because a new default for new resources would also break the
//! script that creates them. Corrections of wrong results are not listed here; they apply to every cluster.

use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;

/// A release whose rules a cluster can follow.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Release {
    /// Releases up to 0.2.
    V0_2,
    /// Releases from 0.3 on.
    #[default]
    V0_3,
}

impl Release {
    /// Oldest first.
    pub const ALL: &[Self] = &[Self::V0_2, Self::V0_3];

    /// The name in the API, such as `0.2`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::V0_2 => "0.2",
            Self::V0_3 => "0.3",
        }
    }
}

impl fmt::Display for Release {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for Release {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let names = || Self::ALL.iter().map(|release| release.name()).collect::<Vec<_>>().join(" or ");
        let found = Self::ALL.iter().copied().find(|release| release.name() == text);
        found.ok_or_else(|| {
            format!("is {:?}, expected {}", text.chars().take(40).collect::<String>(), names())
        })
    }
}

/// The description of one field of [`Behavior`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Difference {
    /// The name of the field.
    pub name: &'static str,
    /// The situation in which the rules differ.
    pub subject: &'static str,
    since: Release,
    before: &'static str,
    after: &'static str,
}

impl Difference {
    /// What happens under the rules of a release.
    pub fn rule(&self, release: Release) -> &'static str {
        if release >= self.since { self.after } else { self.before }
    }
}

macro_rules! differences {
    ($($name:ident since $since:ident, $subject:literal, $before:literal, $after:literal;)+) => {
        /// The rules of a release. Each flag is set if the newer rule applies.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[non_exhaustive]
        pub struct Behavior {
            /// The release that has these rules.
            pub release: Release,
            $(#[doc = concat!($subject, ": ", $after, ".")] pub $name: bool,)+
        }

        impl Behavior {
            /// All differences between releases.
            pub const DIFFERENCES: &[Difference] = &[$(Difference {
                name: stringify!($name),
                subject: $subject,
                since: Release::$since,
                before: $before,
                after: $after,
            },)+];

            /// The rules of a release.
            pub fn of(release: Release) -> Self {
                Self { release, $($name: release >= Release::$since,)+ }
            }
        }
    };
}

differences! {
    kafka_share_defaults since V0_3, "A group that a Kafka share consumer creates",
        "stores dead letters, delays retention and has a backoff",
        "discards failed records, does not delay retention and has no backoff";
    kafka_acl_operations since V0_3, "An ACL that Kafka's tools create",
        "has the native meaning, so `ALL` on the cluster allows everything",
        "has Kafka's meaning, so `ALL` on the cluster does not cover topics";
    inherited_quota_rates since V0_3, "A rate that Kafka's tools omit from a user's quota, or delete",
        "is unlimited",
        "is inherited from the default quota";
    password_keeps_connections since V0_3, "Changing a password",
        "closes its connections",
        "keeps its connections open";
    subscribe_keepalives since V0_3, "An idle `Subscribe` stream",
        "receives nothing",
        "receives an empty response every 15 seconds";
    subscribe_redelivery since V0_3, "A record of a `Subscribe` stream that is overdue while later ones are acknowledged",
        "stays outstanding",
        "is delivered again";
    unlimited_snoozes since V0_3, "Releasing a job with a delay",
        "uses an attempt after the job's 20th release",
        "never uses an attempt";
    clamped_priorities since V0_3, "A priority above 9 or below 0",
        "counts as 4",
        "counts as 9 or 0";
    protected_dead_letters since V0_3, "A dead letter in a topic that cannot get its source's read restriction or archive exclusion",
        "has a copy of the record",
        "has only the record's position";
    pins_yield_to_failures since V0_3, "A pinned partition on a node that is down",
        "stays there",
        "moves to another node";
    follower_reads since V0_3, "A consumer that names its rack",
        "reads from the leader",
        "reads from a replica in that rack";
}

impl Default for Behavior {
    fn default() -> Self {
        Self::of(Release::default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/operating/upgrading.md");

    #[test]
    fn a_release_is_parsed_by_its_name() {
        assert!(Release::ALL.iter().all(|release| release.name().parse() == Ok(*release)));
        assert_eq!("0.3.0".parse::<Release>(), Err("is \"0.3.0\", expected 0.2 or 0.3".to_owned()));
    }

    #[test]
    fn the_manual_lists_the_differences() {
        let row = |first: &str, cell: &dyn Fn(Release) -> &'static str| {
            let cells: Vec<&str> = Release::ALL.iter().copied().map(cell).collect();
            format!("| {first} | {} |\n", cells.join(" | "))
        };
        let mut table = row("Difference", &Release::name) + &row("---", &|_| "---");
        table.extend(Behavior::DIFFERENCES.iter().map(|of| row(of.subject, &|release| of.rule(release))));
        let page = std::fs::read_to_string(PAGE).unwrap();
        let start = page.find("| Difference |").unwrap();
        let end = start + page[start..].find("\n\n").unwrap() + 1;
        if std::env::var("GOLDEN").is_ok_and(|mode| mode == "write") {
            return std::fs::write(PAGE, [&page[..start], &table, &page[end..]].concat()).unwrap();
        }
        assert_eq!(page[start..end], table, "run this test with GOLDEN=write");
    }
}
