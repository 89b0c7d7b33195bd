//! SaslHandshake: selects the mechanism of an authentication or a re-authentication.

use crate::call::{Call, Handler, Reply};
use crate::guard::Kind::Text;
use crate::guard::{Field, field};
use kafka_protocol::messages::{SaslHandshakeRequest, SaslHandshakeResponse};
use kafka_protocol::protocol::StrBytes;

pub(super) const LAYOUT: &[Field] = &[field("mechanism", Text)];

impl Handler for SaslHandshakeRequest {
    async fn handle(self, mut call: Call<'_>) -> Reply {
        let mechanisms =
            call.authentication.mechanisms().map(|mechanism| StrBytes::from_static_str(mechanism.name()));
        let mut response = SaslHandshakeResponse::default().with_mechanisms(mechanisms.collect());
        if let Err(error) = call.authentication.select(&self.mechanism, call.version == 0) {
            response.error_code = call.report(error);
        }
        call.respond(&response)
    }
}
