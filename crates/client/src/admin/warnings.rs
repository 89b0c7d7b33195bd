//! Requests the warnings that nodes derive. The calls are methods of [`Admin`].

use super::{Admin, admin, cluster};
use crate::call::{Repeat, anywhere};
use crate::client::Inner;
use crate::error::Result;
use flotilla_proto::convert::duration_to_wire;
use flotilla_proto::v1;
use flotilla_types::NodeId;
use std::time::Duration;

impl Admin {
    /// Returns the warnings that a trim of `topic` would cause.
    pub async fn trim_warnings(&self, topic: &str) -> Result<Vec<String>> {
        check(
            &self.client,
            v1::CheckTopicUsageRequest { topic: topic.to_owned(), trim: true, ..Default::default() },
        )
        .await
    }

    /// Returns the warnings about records with a delivery or expiry time, such as a retention that is shorter than
    /// `delay`. Producers log them too.
    pub async fn record_time_warnings(&self, topic: &str, delay: Duration) -> Result<Vec<String>> {
        of_record_times(&self.client, topic, delay).await
    }

    /// Returns the nodes that serve clients without credentials.
    pub async fn anonymous_nodes(&self) -> Result<Vec<NodeId>> {
        let response = anywhere(&self.client, Repeat::Freely, |channel| async move {
            cluster(channel).get_health(v1::GetHealthRequest {}).await
        });
        let access = response.await?.checks.into_iter().find(|check| check.name == "access");
        Ok(access.iter().flat_map(|check| &check.nodes).map(|id| NodeId(*id as u32)).collect())
    }
}

pub(crate) async fn of_record_times(client: &Inner, topic: &str, delay: Duration) -> Result<Vec<String>> {
    let deliver_after = Some(duration_to_wire(delay));
    check(client, v1::CheckTopicUsageRequest { topic: topic.to_owned(), deliver_after, ..Default::default() })
        .await
}

pub(crate) fn log(warnings: &[String]) {
    for warning in warnings {
        tracing::warn!("{warning}");
    }
}

async fn check(client: &Inner, request: v1::CheckTopicUsageRequest) -> Result<Vec<String>> {
    let response = anywhere(client, Repeat::Freely, |channel| {
        let request = request.clone();
        async move { admin(channel).check_topic_usage(request).await }
    });
    Ok(response.await?.messages)
}
