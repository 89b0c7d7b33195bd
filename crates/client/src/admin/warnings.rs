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
    /// Returns the warnings that a trim of `topic` would cause. An older node fails with `UNSUPPORTED_VERSION`.
    pub async fn trim_warnings(&self, topic: &str) -> Result<Vec<String>> {
        check(
            &self.client,
            v1::CheckTopicUsageRequest { topic: topic.to_owned(), trim: true, ..Default::default() },
        )
        .await
    }

    /// Returns the warnings about records with a delivery or expiry time, such as a retention that is shorter than
    /// `delay`. Producers log them too. An older node fails with `UNSUPPORTED_VERSION`.
    pub async fn record_time_warnings(&self, topic: &str, delay: Duration) -> Result<Vec<String>> {
        of_record_times(&self.client, topic, delay).await
    }

    /// Returns the nodes that serve clients without credentials.
    pub async fn anonymous_nodes(&self) -> Result<Vec<NodeId>> {
        let response = anywhere(&self.client, Repeat::Freely, |channel| async move {
            cluster(channel).get_health(v1::GetHealthRequest {}).await
        });
        let access = response.await?.checks.into_iter().find(|check| check.name == "access");
        Ok(access.as_ref().map(anonymous_nodes).unwrap_or_default())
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

/// An older node names them only in the detail.
fn anonymous_nodes(check: &v1::health::Check) -> Vec<NodeId> {
    let legacy = check
        .detail
        .split("; ")
        .find_map(|clause| clause.strip_prefix("nodes that accept anonymous clients: "));
    match legacy.filter(|_| check.nodes.is_empty()) {
        Some(list) => list.split(", ").filter_map(|id| id.parse().ok()).map(NodeId).collect(),
        None => check.nodes.iter().map(|id| NodeId(*id as u32)).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn anonymous_nodes_come_from_the_field_or_from_the_text_of_an_older_node() {
        for (nodes, detail, expected) in [
            (vec![2], "any wording", vec![2]),
            (vec![], "TLS is off; nodes that accept anonymous clients: 1, 3", vec![1, 3]),
            (vec![], "TLS is on", vec![]),
        ] {
            let check = v1::health::Check { nodes, detail: detail.to_owned(), ..Default::default() };
            assert_eq!(anonymous_nodes(&check), expected.into_iter().map(NodeId).collect::<Vec<_>>());
        }
    }
}
