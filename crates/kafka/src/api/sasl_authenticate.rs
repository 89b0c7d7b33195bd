//! SaslAuthenticate: carries one message of a SASL exchange.

use crate::authentication::Outcome;
use crate::call::{Call, Handler, Reply, Response};
use crate::connection_error::ConnectionError;
use crate::errors::{self, Scope};
use crate::guard::Kind::Blob;
use crate::guard::{Field, field};
use crate::output::Output;
use kafka_protocol::messages::{SaslAuthenticateRequest, SaslAuthenticateResponse};

pub(super) const LAYOUT: &[Field] = &[field("auth_bytes", Blob)];

/// 100 years. Clients convert the lifetime to 64-bit nanoseconds.
const LIFETIME_MAX_MS: u128 = 100 * 365 * 24 * 3_600_000;

impl Handler for SaslAuthenticateRequest {
    async fn handle(self, mut call: Call<'_>) -> Reply {
        let is_raw = call.authentication.expects_raw();
        let outcome = call.authentication.exchange(&self.auth_bytes).await;
        let mut response = SaslAuthenticateResponse::default().with_error_message(None);
        match outcome {
            Outcome::Accepted(message, lifetime) => {
                response.auth_bytes = message;
                // 0 means that the session does not expire.
                response.session_lifetime_ms =
                    lifetime.map_or(0, |left| left.as_millis().clamp(1, LIFETIME_MAX_MS) as i64);
            }
            Outcome::Challenged(message) => response.auth_bytes = message,
            // A raw exchange cannot report an error.
            Outcome::Rejected(error) if is_raw => {
                return call
                    .respond_later(std::future::ready(Response { body: Ok(None), error: Some(error) }));
            }
            Outcome::Rejected(error) => {
                response.error_message = Some(errors::message(&error.failure));
                response.error_code = call.report(error);
            }
            // Clients treat every error code as fatal here, but retry after a closed connection.
            Outcome::Unavailable(denied) => {
                call.report(Scope::Metadata.error(&denied));
                return call.respond_with(Err(ConnectionError::Unavailable(denied.to_string())));
            }
        }
        if !is_raw {
            return call.respond(&response);
        }
        let mut body = Output::default();
        body.push(response.auth_bytes);
        call.respond_with(Ok(body))
    }
}
