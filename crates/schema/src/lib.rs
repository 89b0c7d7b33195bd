//! JSON Schema, Protobuf and Avro: parsing, compatibility checks, validation and conversion to and from JSON.
//!
//! ```
//! use flotilla_schema::{Compatibility, Format, Schema, Strictness};
//!
//! let parse = |text| Schema::parse(Format::Protobuf, text, &[]);
//! let old = parse("syntax = 'proto3'; message Order { int64 id = 1; }")?;
//! let new = parse("syntax = 'proto3'; message Order { string id = 1; }")?;
//!
//! let value = old.codec(&[])?.encode(br#"{"id": 7}"#)?;
//! assert_eq!(new.codec(&[])?.validate(&value).unwrap_err().path(), "$.id");
//!
//! let changes = new.check(&[old], Compatibility::Backward, Strictness::Lenient);
//! assert_eq!(changes[0].path, "Order.id");
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! Start with [`Schema`]. Parsing and comparing large schemas can take seconds, so a server calls them on a blocking
//! pool. Verdicts and normalized forms may change with a library upgrade, so a state machine must not compute them.
//!
//! Schemas and values come from clients, and a panic or a stack overflow ends the process. Input is therefore checked before
//! a library sees it, and work is limited by counting steps, so that results do not depend on the machine.
//!
//! These public test cases were converted to calls of this crate. They are not in the repository.
//!
//! | Cases | Agreement | Differences |
//! | --- | --- | --- |
//! | Apicurio Registry `b40e017382`, `compatibility-test-data.json` for JSON Schema, both directions | 136 of 145 in strict mode, 131 by default | In strict mode, 4 change only `contentEncoding` or `contentMediaType`. In 3, both schemas accept the same values. In 2, Apicurio accepts a change to `oneOf` that rejects old values |
//! | The same for Avro | 4 of 4 | |
//! | Apache Avro `87212a6d47`, the pairs in `TestSchemaCompatibility*.java` | 132 of 132 | |
//! | buf `c9a5b2656`, `bufcheck/testdata/breaking`, ten `WIRE` rules | 126 of 127 elements, and no additional ones | One is the type of a custom option. Another 36 findings are in files with editions |
//! | JSON Schema Test Suite `44401e0c`, required tests of five drafts | 4,669 of 4,942 | The other schemas are refused: conditional `unevaluated` keywords, dynamic references and meta-schema references |
//!
//! # Invariants
//!
//! - The crate does no I/O. The caller supplies every [`Reference`] (`tests::refused`).
//! - Recursion and work are bounded for every schema and value (`tests::bounds`).
//! - A reader that is reported compatible accepts the writer's values, as [`Strictness`] defines them. An undecided
//!   comparison is reported as a breaking change (`tests::property`).

mod schema;

mod bundle;
mod codec;
mod compatibility;
mod error;
pub mod limits;
mod source;
pub mod value;
pub mod wire;

mod avro;
mod json;
mod protobuf;

mod cursor;
mod decimal;
mod document;
mod exact;
#[cfg(test)]
mod tests;

pub use bundle::Bundle;
pub use codec::{Codec, Style, Times};
pub use compatibility::{BreakingChange, Compatibility, Direction, Strictness};
pub use error::{ParseError, Position, ValueError};
pub use schema::{Fingerprint, Format, Schema};
pub use source::Reference;
