//! EndTxn: commits or aborts a transaction, and responds when the decision is durable.

use crate::call::{Call, Handler, Reply};
use crate::errors::Error;
use crate::guard::Kind::{Fixed, Text};
use crate::guard::{Field, field};
use crate::{groups, transactions};
use kafka_protocol::messages::{EndTxnRequest, EndTxnResponse};

pub(super) const LAYOUT: &[Field] = &[
    field("transactional_id", Text),
    field("producer_id", Fixed(8)),
    field("producer_epoch", Fixed(2)),
    field("committed", Fixed(1)),
];

impl Handler for EndTxnRequest {
    async fn handle(self, mut call: Call<'_>) -> Reply {
        let mut response = EndTxnResponse::default().with_throttle_time_ms(call.throttle_ms());
        let result =
            end(&call, &self).await.map_err(|error| transactions::downgrade_if(error, call.version < 2));
        response.error_code = groups::code(&mut call, result);
        transactions::respond(call, &response)
    }
}

async fn end(call: &Call<'_>, request: &EndTxnRequest) -> Result<(), Error> {
    let holder =
        transactions::holder(&request.transactional_id, request.producer_id.0, request.producer_epoch)?;
    Ok(call
        .service
        .broker
        .end_kafka_transaction(&call.context, call.session, &holder, request.committed)
        .await?)
}
