//! Requests a restore point now: for an operator, or before data is destroyed on purpose.

use super::{Archiver, Error, state};
use crate::core::control::ControllerLeader;
use crate::forward::{Component, Retry, Wire, declare_request};
use serde::{Deserialize, Serialize};
use std::sync::atomic::Ordering;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Starts a round. Returns the lowest number of a point that has everything that was acknowledged before.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct RequestPoint;

declare_request! {
    type RequestPoint;
    wire: Wire::new("RequestPoint", "PointNumber"),
    leader: ControllerLeader = |_| ControllerLeader,
    retry: |_| Retry::Safe,
    handle: |_, archiver: &Archiver| -> u64 {
        let term = archiver.core.confirmed_controller().await?.leadership().term;
        let objects = archiver.objects()?;
        if let Some(point) = archiver.last_point() {
            return Ok(point);
        }
        // Until this leader has written a point, the next one may have an earlier leader's cut.
        let is_first = archiver.written_in.load(Ordering::SeqCst) != term.get();
        let writing = archiver.writing.load(Ordering::SeqCst);
        let number = writing.max(archiver.newest_number(objects).await? + u64::from(is_first)) + 1;
        archiver.awaited.fetch_max(number, Ordering::SeqCst);
        archiver.point_requested.notify_one();
        Ok(number)
    }
}

impl Archiver {
    /// Starts a round, and returns the lowest number of a point that has everything that was acknowledged before.
    pub async fn flush(&self) -> Result<u64, Error> {
        self.objects()?;
        Ok(self.call(RequestPoint).await?)
    }

    /// Waits for a new point and for repairs before `action`, unless the archive is failing. An outage must not prevent the action.
    #[crate::boxed]
    pub async fn flush_before(&self, action: &str, timeout: Duration) {
        if timeout.is_zero() || self.core.objects.is_none() {
            return;
        }
        let progress = || {
            let progress = self.core.read_controller(state::progress)?;
            progress.error.clone().map_or(Ok(progress), |why| Err(Error::Failed(why)))
        };
        let written = async {
            progress()?;
            let number = self.flush().await?;
            while progress()?.number() < number
                || !self.core.read_controller(state::verification)?.findings.is_empty()
            {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
            Ok(())
        };
        let late = |_| Err(Error::Failed(format!("it took longer than {timeout:?}")));
        if let Err(error) = tokio::time::timeout(timeout, written).await.unwrap_or_else(late) {
            tracing::warn!(%error, "no intact restore point was written before {action}");
        }
    }
}
