//! The options that select records on the server: `--route` and `--where`.

use crate::exit::Failed;
use clap::Args;
use flotilla_client::{Filter, FilterError};

#[derive(Clone, Debug, Default, Args)]
pub struct FilterArgs {
    /// Select records whose routing key matches this pattern, such as 'eu.*.paid'; * is one word, # is any number of
    /// words. Repeat it to match any of several patterns
    #[arg(long = "route", value_name = "PATTERN")]
    pub routes: Vec<String>,
    /// Select records by key, headers or timestamp, such as 'headers.tier == "gold" && !key.startsWith("test-")'
    #[arg(long = "where", value_name = "EXPRESSION")]
    pub expression: Option<String>,
}

impl FilterArgs {
    /// Returns the filter that requires both options to match, or `None` if neither is set. It is checked here too,
    /// because a node must accept any filter in a fetch, which may carry the stored one of a group.
    pub fn filter(&self) -> Result<Option<Filter>, Failed> {
        let filter = self.without_warnings()?;
        filter.as_ref().map_or(Ok(()), Filter::check).map_err(|error| Failed::Usage(error.to_string()))?;
        Ok(filter)
    }

    /// Like [`Self::filter`], for a command that has already checked it.
    pub(crate) fn without_warnings(&self) -> Result<Option<Filter>, Failed> {
        let usage =
            |option: &'static str| move |error: FilterError| Failed::Usage(format!("{option}: {error}"));
        let routes = (!self.routes.is_empty()).then(|| Filter::routes(&self.routes));
        let routes = routes.transpose().map_err(usage("--route"))?;
        let expression =
            self.expression.as_deref().map(Filter::parse).transpose().map_err(usage("--where"))?;
        match (routes, expression) {
            (Some(routes), Some(expression)) => {
                routes.and(&expression).map(Some).map_err(usage("--route with --where"))
            }
            (routes, expression) => Ok(routes.or(expression)),
        }
    }
}
