//! JSON Schema. The `jsonschema` crate validates values and compares small subschemas.
//!
//! A schema and its references are first translated to one [`Graph`] with the keywords of draft 2020-12. The library
//! sees only self-contained documents that are generated from that graph.
//!
//! The translation gives errors a line and column, and lets schemas of different drafts be compared and refer to each other.
//! Comparisons are decomposed here, because the library's containment check overflows the stack on a chain of 2,000
//! references and cannot decide a `oneOf` with 100 tagged objects. An undecided comparison counts as a breaking change.

mod graph;
mod ignored;
mod keywords;
mod lookaround;
mod resolve;
mod unevaluated;

mod bundle;
mod close;
mod compare;
pub(crate) mod containment;
mod cost;
mod emit;
mod prove;
mod view;

pub(crate) use bundle::bundle;
pub(crate) use compare::compare;
pub(crate) use ignored::ignored_keywords;

use crate::document::{Document, excess_nesting};
use crate::error::{ParseError, ValueError};
use crate::limits::DEPTH_MAX;
use crate::source::{Normalized, Source};
use emit::Purpose;
use graph::{Graph, ROOT};
use jsonschema::error::ValidationErrorKind;
use jsonschema::json::{Array, Json, JsonText, JsonTextNode, Node, Object};
use jsonschema::{Draft, PatternCache, PatternOptions, ValidationError, ValidationOptions, Validator};
use serde_json::Value;
use std::sync::{Arc, OnceLock};

const PATTERN_COMPILED_MAX_BYTES: usize = 2 << 20;
/// Locating a mismatch needs much more stack than detecting it. This limits the nested subschemas that it may visit.
const DIAGNOSTIC_LEVELS_MAX: usize = 256;

pub(crate) struct Schema {
    graph: Graph,
    patterns: PatternCache,
    validator: Validator<JsonText>,
    /// Also accepts a value whose optional formats select the branch of a `oneOf` or an `if`. Compiled on first use.
    with_formats: OnceLock<Option<Validator<JsonText>>>,
    /// Locates the mismatch in an invalid value. Compiled on first use.
    diagnostic: OnceLock<Option<Validator<JsonText>>>,
    /// A mismatch in a deeper value is reported without its path.
    diagnostic_depth: usize,
}

pub(crate) fn parse(sources: &[Source<'_>]) -> Result<(Schema, Normalized), ParseError> {
    let documents = sources.iter().copied().map(Document::parse).collect::<Result<Vec<_>, _>>()?;
    let patterns = PatternCache::new();
    let (graph, used) = resolve::resolve(&documents, &patterns)?;
    let validator =
        compile_graph(&graph, Purpose::Validation, &patterns).map_err(|error| sources[0].error(error))?;
    let normalized = used.into_iter().map(|index| (index, documents[index].root.to_string())).collect();
    let diagnostic_depth = graph.in_place_depth().map_or(0, |depth| DIAGNOSTIC_LEVELS_MAX / (depth + 1));
    let (with_formats, diagnostic) = Default::default();
    Ok((Schema { graph, patterns, validator, with_formats, diagnostic, diagnostic_depth }, normalized))
}

impl Schema {
    pub fn validate(&self, value: &[u8]) -> Result<(), ValueError> {
        if excess_nesting(value, DEPTH_MAX).is_some() {
            return Err(ValueError::too_deep());
        }
        let document =
            JsonText::parse(value).map_err(|error| ValueError::new(format!("invalid JSON: {error}")))?;
        if self.validator.is_valid(document.root()) {
            return Ok(());
        }
        let compile = |purpose| compile_graph(&self.graph, purpose, &self.patterns).ok();
        let with_formats = self.with_formats.get_or_init(|| {
            let differs = self.graph.nodes.iter().any(|node| node.has_optional_format);
            differs.then(|| compile(Purpose::ValidationWithFormats))?
        });
        if with_formats.as_ref().is_some_and(|validator| validator.is_valid(document.root())) {
            return Ok(());
        }
        let diagnostic = self.diagnostic.get_or_init(|| compile(Purpose::Diagnosis));
        let diagnostic =
            diagnostic.as_ref().filter(|_| excess_nesting(value, self.diagnostic_depth).is_none());
        match diagnostic.and_then(|validator| validator.validate(document.root()).err()) {
            Some(error) => Err(value_error(&error, document.root())),
            None => Err(ValueError::new("value does not match the schema")),
        }
    }
}

/// The `regex` engine matches in linear time, unlike the default engine.
fn pattern_options() -> PatternOptions<jsonschema::Regex> {
    PatternOptions::regex().size_limit(PATTERN_COMPILED_MAX_BYTES)
}

fn options(patterns: &PatternCache) -> ValidationOptions<'static, Arc<dyn jsonschema::Retrieve>, JsonText> {
    jsonschema::options_for::<JsonText>()
        .offline()
        .with_draft(Draft::Draft202012)
        .should_validate_formats(true)
        .with_pattern_options(pattern_options())
        .with_pattern_cache(patterns.clone())
}

fn compile(
    document: &Value,
    patterns: &PatternCache,
) -> Result<Validator<JsonText>, ValidationError<'static>> {
    options(patterns).build(document)
}

fn compile_graph(
    graph: &Graph,
    purpose: Purpose,
    patterns: &PatternCache,
) -> Result<Validator<JsonText>, ValidationError<'static>> {
    let (mut options, matchers) = (options(patterns), graph.lookarounds.clone());
    if !matchers.is_empty() {
        options = options.with_keyword(lookaround::KEYWORD, move |_, pattern, _| {
            Ok(Box::new(matchers[pattern.as_str().unwrap_or_default()].clone()))
        });
    }
    options.build(&emit::document(graph, ROOT, purpose))
}

/// Messages do not quote the value, which may be large or confidential.
fn value_error(error: &ValidationError<'_>, root: JsonTextNode<'_>) -> ValueError {
    let innermost = match error.kind() {
        ValidationErrorKind::Required { property: Value::String(name) } => ValueError::missing(name),
        ValidationErrorKind::AdditionalProperties { unexpected } if !unexpected.is_empty() => {
            ValueError::new("the schema does not allow this field").in_field(&unexpected[0])
        }
        ValidationErrorKind::OneOfNotValid { .. } => {
            ValueError::new("value does not match exactly one branch of oneOf")
        }
        ValidationErrorKind::AnyOf { .. } => ValueError::new("value does not match any branch of anyOf"),
        ValidationErrorKind::Not { .. } => ValueError::new("value matches a schema that \"not\" excludes"),
        ValidationErrorKind::FalseSchema => ValueError::new("the schema does not allow this value"),
        _ => ValueError::new(error.masked()),
    };
    locate(innermost, Some(root), error.instance_path().as_str().split('/').skip(1))
}

/// Follows a JSON Pointer through the value, because the pointer alone does not distinguish an index from a numeric key.
fn locate<'a>(
    error: ValueError,
    node: Option<JsonTextNode<'_>>,
    mut pointer: impl Iterator<Item = &'a str>,
) -> ValueError {
    let Some(segment) = pointer.next() else { return error };
    if let (Some(array), Ok(index)) = (node.and_then(|node| node.as_array()), segment.parse()) {
        return locate(error, array.elements().nth(index), pointer).in_item(index);
    }
    let name = segment.replace("~1", "/").replace("~0", "~");
    let member = node.and_then(|node| node.as_object()?.get(&JsonText::prepare_key(&name)));
    locate(error, member, pointer).in_field(&name)
}
