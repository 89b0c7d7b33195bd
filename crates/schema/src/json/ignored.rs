//! Finds the keywords that have no effect. JSON Schema allows them, so a misspelling silently disables a check.

use super::keywords::{UNDECLARED, draft, is_only_reference, members, subschemas};
use crate::document::Document;
use crate::error::ParseError;
use crate::limits::WARNINGS_MAX;
use crate::source::Source;
use jsonschema::Draft;
use serde_json::Value;

/// Keywords that are not expected to constrain values.
const PASSIVE: &[&str] = &[
    "$anchor",
    "$comment",
    "$defs",
    "$id",
    "$ref",
    "$schema",
    "$vocabulary",
    "contentEncoding",
    "contentMediaType",
    "contentSchema",
    "default",
    "definitions",
    "deprecated",
    "description",
    "discriminator",
    "example",
    "examples",
    "readOnly",
    "title",
    "writeOnly",
];

/// Returns a warning for each of the first ten keywords of a JSON Schema that validation ignores. Names with the prefix
/// `x-`, or with a dot or colon, are assumed to be deliberate extensions.
pub(crate) fn ignored_keywords(definition: &str) -> Vec<ParseError> {
    let mut warnings = Vec::new();
    if let Ok(document) = Document::parse(Source::new(None, definition)) {
        visit(&document, &document.root, UNDECLARED, &mut warnings);
    }
    warnings
}

fn visit(document: &Document<'_>, schema: &Value, inherited: Draft, warnings: &mut Vec<ParseError>) {
    let draft = schema["$schema"].as_str().and_then(draft).unwrap_or(inherited);
    for (key, value) in members(schema) {
        if warnings.len() == WARNINGS_MAX
            || PASSIVE.contains(&key)
            || key.starts_with("x-")
            || key.contains(['.', ':'])
        {
            continue;
        }
        let reason = match (draft.is_known_keyword(key), UNDECLARED.is_known_keyword(key)) {
            (true, _) if is_only_reference(schema, draft) => {
                "next to $ref up to draft 7; move the $ref into an allOf"
            }
            (true, _) => continue,
            (false, true) => "in this draft; specify a later one in $schema",
            (false, false) => {
                "because it is not a JSON Schema keyword; correct it, or prefix an annotation with x-"
            }
        };
        warnings.push(document.error(value, format!("{key:?} is ignored {reason}")));
    }
    let definitions =
        members(&schema["definitions"]).chain(members(&schema["$defs"])).map(|(_, child)| child);
    for child in subschemas(schema, draft).into_iter().map(|(_, _, child)| child).chain(definitions) {
        visit(document, child, draft, warnings);
    }
}
