//! The `[broker.transactions]` table.

use super::InvalidConfig;
use flotilla_machine::producers::IDLE_MS;
use flotilla_machine::transactions::IDS_MAX;
use flotilla_types::duration;
use flotilla_types::limits::{
    TRANSACTION_TIMEOUT_CEILING_MS, TRANSACTION_TIMEOUT_DEFAULT_MS, TRANSACTION_TIMEOUT_MAX_MS,
};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The `[broker.transactions]` table. Use the same values on all nodes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct TransactionsConfig {
    /// The longest transaction timeout that a producer may request. Default 15m, as in Kafka.
    #[serde(with = "flotilla_types::duration")]
    pub timeout_max: Duration,
    /// A transactional id that has been idle for this long is deleted. Default 7d.
    #[serde(with = "flotilla_types::duration")]
    pub id_expiry: Duration,
    /// Transactional ids per coordinator. At the limit, the longest idle ones are evicted. Default 50000, the maximum.
    pub ids_max: u32,
}

impl Default for TransactionsConfig {
    fn default() -> Self {
        Self {
            timeout_max: Duration::from_millis(TRANSACTION_TIMEOUT_MAX_MS.into()),
            id_expiry: Duration::from_secs(7 * 24 * 3600),
            ids_max: IDS_MAX as u32,
        }
    }
}

impl TransactionsConfig {
    pub(super) fn check(&self) -> Result<(), InvalidConfig> {
        let timeouts =
            u128::from(TRANSACTION_TIMEOUT_DEFAULT_MS)..=u128::from(TRANSACTION_TIMEOUT_CEILING_MS);
        let (key, value, expected) = if !timeouts.contains(&self.timeout_max.as_millis()) {
            ("transactions.timeout_max", duration::format(self.timeout_max), "1m to 1d")
        } else if self.id_expiry < Duration::from_millis(IDLE_MS.unsigned_abs()) {
            ("transactions.id_expiry", duration::format(self.id_expiry), "at least 5m")
        } else if !(10..=IDS_MAX).contains(&(self.ids_max as usize)) {
            ("transactions.ids_max", self.ids_max.to_string(), "10 to 50000")
        } else {
            return Ok(());
        };
        Err(InvalidConfig { key, value, expected })
    }
}
