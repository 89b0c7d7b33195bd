//! DescribeCluster: the cluster id, controller and nodes, as in a Metadata response.

use super::metadata::metadata;
use crate::admin;
use crate::call::{Call, Handler, Reply};
use crate::errors::{Code, Error};
use crate::guard::Kind::Fixed;
use crate::guard::{Field, field};
use kafka_protocol::messages::describe_cluster_response::DescribeClusterBroker;
use kafka_protocol::messages::{DescribeClusterRequest, DescribeClusterResponse, MetadataRequest};

pub(super) const LAYOUT: &[Field] =
    &[field("include_cluster_authorized_operations", Fixed(1)), field("endpoint_type", Fixed(1)).since(1)];

impl Handler for DescribeClusterRequest {
    async fn handle(self, mut call: Call<'_>) -> Reply {
        let mut response = DescribeClusterResponse::default().with_throttle_time_ms(call.throttle_ms());
        let result = describe(&mut call, &self, &mut response).await;
        (response.error_code, response.error_message) = admin::status(&mut call, result);
        call.respond(&response)
    }
}

async fn describe(
    call: &mut Call<'_>,
    request: &DescribeClusterRequest,
    response: &mut DescribeClusterResponse,
) -> Result<(), Error> {
    let endpoint = request.endpoint_type;
    if endpoint != 1 {
        let code = if endpoint == 2 { Code::MismatchedEndpointType } else { Code::UnsupportedEndpointType };
        return Err(Error::new(
            code,
            format!("endpoint type is {endpoint}, expected 1 (brokers); use bootstrap.servers"),
        ));
    }
    let request = MetadataRequest::default()
        .with_include_cluster_authorized_operations(request.include_cluster_authorized_operations);
    let found = metadata(call, &request, Some(&[]))
        .await
        .map_err(|denied| admin::cluster_error(&denied, Code::InvalidRequest))?;
    let brokers = found.brokers.into_iter().map(|node| {
        DescribeClusterBroker::default()
            .with_broker_id(node.node_id)
            .with_host(node.host)
            .with_port(node.port)
            .with_rack(node.rack)
    });
    response.brokers = brokers.collect();
    response.cluster_id = found.cluster_id.unwrap_or_default();
    response.controller_id = found.controller_id;
    response.cluster_authorized_operations = found.cluster_authorized_operations;
    Ok(())
}
