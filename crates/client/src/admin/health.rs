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
        self.ask_past_isolated(call, Health::from_wire, Health::is_isolated).await
    }

    /// Like [`Admin::health`], without the checks of applications' groups, schedules and restored topics. Maintenance need
    /// not wait for those.
    pub async fn cluster_health(&self) -> Result<Health> {
        let call = |channel: TracedChannel| async move {
            cluster(channel).get_health(v1::GetHealthRequest {}).await
        };
        let convert = |mut wire: v1::Health| {
            wire.checks.retain(|check| !check.of_applications);
            wire.status = wire.checks.iter().map(|check| check.status).max().unwrap_or(wire.status);
            Health::from_wire(wire)
        };
        self.ask_past_isolated(call, convert, Health::is_isolated).await
    }

    /// Asks any node, and all others if its response is that of an isolated node.
    pub(super) async fn ask_past_isolated<W, T, F>(
        &self,
        call: impl Fn(TracedChannel) -> F + Copy + Send + Sync,
        convert: fn(W) -> T,
        is_isolated: fn(&T) -> bool,
    ) -> Result<T>
    where
        W: Send + 'static,
        F: Future<Output = std::result::Result<tonic::Response<W>, tonic::Status>> + Send,
    {
        let first = convert(anywhere(&self.client, Repeat::Freely, call).await?);
        if !is_isolated(&first) {
            return Ok(first);
        }
        let (endpoints, timeout) =
            (self.client.metadata.endpoints(), self.client.options.call_timeout.min(OTHERS_TIMEOUT));
        let mut responses = FuturesUnordered::new();
        for endpoint in &endpoints {
            responses.push(at(&self.client, endpoint, Lane::Control, timeout, None, call));
        }
        while let Some(response) = responses.next().await {
            if let Some(other) = response.ok().map(convert).filter(|other| !is_isolated(other)) {
                return Ok(other);
            }
        }
        Ok(first)
    }
}
