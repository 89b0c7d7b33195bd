//! Whether a change waits for capacity that only an operator can add.

use super::Admin;
use crate::call::{Repeat, anywhere_with_history, final_error};
use crate::error::{Error, Result};
use crate::traces::TracedChannel;
use flotilla_types::Reason;
use futures::FutureExt;
use tonic::{Response, Status};

impl Admin {
    /// Returns a client whose topic creations and [changes](Self::change) fail at once with `NOT_ENOUGH_REPLICAS` or
    /// `QUOTA_EXCEEDED`. By default, they are retried until the call timeout, in case a node is starting.
    pub fn without_capacity_retries(self) -> Self {
        Self { waits_for_capacity: false, ..self }
    }

    /// Like [`anywhere_with_history`].
    pub(super) async fn call_needing_capacity<T, F>(
        &self,
        repeat: Repeat,
        call: impl Fn(TracedChannel) -> F + Send + Sync,
    ) -> Result<(T, bool)>
    where
        T: Send + 'static,
        F: Future<Output = Result<Response<T>, Status>> + Send,
    {
        // An error inside a response ends the retries.
        let nest = |result: Result<Response<T>, Status>| match result {
            Ok(response) => Ok(response.map(Ok)),
            Err(status) => {
                let error = Error::from_status(&status);
                let is_full =
                    matches!(error.reason(), Some(Reason::NotEnoughReplicas | Reason::QuotaExceeded));
                if is_full && !self.waits_for_capacity { Ok(Response::new(Err(error))) } else { Err(status) }
            }
        };
        let (result, may_be_applied) =
            anywhere_with_history(&self.client, repeat, |channel| call(channel).map(nest)).await?;
        Ok((result.map_err(|error| final_error(error, may_be_applied))?, may_be_applied))
    }
}
