//! The release whose rules a cluster follows where releases differ. The calls are methods of [`Admin`].

use super::{Admin, cluster};
use crate::call::{Repeat, anywhere};
use crate::error::Result;
use flotilla_proto::v1;
use std::collections::BTreeMap;

/// The release whose rules the cluster follows, and the alternatives.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Behavior {
    /// Such as `0.3`.
    pub release: String,
    /// The releases that the cluster can follow, oldest first.
    pub releases: Vec<String>,
    /// The situations in which their rules differ.
    pub differences: Vec<BehaviorDifference>,
}

/// A situation in which the rules of releases differ.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct BehaviorDifference {
    /// A stable identifier.
    pub name: String,
    /// A human-readable description of the situation.
    pub subject: String,
    /// What happens in that situation, by release.
    pub rules: BTreeMap<String, String>,
}

impl Admin {
    /// Returns the release whose rules the cluster follows. Fails with `UNSUPPORTED_VERSION` if all nodes run
    /// a version before 0.4.
    pub async fn behavior(&self) -> Result<Behavior> {
        let response = anywhere(&self.client, Repeat::Freely, |channel| async move {
            cluster(channel).get_behavior(v1::GetBehaviorRequest {}).await
        });
        Ok(Behavior::from_wire(response.await?))
    }

    /// Makes the cluster follow the rules of one of [`Behavior::releases`]. Requires feature level 17.
    pub async fn set_behavior(&self, release: &str) -> Result<Behavior> {
        let response = anywhere(&self.client, Repeat::IdempotentChange, |channel| {
            let request = v1::UpdateBehaviorRequest { release: release.to_owned() };
            async move { cluster(channel).update_behavior(request).await }
        });
        Ok(Behavior::from_wire(response.await?))
    }
}

impl Behavior {
    fn from_wire(wire: v1::Behavior) -> Self {
        let differences = wire.differences.into_iter().map(|difference| BehaviorDifference {
            name: difference.name,
            subject: difference.subject,
            rules: difference.rules.into_iter().collect(),
        });
        Self { release: wire.release, releases: wire.releases, differences: differences.collect() }
    }
}
