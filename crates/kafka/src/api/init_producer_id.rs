//! InitProducerId: allocates the id of an idempotent producer, or assigns a transactional id to the caller.

use crate::call::{Call, Handler, Reply};
use crate::errors::{Code, Error, Scope};
use crate::guard::Kind::{Fixed, Text};
use crate::guard::{Field, field};
use crate::transactions;
use flotilla_types::{ProducerEpoch, ProducerId};
use kafka_protocol::messages::{InitProducerIdRequest, InitProducerIdResponse};

pub(super) const LAYOUT: &[Field] = &[
    field("transactional_id", Text),
    field("transaction_timeout_ms", Fixed(4)),
    field("producer_id", Fixed(8)).since(3),
    field("producer_epoch", Fixed(2)).since(3),
];

impl Handler for InitProducerIdRequest {
    async fn handle(self, mut call: Call<'_>) -> Reply {
        let result = init(&call, &self).await.map_err(|error| {
            let error = error.replace(Code::InvalidProducerIdMapping, Code::ProducerFenced);
            transactions::downgrade_if(error, call.version < 4)
        });
        let (code, id, epoch) = match result {
            Ok((id, epoch)) => (0, id.get() as i64, epoch.to_kafka()),
            Err(error) => (call.report(error), -1, -1),
        };
        let response = InitProducerIdResponse::default()
            .with_throttle_time_ms(call.throttle_ms())
            .with_error_code(code)
            .with_producer_id(id.into())
            .with_producer_epoch(epoch);
        call.respond(&response)
    }
}

async fn init(
    call: &Call<'_>,
    request: &InitProducerIdRequest,
) -> Result<(ProducerId, ProducerEpoch), Error> {
    let broker = &call.service.broker;
    let claim = match (request.producer_id.0, request.producer_epoch) {
        (-1, -1) => None,
        (-1, _) | (_, -1) => {
            return Err(Error::new(Code::InvalidRequest, "the producer id and epoch must be set together"));
        }
        (id, epoch) => Some(transactions::producer(id, epoch)),
    };
    let Some(id) = &request.transactional_id else {
        let allocated = broker.init_kafka_producer(&call.context).await;
        return allocated.map(|id| (id, ProducerEpoch(0))).map_err(|error| Scope::ProducerId.error(&error));
    };
    let (id, claim) = (transactions::transactional_id(id)?, claim.transpose()?);
    let assigned =
        broker.init_kafka_transactional(&call.context, &id, request.transaction_timeout_ms, claim).await;
    // The timeout is the only argument that the broker validates.
    assigned
        .map_err(|error| Error::from(error).replace(Code::InvalidRequest, Code::InvalidTransactionTimeout))
}
