//! Parses YAML into a tree with line numbers. Aliases and merge keys are resolved. A scalar is null or the text that was
//! written, so that `no`, `1e3` and `010` are not converted.

use flotilla_types::text::lookalike_hint;
use saphyr_parser::{Event, Parser, ScalarStyle, ScanError, Span};
use std::collections::{BTreeMap, BTreeSet};

/// These also limit what aliases expand to.
const NODES_MAX: usize = 2_000_000;
const TEXT_MAX_BYTES: usize = 64 << 20;
const DEPTH_MAX: usize = 64;

const NULLS: [&str; 5] = ["", "~", "null", "Null", "NULL"];

/// Text from web pages has this after a key, where YAML reads it as part of a longer scalar.
pub(super) const COLON_AND_NO_BREAK_SPACE: &str = ":\u{a0}";

/// A line number, from 1.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Line(pub usize);

/// A value in a document.
#[derive(Debug)]
pub struct Node {
    /// Where it starts.
    pub at: Line,
    pub content: Content,
}

/// The content of a node.
#[derive(Debug)]
pub enum Content {
    /// An unquoted `null` or `~`, or no value.
    Null,
    /// Any other scalar.
    Text(String),
    /// A sequence.
    List(Vec<Node>),
    /// A mapping, whose keys are unique.
    Map(Vec<Entry>),
}

/// An entry of a mapping.
#[derive(Debug)]
pub struct Entry {
    /// The line of the key.
    pub at: Line,
    /// It is text even if it is `null`.
    pub key: String,
    pub value: Node,
}

type Result<T> = std::result::Result<T, (Line, String)>;

/// Parses one document, and ignores empty ones. An error has the line and the problem.
pub fn parse(text: &str) -> Result<Node> {
    let (mut events, mut anchors) = (Vec::new(), BTreeMap::new());
    for result in Parser::new_from_str(text) {
        let (event, span) = result.map_err(|error| syntax_error(text, &error))?;
        if let Event::Scalar(_, _, id @ 1.., _)
        | Event::SequenceStart(id @ 1.., _)
        | Event::MappingStart(id @ 1.., _) = event
        {
            anchors.insert(id, events.len());
        }
        if let Event::Scalar(scalar, ScalarStyle::Plain, ..) = &event
            && scalar.contains(COLON_AND_NO_BREAK_SPACE)
        {
            let Line(first) = line(&span);
            let found = text
                .lines()
                .skip(first.saturating_sub(1))
                .position(|line| line.contains(COLON_AND_NO_BREAK_SPACE));
            let message = "a no-break space (U+00A0) follows a colon; use an ASCII space, or quote the text";
            return Err((Line(first + found.unwrap_or(0)), message.to_owned()));
        }
        if events.len() > 2 * NODES_MAX {
            return Err(too_large(line(&span)));
        }
        events.push((event, span));
    }
    let mut builder = Builder { events: &events, anchors, nodes: 0, text_bytes: 0 };
    let mut root = Node { at: Line(1), content: Content::Null };
    for (index, (event, span)) in events.iter().enumerate() {
        if matches!(event, Event::DocumentStart(_)) {
            match (&root.content, builder.node(&mut (index + 1), 0)?) {
                (_, Node { content: Content::Null, .. }) => {}
                (Content::Null, node) => root = node,
                _ => return Err((line(span), "the file has more than one document; merge them".to_owned())),
            }
        }
    }
    Ok(root)
}

struct Builder<'a> {
    events: &'a [(Event<'a>, Span)],
    /// The index of the event that has each anchor.
    anchors: BTreeMap<usize, usize>,
    nodes: usize,
    text_bytes: usize,
}

impl Builder<'_> {
    /// Builds the node that starts at the event `next`, and advances past it.
    fn node(&mut self, next: &mut usize, depth: usize) -> Result<Node> {
        let (event, span) = &self.events[*next];
        let at = line(span);
        *next += 1;
        self.nodes += 1;
        if self.nodes > NODES_MAX || self.text_bytes > TEXT_MAX_BYTES || depth > DEPTH_MAX {
            return Err(too_large(at));
        }
        let content = match event {
            Event::Scalar(.., Some(tag))
            | Event::SequenceStart(_, Some(tag))
            | Event::MappingStart(_, Some(tag))
                if !tag.is_yaml_core_schema() =>
            {
                return Err((at, "expected a value without a tag; quote text that starts with !".to_owned()));
            }
            Event::Alias(id) => return self.node(&mut self.anchors[id].clone(), depth),
            Event::Scalar(.., Some(tag)) if tag.suffix == "null" => Content::Null,
            Event::Scalar(text, ScalarStyle::Plain, _, None) if NULLS.contains(&text.as_ref()) => {
                Content::Null
            }
            Event::Scalar(text, ..) => {
                self.text_bytes += text.len();
                Content::Text(text.to_string())
            }
            Event::SequenceStart(..) => {
                let mut items = Vec::new();
                while !self.skip_end(next) {
                    items.push(self.node(next, depth + 1)?);
                }
                Content::List(items)
            }
            _ => Content::Map(self.entries(next, depth + 1)?),
        };
        Ok(Node { at, content })
    }

    /// A mapping's own keys override the merged ones, and an earlier merged mapping overrides a later one.
    fn entries(&mut self, next: &mut usize, depth: usize) -> Result<Vec<Entry>> {
        let (mut entries, mut merged, mut keys) = (Vec::new(), Vec::new(), BTreeSet::new());
        while !self.skip_end(next) {
            let (event, span) = &self.events[*next];
            let (at, key, value) = (line(span), self.node(next, depth)?, self.node(next, depth)?);
            let key = match (event, key.content) {
                (Event::Scalar(text, ScalarStyle::Plain, _, None), _) if text == "<<" => {
                    merged.extend(if let Content::List(items) = value.content { items } else { vec![value] });
                    continue;
                }
                (_, Content::Text(text)) => text,
                (Event::Scalar(text, ..), _) => text.to_string(),
                _ => return Err((at, "expected a single value as the key".to_owned())),
            };
            if !keys.insert(key.clone()) {
                return Err((at, format!("duplicate key {key:?}")));
            }
            entries.push(Entry { at, key, value });
        }
        for Node { at, content } in merged {
            let Content::Map(others) = content else {
                return Err((at, "expected a mapping to merge, such as `<<: *defaults`".to_owned()));
            };
            entries.extend(others.into_iter().filter(|entry| keys.insert(entry.key.clone())));
        }
        Ok(entries)
    }

    fn skip_end(&self, next: &mut usize) -> bool {
        let is_end = matches!(self.events[*next].0, Event::SequenceEnd | Event::MappingEnd);
        *next += usize::from(is_end);
        is_end
    }
}

