//! ApiVersions: reports the table of APIs.

use super::{APIS, Api};
use crate::call::{Call, Handler, Reply};
use crate::errors::{Code, Error};
use crate::guard::Kind::Text;
use crate::guard::{Field, field};
use kafka_protocol::messages::api_versions_response::ApiVersion;
use kafka_protocol::messages::{ApiKey, ApiVersionsRequest, ApiVersionsResponse};

pub(super) const LAYOUT: &[Field] =
    &[field("client_software_name", Text).since(3), field("client_software_version", Text).since(3)];

/// A request in an unknown version. The response has version 0, so that the client can choose another (KIP-511).
pub(crate) struct UnsupportedApiVersions(pub i16);

impl Handler for ApiVersionsRequest {
    async fn handle(self, call: Call<'_>) -> Reply {
        let response = supported(&call).with_throttle_time_ms(call.throttle_ms());
        call.respond(&response)
    }
}

impl Handler for UnsupportedApiVersions {
    async fn handle(self, mut call: Call<'_>) -> Reply {
        let message = format!("version {} of ApiVersions is not supported", self.0);
        let code = call.report(Error::new(Code::UnsupportedVersion, message));
        let response = supported(&call).with_error_code(code);
        call.respond(&response)
    }
}

fn supported(call: &Call<'_>) -> ApiVersionsResponse {
    let advertise = |api: &Api| {
        // Older librdkafka disables compression unless Produce is advertised from version 0 (KAFKA-18659).
        let min = if api.key == ApiKey::Produce { 0 } else { *api.versions.start() };
        ApiVersion::default()
            .with_api_key(api.key as i16)
            .with_min_version(min)
            .with_max_version(*api.versions.end())
    };
    let enabled = APIS.iter().filter(|api| call.service.broker.has_level(api.level));
    ApiVersionsResponse::default().with_api_keys(enabled.map(advertise).collect())
}
