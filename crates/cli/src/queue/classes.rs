//! The options that set a queue group's priorities and tenants.

use clap::Args;
use flotilla_client::queue::admin::Selector;
use flotilla_types::limits;

#[derive(Debug, Args)]
pub(super) struct ClassArgs {
    /// Deliver records by the priority in this header, from 9 (first) to 0. A record without a valid priority has 4
    #[arg(long, value_name = "header:NAME")]
    pub priority_by: Option<Selector>,
    /// Identify tenants by key or header:NAME, and serve the tenant with the fewest in-flight records first
    #[arg(long, value_name = "key|header:NAME")]
    pub fair_by: Option<Selector>,
    /// Maximum number of in-flight records per tenant and partition, from 1 to 10000. Requires --fair-by
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..=i64::from(limits::QUEUE_IN_FLIGHT_MAX)))]
    pub max_in_flight_per_tenant: Option<u32>,
}
