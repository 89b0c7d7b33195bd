//! The `[broker.transactions]` table.

use super::InvalidConfig;
use flotilla_machine::producers::IDLE_MS;
use flotilla_machine::transactions::IDS_MAX;
use flotilla_macros::Settings;
use flotilla_types::duration;
use flotilla_types::limits::{TRANSACTION_TIMEOUT_CEILING_MS, TRANSACTION_TIMEOUT_DEFAULT_MS};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The `[broker.transactions]` table. Use the same values on all nodes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, Settings)]
#[serde(default, deny_unknown_fields)]
pub struct TransactionsConfig {
    /// The longest transaction timeout that a producer may request, from 1m to 1d.
    #[setting(default = "15m")]
    #[serde(with = "flotilla_types::duration")]
    pub timeout_max: Duration,
    /// A transactional id that has been idle for this long is deleted. At least 5m.
    #[setting(default = "7d")]
    #[serde(with = "flotilla_types::duration")]
    pub id_expiry: Duration,
    /// Transactional ids per coordinator, from 10 to 50000. At the limit, the longest idle ones are evicted.
    #[setting(default = 50000)]
    pub ids_max: u32,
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
