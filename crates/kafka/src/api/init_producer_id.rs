//! InitProducerId: allocates the id of an idempotent producer.

use crate::call::{Call, Handler, Reply};
use crate::errors::{Code, Error, Scope};
use crate::guard::Kind::{Fixed, Text};
use crate::guard::{Field, field};
use async_trait::async_trait;
use kafka_protocol::messages::{InitProducerIdRequest, InitProducerIdResponse, ProducerId};

pub(super) const LAYOUT: &[Field] = &[
    field("transactional_id", Text),
    field("transaction_timeout_ms", Fixed(4)),
    field("producer_id", Fixed(8)).since(3),
    field("producer_epoch", Fixed(2)).since(3),
];

#[async_trait]
impl Handler for InitProducerIdRequest {
    async fn handle(self: Box<Self>, mut call: Call<'_>) -> Reply {
        let allocated = match &self.transactional_id {
            Some(id) if id.is_empty() => {
                Err(Error::new(Code::InvalidRequest, "the transactional id is empty"))
            }
            Some(_) => Err(Error::new(
                Code::UnsupportedVersion,
                "transactions require the gRPC API; unset transactional.id",
            )),
            None if (self.producer_id.0 == -1) != (self.producer_epoch == -1) => {
                Err(Error::new(Code::InvalidRequest, "the producer id and epoch must be set together"))
            }
            None => {
                let allocated = call.service.broker.init_kafka_producer(&call.context).await;
                allocated.map_err(|error| Scope::ProducerId.error(&error))
            }
        };
        let (code, id, epoch) = match allocated {
            Ok(id) => (0, id.get() as i64, 0),
            Err(error) => (call.report(error), -1, -1),
        };
        let response = InitProducerIdResponse::default()
            .with_throttle_time_ms(call.throttle_ms())
            .with_error_code(code)
            .with_producer_id(ProducerId(id))
            .with_producer_epoch(epoch);
        call.respond(&response)
    }
}
