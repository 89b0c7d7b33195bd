//! AddOffsetsToTxn: adds a group to a transaction, before TxnOffsetCommit sends its offsets.

use crate::call::{Call, Handler, Reply};
use crate::errors::Error;
use crate::guard::Kind::{Fixed, Text};
use crate::guard::{Field, field};
use crate::{groups, transactions};
use kafka_protocol::messages::{AddOffsetsToTxnRequest, AddOffsetsToTxnResponse};

pub(super) const LAYOUT: &[Field] = &[
    field("transactional_id", Text),
    field("producer_id", Fixed(8)),
    field("producer_epoch", Fixed(2)),
    field("group_id", Text),
];

impl Handler for AddOffsetsToTxnRequest {
    async fn handle(self, mut call: Call<'_>) -> Reply {
        let mut response = AddOffsetsToTxnResponse::default().with_throttle_time_ms(call.throttle_ms());
        let result =
            add(&call, &self).await.map_err(|error| transactions::downgrade_if(error, call.version < 2));
        response.error_code = groups::code(&mut call, result);
        transactions::respond(call, &response)
    }
}

async fn add(call: &Call<'_>, request: &AddOffsetsToTxnRequest) -> Result<(), Error> {
    let holder =
        transactions::holder(&request.transactional_id, request.producer_id.0, request.producer_epoch)?;
    let group = groups::group_id(&request.group_id)?;
    Ok(call.service.broker.add_kafka_group(&call.context, call.session, &holder, &group).await?)
}