fn line(span: &Span) -> Line {
    Line(span.start.line())
}

fn too_large(at: Line) -> (Line, String) {
    (at, format!("more than {NODES_MAX} values, {TEXT_MAX_BYTES} bytes or {DEPTH_MAX} levels"))
}

fn syntax_error(text: &str, error: &ScanError) -> (Line, String) {
    let number = error.marker().line();
    let content = |number: usize| text.lines().nth(number.saturating_sub(1)).unwrap_or_default();
    let (number, hint) = if content(number).trim_start_matches(' ').starts_with('\t') {
        (number, "; YAML is indented with spaces, not tabs".to_owned())
    } else {
        // A no-break space after a key joins its line to the next one, where the parser fails.
        let before = text.lines().take(number.saturating_sub(1)).zip(1_usize..);
        let previous =
            before.filter(|(line, _)| !matches!(line.trim_ascii().chars().next(), None | Some('#'))).last();
        let hints = [number, previous.map_or(number, |(_, number)| number)]
            .map(|number| (number, lookalike_hint(content(number))));
        hints.into_iter().find(|(_, hint)| !hint.is_empty()).unwrap_or((number, String::new()))
    };
    (Line(number), format!("invalid YAML: {}{hint}", error.info()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn value(node: Node) -> Value {
        match node.content {
            Content::Null => Value::Null,
            Content::Text(text) => text.into(),
            Content::List(items) => items.into_iter().map(value).collect(),
            Content::Map(entries) => {
                entries.into_iter().map(|entry| (entry.key, value(entry.value))).collect()
            }
        }
    }

    #[test]
    fn null_and_merge_keys_have_their_usual_meaning() {
        for (text, expected) in [
            ("[null, ~, NULL, !!null '', {a: }]", json!([null, null, null, null, { "a": null }])),
            ("['null', \"~\", '', !!str null, nil]", json!(["null", "~", "", "null", "nil"])),
            ("null: |-\n  null\n", json!({ "null": "null" })),
            ("- &n\n- *n", json!([null, null])),
            ("- &d {a: 1, b: 1}\n- {a: ~, <<: *d}", json!([{ "a": "1", "b": "1" }, { "a": null, "b": "1" }])),
            ("<<: [{a: 1, <<: {c: 1}}, {a: 2, b: 2, c: 2}]", json!({ "a": "1", "b": "2", "c": "1" })),
            ("'<<': a", json!({ "<<": "a" })),
            ("---\n---\na: 1\n---\n# end\n", json!({ "a": "1" })),
        ] {
            assert_eq!(parse(text).map(value), Ok(expected), "{text}");
        }
    }

    #[test]
    fn an_invalid_document_is_refused_at_its_line() {
        let doubled = |level| format!(", &a{} [*a{level}, *a{level}]", level + 1);
        let expanding = format!("[&a0 {}{}]", "x".repeat(1 << 16), (0..30).map(doubled).collect::<String>());
        for (text, line, expected) in [
            ("a: 1\n<<: [b]", 2, "a mapping to merge"),
            ("a: 1\n[b]: 2", 2, "as the key"),
            ("a: 1\nb: *c", 2, "unknown anchor"),
            ("a:\u{a0}1\nb: 2", 1, "U+00A0"),
            ("a:\n  b:\u{a0}1", 2, "U+00A0"),
            ("a:\n  b:\u{a0}1\n\n  # c\n  d: 2", 2, "U+00A0"),
            ("a:\n  b: 1\n  c:\u{a0}1\n\nd: 2", 3, "U+00A0"),
            ("a: 1\nb: {c:\u{a0}1}", 2, "U+00A0"),
            ("a: 1\n---\n---\nb: 2", 3, "more than one document"),
            ("a: &a [*a]", 1, "64 levels"),
            (&expanding, 1, "bytes"),
        ] {
            let (at, why) = parse(text).unwrap_err();
            assert!(at == Line(line) && why.contains(expected), "{at:?}: {why}");
        }
    }
}
