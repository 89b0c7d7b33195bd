//! Query parameters. All are validated before the request has any effect.

use super::wire::without_context;
use crate::web::error::{Code, Error};
use percent_encoding::percent_decode_str;

#[derive(Default)]
pub(super) struct Query {
    pub deleted: bool,
    pub deleted_only: bool,
    pub default_to_global: bool,
    pub force: bool,
    pub latest_only: bool,
    pub permanent: bool,
    pub verbose: bool,
    /// Whether Protobuf schemas are returned as base64 descriptors.
    pub serialized: bool,
    /// Whether Avro schemas are returned with the types of their references.
    pub resolved: bool,
    pub subject_prefix: String,
    offset: usize,
    limit: Option<usize>,
}

impl Query {
    /// Ignores unknown parameters and formats as Confluent does, because each release of its clients adds some.
    pub fn parse(text: &str) -> Result<Self, Error> {
        let mut query = Self::default();
        for pair in text.split('&') {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            query.set(name, &percent_decode_str(value).decode_utf8_lossy())?;
        }
        Ok(query)
    }

    /// Whether a list includes an item in this state.
    pub fn includes(&self, is_deleted: bool) -> bool {
        if self.deleted_only { is_deleted } else { self.deleted || !is_deleted }
    }

    /// Applies `offset` and `limit`.
    pub fn page<T>(&self, items: impl IntoIterator<Item = T>) -> Vec<T> {
        items.into_iter().skip(self.offset).take(self.limit.unwrap_or(usize::MAX)).collect()
    }

    fn set(&mut self, name: &str, value: &str) -> Result<(), Error> {
        let invalid = |expected: &str| {
            Error::new(Code::BadRequest, format!("parameter {name} is \"{value:.80}\", expected {expected}"))
        };
        let flag = || value.to_ascii_lowercase().parse::<bool>().map_err(|_| invalid("true or false"));
        match name {
            "deleted" => self.deleted = flag()?,
            // The Python client uses the second spelling.
            "deletedOnly" | "deleted_only" => self.deleted_only = flag()?,
            "defaultToGlobal" => self.default_to_global = flag()?,
            "force" => self.force = flag()?,
            "latestOnly" => self.latest_only = flag()?,
            "permanent" => self.permanent = flag()?,
            "verbose" => self.verbose = flag()?,
            // Schemas are always compared in normalized form.
            "normalize" => flag().map(drop)?,
            "format" if value.eq_ignore_ascii_case("serialized") => self.serialized = true,
            "format" if value.eq_ignore_ascii_case("resolved") => self.resolved = true,
            "subjectPrefix" => {
                without_context(value.trim_start_matches(":*:"))?.clone_into(&mut self.subject_prefix);
            }
            // This only selects the context of an id.
            "subject" => without_context(value).map(drop)?,
            "offset" => self.offset = value.parse().map_err(|_| invalid("an integer of at least 0"))?,
            "limit" => {
                let limit: i64 = value.parse().map_err(|_| invalid("an integer, or -1 for no limit"))?;
                self.limit = usize::try_from(limit).ok().filter(|limit| *limit > 0);
            }
            "fetchMaxId" | "findTags" | "recursive" | "ruleType"
                if !value.is_empty() && flag().unwrap_or(true) =>
            {
                return Err(Error::new(Code::Unprocessable, format!("parameter {name} is not supported")));
            }
            _ => {}
        }
        Ok(())
    }
}
