//! The options that select records on the server: `--route` and `--where`.

use crate::exit::Failed;
use crate::warnings::warn;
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
    /// Returns the filter that requires both options to match, or `None` if neither is set. Warns about probable mistakes.
    pub fn filter(&self) -> Result<Option<Filter>, Failed> {
        // A group would skip every record, and commit its offset.
        if let Some(pattern) = self.routes.iter().find(|pattern| pattern.contains([',', ' ', '\'', '"'])) {
            return Err(Failed::Usage(format!(
                "--route {pattern:?} contains a comma, space or quote; repeat --route for several patterns, or use \
                 --where 'route(\"PATTERN\")' to match these characters"
            )));
        }
        let filter = self.without_warnings()?;
        let expression = self.expression.as_deref().and_then(|text| Filter::parse(text).ok());
        for warning in expression.iter().flat_map(Filter::warnings) {
            warn(&format!("--where: {warning}"));
        }
        Ok(filter)
    }

    /// Like [`Self::filter`], for a command that has already printed the warnings.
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
