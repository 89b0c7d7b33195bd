//! The cluster's health, from a node that can judge it.

use super::{Admin, Health, cluster};
use crate::call::{Repeat, anywhere, at};
use crate::connection::Lane;
use crate::error::Result;
use crate::traces::TracedChannel;
use flotilla_proto::v1;
use futures::stream::{FuturesUnordered, StreamExt};
use std::time::Duration;

/// The wait for a better response than an isolated node's. A node waits up to 3 s for its peers.
const OTHERS_TIMEOUT: Duration = Duration::from_secs(4);

impl Health {
    /// Whether the responding node reaches no majority, and therefore cannot judge the cluster.
    pub fn is_isolated(&self) -> bool {
        self.checks.iter().any(|check| check.name == "isolation")
    }
}

impl Admin {
    /// Returns the cluster's health. The result is that of an [isolated](Health::is_isolated) node only if no other kind
    /// of node responds.
    pub async fn health(&self) -> Result<Health> {
        let call = |channel: TracedChannel| async move {
            cluster(channel).get_health(v1::GetHealthRequest {}).await
        };
        let first = Health::from_wire(anywhere(&self.client, Repeat::Freely, call).await?);
        if !first.is_isolated() {
            return Ok(first);
        }
        let (endpoints, timeout) =
            (self.client.metadata.endpoints(), self.client.options.call_timeout.min(OTHERS_TIMEOUT));
        let mut responses = FuturesUnordered::new();
        for endpoint in &endpoints {
            responses.push(at(&self.client, endpoint, Lane::Control, timeout, None, call));
        }
        while let Some(response) = responses.next().await {
            if let Some(health) = response.ok().map(Health::from_wire).filter(|health| !health.is_isolated())
            {
                return Ok(health);
            }
        }
        Ok(first)
    }
}
