//! A member's copy of its group's filter.

use crate::error::{Error, Result};
use flotilla_filter::Filter;
use flotilla_proto::v1;
use flotilla_types::Reason;

#[derive(Debug)]
pub(crate) struct GroupFilter {
    /// The filter that the application requested, and from the first assignment on, the group's filter.
    pub(crate) current: Option<Filter>,
    /// Whether an assignment has arrived. A member that rejoins then accepts a filter that has changed, and restores
    /// the filter of a group that was deleted.
    pub(crate) is_assigned: bool,
}

impl GroupFilter {
    pub(crate) fn requested(filter: Option<Filter>) -> Self {
        Self { current: filter, is_assigned: false }
    }

    /// Adopts the filter of an assignment. After an error, the member must not consume.
    pub(crate) fn assign(&mut self, group: &str, wire: Option<&v1::Filter>) -> Result<()> {
        let text = wire.map(|filter| filter.expression.as_str());
        if text != self.current.as_ref().map(Filter::as_str) {
            self.current = text.map(Filter::parse).transpose().map_err(|error| {
                let message =
                    format!("cannot apply the filter of group {group}: {error}; upgrade this client");
                Error::fatal(Reason::UnsupportedVersion, message)
            })?;
        }
        self.is_assigned = true;
        Ok(())
    }
}
