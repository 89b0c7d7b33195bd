//! The configs of share groups. The broker maps them to the policy of a queue group.

use super::Alteration;
use super::entry::{Entry, Source};
use super::rule::Type;
use super::topic::Change;
use crate::call::Call;
use crate::errors::{Code, Error};
use crate::{admin, groups, share};
use flotilla_broker::queue::share::GroupConfigEdit;
use flotilla_types::Reason;
use flotilla_types::error::Describe;

pub(crate) async fn describe(call: &Call<'_>, name: &str) -> Result<Vec<Entry>, Error> {
    let configs = call.service.broker.describe_group_configs(&call.context, &groups::group_id(name)?).await;
    let entries = configs.map_err(|error| config_error(&error))?.into_iter().map(|config| {
        let source = if config.is_default { Source::Default } else { Source::Group };
        let value_type = match config.name.rsplit('.').next() {
            Some("ms" | "limit" | "locks") => Type::Int,
            Some("enable") => Type::Boolean,
            _ => Type::String,
        };
        let own = (!config.is_default).then(|| (config.name, config.value.clone(), source));
        let synonyms = own.into_iter().chain([(config.name, config.default, Source::Default)]).collect();
        Entry {
            name: config.name,
            value: config.value,
            source,
            value_type,
            synonyms,
            documentation: config.help,
        }
    });
    Ok(entries.collect())
}

pub(super) async fn alter(
    call: &Call<'_>,
    alteration: &Alteration<'_>,
    changes: &[(&str, Change<'_>)],
) -> Result<(), Error> {
    let values = changes.iter().map(|(name, change)| match change {
        Change::Set(value) => Ok(((*name).to_owned(), Some((*value).to_owned()))),
        Change::Delete => Ok(((*name).to_owned(), None)),
        _ => Err(Error::new(Code::InvalidConfig, format!("config {name:?} is not a list; set or delete it"))),
    });
    let edit = GroupConfigEdit {
        group: groups::group_id(alteration.name)?,
        values: values.collect::<Result<_, Error>>()?,
        replaces_all: !alteration.is_incremental,
        validate_only: alteration.validate_only,
    };
    call.service.broker.edit_group_configs(&call.context, &edit).await.map_err(|error| config_error(&error))
}

fn config_error(error: &impl Describe) -> Error {
    if error.describe().reason == Reason::PermissionDenied {
        share::group_error(error)
    } else {
        admin::error(error, Code::InvalidConfig)
    }
}
