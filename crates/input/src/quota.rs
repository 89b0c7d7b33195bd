//! Parses the limits of a quota: a rate, `inherit` or `unlimited`.

use crate::rate;
use flotilla_types::bytesize::ByteSize;
use flotilla_types::quota::{QuotaEntity, QuotaLimits};
use std::error::Error;

/// The names of the options, in the order of [`QuotaLimits::each`].
pub const NAMES: [&str; 3] = ["produce", "fetch", "requests"];

const KEYWORDS: [(&str, Limit); 2] = [("inherit", Limit(None)), ("unlimited", Limit(Some(0)))];

/// One of the [`QuotaLimits`].
#[derive(Clone, Copy, Debug)]
pub struct Limit(Option<u64>);

/// A limit on bytes.
pub fn bytes(text: &str) -> Result<Limit, String> {
    if let Some(limit) = keyword(text) {
        return Ok(limit);
    }
    match rate::bytes(text)? {
        0 => Err("expected a size greater than 0, `unlimited` or `inherit`".to_owned()),
        bytes => Ok(Limit(Some(bytes))),
    }
}

/// A limit on requests.
pub fn requests(text: &str) -> Result<Limit, Box<dyn Error + Send + Sync>> {
    keyword(text).map_or_else(|| rate::requests(text).map(|rate| Limit(Some(rate.into()))), Ok)
}

/// The limits for these options.
pub fn limits(entity: &QuotaEntity, options: [Option<Limit>; 3]) -> QuotaLimits {
    QuotaLimits::from_each(options.map(|option| option.map_or(omitted(entity), |limit| limit.0)))
}

/// The text of each limit.
pub fn texts(limits: QuotaLimits) -> [String; 3] {
    let size = |limit: Option<u64>| text(limit, |bytes| ByteSize(bytes).to_string());
    [size(limits.produce_bytes), size(limits.fetch_bytes), text(limits.requests, |rate| rate.to_string())]
}

/// The names and values of the options that set these limits. There is at least one.
pub fn options(entity: &QuotaEntity, limits: QuotaLimits) -> Vec<(&'static str, String)> {
    let needs_all = limits.each() == [omitted(entity); 3];
    let all = NAMES.into_iter().zip(texts(limits)).zip(limits.each());
    all.filter(|(_, limit)| needs_all || *limit != omitted(entity)).map(|(option, _)| option).collect()
}

/// A client id inherits omitted limits. Otherwise, a client could choose that id to evade its principal's quota.
fn omitted(entity: &QuotaEntity) -> Option<u64> {
    entity.client_id.is_empty().then_some(0)
}

fn keyword(text: &str) -> Option<Limit> {
    KEYWORDS.into_iter().find(|(word, _)| *word == text).map(|(_, limit)| limit)
}

fn text(limit: Option<u64>, format: fn(u64) -> String) -> String {
    let keyword = KEYWORDS.into_iter().find(|(_, known)| known.0 == limit);
    keyword.map_or_else(|| format(limit.unwrap_or(0)), |(word, _)| word.to_owned())
}
