//! IncrementalAlterConfigs: changes individual configs of topics, brokers and share groups.

use crate::call::{Call, Handler, Reply};
use crate::configs::{self, Alteration};
use crate::guard::Kind::{Fixed, Structs, Text};
use crate::guard::{Field, field};
use kafka_protocol::messages::incremental_alter_configs_request::AlterConfigsResource;
use kafka_protocol::messages::incremental_alter_configs_response::AlterConfigsResourceResponse;
use kafka_protocol::messages::{IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse};

pub(super) const LAYOUT: &[Field] =
    &[field("resources", Structs(RESOURCE)), field("validate_only", Fixed(1))];
const RESOURCE: &[Field] =
    &[field("resource_type", Fixed(1)), field("resource_name", Text), field("configs", Structs(CONFIG))];
const CONFIG: &[Field] = &[field("name", Text), field("config_operation", Fixed(1)), field("value", Text)];

impl Handler for IncrementalAlterConfigsRequest {
    async fn handle(self, mut call: Call<'_>) -> Reply {
        let alterations: Vec<_> =
            self.resources.iter().map(|resource| alteration(resource, self.validate_only)).collect();
        let mut response =
            IncrementalAlterConfigsResponse::default().with_throttle_time_ms(call.throttle_ms());
        for (resource, status) in configs::alter(&mut call, &alterations).await {
            let mut altered = AlterConfigsResourceResponse::default()
                .with_resource_type(resource.resource_type)
                .with_resource_name(resource.name.clone());
            (altered.error_code, altered.error_message) = status;
            response.responses.push(altered);
        }
        call.respond(&response)
    }
}

fn alteration(resource: &AlterConfigsResource, validate_only: bool) -> Alteration<'_> {
    let configs = resource
        .configs
        .iter()
        .map(|config| (config.name.as_str(), config.config_operation, config.value.as_deref()));
    Alteration {
        resource_type: resource.resource_type,
        name: &resource.resource_name,
        configs: configs.collect(),
        is_incremental: true,
        validate_only,
    }
}
