//! Parses YAML into a tree whose scalars are the text that was written, so that `no`, `1e3`, `010` and `null` are not
//! converted.
//!
//! The parser returns a scalar's text only if the caller expects a scalar, and a position only with an error. A first pass
//! therefore finds the kind of each node, a second builds the tree, and [`line()`] repeats the first until a given node.

use flotilla_types::text::lookalike_hint;
use serde::de::{self, Deserialize, DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};
use std::collections::BTreeSet;
use std::fmt;

/// These limit what aliases expand to.
const NODES_MAX: usize = 2_000_000;
const TEXT_MAX_BYTES: usize = 64 << 20;

/// The number of nodes, including keys, that start before a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NodeId(usize);

/// A value in a document.
#[derive(Debug)]
pub struct Node {
    /// Its position.
    pub id: NodeId,
    pub content: Content,
}

/// The content of a node.
#[derive(Debug)]
pub enum Content {
    /// A scalar.
    Text(String),
    /// A sequence.
    List(Vec<Node>),
    /// A mapping, whose keys are unique.
    Map(Vec<Entry>),
}

/// An entry of a mapping.
#[derive(Debug)]
pub struct Entry {
    /// The position of the key.
    pub id: NodeId,
    pub key: String,
    pub value: Node,
}

/// Parses one document. An error has the line number and the problem.
pub fn parse(text: &str) -> Result<Node, (usize, String)> {
    let mut scan = Scan::default();
    scan.run(text).map_err(|error| syntax_error(text, &error))?;
    let mut build = Build { kinds: &scan.kinds, next: 0, duplicate: None };
    if scan.kinds == [Kind::Scalar] {
        // A document without content has no scalar to read.
        return Ok(Node { id: NodeId(0), content: Content::Text(String::new()) });
    }
    let root = build.deserialize(serde_yaml_ng::Deserializer::from_str(text));
    match build.duplicate {
        Some((id, key)) => Err((line(text, id), format!("duplicate key {key:?}"))),
        None => root.map_err(|error| syntax_error(text, &error)),
    }
}

/// The line on which a node of a parsed document starts.
pub fn line(text: &str, id: NodeId) -> usize {
    let stopped = Scan { stop_at: Some(id.0), ..Scan::default() }.run(text);
    stopped.err().and_then(|error| error.location()).map_or(1, |location| location.line())
}

fn syntax_error(text: &str, error: &serde_yaml_ng::Error) -> (usize, String) {
    let second_document =
        || text.lines().enumerate().skip(1).filter(|(_, line)| line.starts_with("---")).last();
    let number = error.location().map(|location| location.line());
    let number = number.or_else(|| second_document().map(|(index, _)| index + 1)).unwrap_or(1);
    let line = text.lines().nth(number.saturating_sub(1)).unwrap_or_default();
    let has_tab = line[..line.len() - line.trim_start().len()].contains('\t');
    let hint =
        if has_tab { "; YAML is indented with spaces, not tabs".to_owned() } else { lookalike_hint(line) };
    (number, format!("invalid YAML: {error}{hint}"))
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Scalar,
    List,
    Map,
}

#[derive(Default)]
struct Scan {
    kinds: Vec<Kind>,
    text_bytes: usize,
    stop_at: Option<usize>,
}

impl Scan {
    fn run(&mut self, text: &str) -> Result<(), serde_yaml_ng::Error> {
        self.deserialize(serde_yaml_ng::Deserializer::from_str(text))
    }

    fn add<E: de::Error>(&mut self, kind: Kind) -> Result<(), E> {
        if self.stop_at == Some(self.kinds.len()) {
            return Err(E::custom("found"));
        }
        if self.kinds.len() >= NODES_MAX || self.text_bytes > TEXT_MAX_BYTES {
            return Err(E::custom(format!("more than {NODES_MAX} values or {TEXT_MAX_BYTES} bytes")));
        }
        self.kinds.push(kind);
        Ok(())
    }
}

impl<'de> DeserializeSeed<'de> for &mut Scan {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_any(self)
    }
}

macro_rules! scalars {
    ($($method:ident($($type:ty)?),)+) => {
        $(fn $method<E: de::Error>(self $(, _: $type)?) -> Result<(), E> {
            self.add(Kind::Scalar)
        })+
    };
}

impl<'de> Visitor<'de> for &mut Scan {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value without a tag; quote text that starts with !")
    }

    scalars! {
        visit_unit(), visit_none(), visit_bool(bool), visit_f64(f64),
        visit_i64(i64), visit_u64(u64), visit_i128(i128), visit_u128(u128),
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<(), E> {
        self.text_bytes += text.len();
        self.add(Kind::Scalar)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<(), A::Error> {
        self.add(Kind::List)?;
        while items.next_element_seed(&mut *self)?.is_some() {}
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<(), A::Error> {
        self.add(Kind::Map)?;
        while entries.next_key_seed(&mut *self)?.is_some() {
            entries.next_value_seed(&mut *self)?;
        }
        Ok(())
    }
}

struct Build<'a> {
    kinds: &'a [Kind],
    next: usize,
    duplicate: Option<(NodeId, String)>,
}

impl<'de> DeserializeSeed<'de> for &mut Build<'_> {
    type Value = Node;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Node, D::Error> {
        let id = NodeId(self.next);
        self.next += 1;
        let content = match self.kinds[id.0] {
            Kind::Scalar => Content::Text(String::deserialize(deserializer)?),
            Kind::List | Kind::Map => deserializer.deserialize_any(self)?,
        };
        Ok(Node { id, content })
    }
}

impl<'de> Visitor<'de> for &mut Build<'_> {
    type Value = Content;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list or a mapping")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Content, A::Error> {
        let mut list = Vec::new();
        while let Some(item) = items.next_element_seed(&mut *self)? {
            list.push(item);
        }
        Ok(Content::List(list))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Content, A::Error> {
        let (mut map, mut keys) = (Vec::new(), BTreeSet::new());
        while let Some(key) = entries.next_key::<String>()? {
            let id = NodeId(self.next);
            self.next += 1;
            if !keys.insert(key.clone()) {
                self.duplicate = Some((id, key));
                return Err(de::Error::custom("duplicate key"));
            }
            map.push(Entry { id, key, value: entries.next_value_seed(&mut *self)? });
        }
        Ok(Content::Map(map))
    }
}
