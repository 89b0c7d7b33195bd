//! ApiVersions: reports the table of APIs, and the features.

use super::{APIS, Api};
use crate::call::{Call, Handler, Reply};
use crate::errors::{Code, Error};
use crate::guard::Kind::Text;
use crate::guard::{Field, field};
use kafka_protocol::messages::api_versions_response::{ApiVersion, FinalizedFeatureKey, SupportedFeatureKey};
use kafka_protocol::messages::{ApiKey, ApiVersionsRequest, ApiVersionsResponse};

pub(super) const LAYOUT: &[Field] =
    &[field("client_software_name", Text).since(3), field("client_software_version", Text).since(3)];

/// The Kafka release whose behavior the listener follows, as the broker config `inter.broker.protocol.version`. Tools
/// enable their functions by it, or by the level of `metadata.version`.
pub(crate) const KAFKA_VERSION: &str = "4.3-IV0";
/// The name and the level of each feature. `transaction.version` is absent, so that clients do not use KIP-890.
const FEATURES: [(&str, i16); 3] = [("group.version", 1), ("metadata.version", 30), ("share.version", 1)];
const FEATURES_SINCE: i16 = 3;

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
    let mut response = ApiVersionsResponse::default().with_api_keys(APIS.iter().map(advertise).collect());
    if call.version >= FEATURES_SINCE {
        add_features(&mut response);
    }
    response
}

/// Each feature has one level, because older Java clients refuse a range that starts at 0.
fn add_features(response: &mut ApiVersionsResponse) {
    for (name, level) in FEATURES {
        let supported = SupportedFeatureKey::default().with_name(name.into());
        response.supported_features.push(supported.with_min_version(level).with_max_version(level));
        let finalized = FinalizedFeatureKey::default().with_name(name.into());
        response
            .finalized_features
            .push(finalized.with_min_version_level(level).with_max_version_level(level));
    }
    // Features are only added, so their number orders the responses of different nodes.
    response.finalized_features_epoch = response.finalized_features.len() as i64;
}
