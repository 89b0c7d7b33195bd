//! FindCoordinator: returns the leader of the shard that coordinates a group or a transactional id.

use crate::call::{Call, Handler, Reply};
use crate::errors::{self, Code, Error, Scope};
use crate::guard::Kind::{Array, Fixed, Text};
use crate::guard::{Field, field};
use crate::ids::{self, Endpoint};
use flotilla_broker::CoordinatorKey;
use kafka_protocol::messages::find_coordinator_response::Coordinator;
use kafka_protocol::messages::{BrokerId, FindCoordinatorRequest, FindCoordinatorResponse};
use kafka_protocol::protocol::StrBytes;

pub(super) const LAYOUT: &[Field] = &[
    field("key", Text).until(3),
    field("key_type", Fixed(1)).since(1),
    field("coordinator_keys", Array(&Text)).since(4),
];

impl Handler for FindCoordinatorRequest {
    async fn handle(self, mut call: Call<'_>) -> Reply {
        let response = if call.version >= 4 {
            let coordinators =
                self.coordinator_keys.iter().map(|key| describe(&mut call, self.key_type, key));
            FindCoordinatorResponse::default().with_coordinators(coordinators.collect())
        } else {
            let coordinator = describe(&mut call, self.key_type, &self.key);
            FindCoordinatorResponse::default()
                .with_error_code(coordinator.error_code)
                .with_error_message(coordinator.error_message)
                .with_node_id(coordinator.node_id)
                .with_host(coordinator.host)
                .with_port(coordinator.port)
        };
        if call.service.broker.is_isolated() && !names_working_node(&call, &response) {
            return call.close_as_isolated();
        }
        let response = response.with_throttle_time_ms(call.throttle_ms());
        call.respond(&response)
    }
}

/// The last leader that an isolated node knows may have been replaced.
fn names_working_node(call: &Call<'_>, response: &FindCoordinatorResponse) -> bool {
    let routes = call.service.broker.routes();
    let mut working = routes.nodes.iter().filter(|(_, node)| node.online).map(|(id, _)| ids::broker_id(*id));
    working.any(|id| id == response.node_id || response.coordinators.iter().any(|found| found.node_id == id))
}

fn describe(call: &mut Call<'_>, key_type: i8, key: &StrBytes) -> Coordinator {
    let coordinator = Coordinator::default().with_key(key.clone());
    match find(call, key_type, key) {
        Ok(node) => coordinator
            .with_node_id(node.id)
            .with_host(node.host)
            .with_port(node.port)
            .with_error_message(None),
        Err(error) => coordinator
            .with_node_id(BrokerId(-1))
            .with_port(-1)
            .with_error_message(Some(errors::message(&error.failure)))
            .with_error_code(call.report(error)),
    }
}

fn find(call: &Call<'_>, key_type: i8, key: &str) -> Result<Endpoint, Error> {
    let (key, scope) = match key_type {
        0 => (CoordinatorKey::Group(key), Scope::Group),
        1 => (CoordinatorKey::Transaction(key), Scope::Transaction),
        _ => return Err(Error::new(Code::InvalidRequest, format!("key type {key_type} is not 0 or 1"))),
    };
    let found = call.service.broker.find_coordinator(&call.context, key);
    let (node, address) = found.map_err(|failure| scope.failure(failure))?;
    Endpoint::select(node, &address, call.listener).ok_or_else(|| {
        Error::new(
            Code::CoordinatorNotAvailable,
            format!("node {node} has no listener {:?}; add it to listen.kafka on every node", call.listener),
        )
    })
}
