//! The library's containment check. It is limited to small subschemas, because it can take exponential time and recurses
//! along references.

use super::pattern_options;
use jsonschema::Draft;
use jsonschema::canonical::{CanonicalSchema, Containment};
use serde_json::Value;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    Covered,
    Rejected,
    Undecided,
}

#[cfg(test)]
thread_local! {
    /// The reader of each call on this thread.
    pub(crate) static READERS: std::cell::RefCell<Vec<String>> = std::cell::RefCell::default();
}

pub(super) fn covers(reader: &Value, writer: &Value) -> Verdict {
    #[cfg(test)]
    READERS.with_borrow_mut(|readers| readers.push(reader.to_string()));
    match canonicalize(reader).and_then(|reader| reader.covers(&canonicalize(writer)?).ok()) {
        Some(Containment::Yes) => Verdict::Covered,
        Some(Containment::No) => Verdict::Rejected,
        Some(Containment::Unknown(_)) | None => Verdict::Undecided,
    }
}

fn canonicalize(document: &Value) -> Option<CanonicalSchema> {
    let options = jsonschema::canonical::options().offline().with_draft(Draft::Draft202012);
    options.should_validate_formats(true).with_pattern_options(pattern_options()).canonicalize(document).ok()
}
