//! Checks the lengths in a request before it is decoded.
//!
//! `kafka-protocol` allocates as many elements as an array declares, so a request of a few bytes could abort the process.
//! The guard walks the request by a table of its fields, and allocates nothing.
//!
//! A request has at most 100,000 elements. A test compares the tables with the decoder for every supported version. The
//! library's record type is not used, because it drops repeated header keys.

use crate::connection_error::ConnectionError;

/// The limit on all array elements and tagged fields of a request together.
pub(crate) const ELEMENTS_MAX: usize = 100_000;
/// Kafka applies this limit to compact strings too.
const STRING_MAX_BYTES: usize = i16::MAX as usize;

/// The encoding of a field. The decoder checks whether it may be null.
#[derive(Clone, Copy)]
pub enum Kind {
    /// A number, boolean or UUID of this many bytes.
    Fixed(usize),
    /// A string.
    Text,
    /// Bytes or records.
    Blob,
    /// An array of numbers or strings.
    Array(&'static Kind),
    /// An array of structs.
    Structs(&'static [Field]),
    /// One struct.
    Struct(&'static [Field]),
}

/// A field in a range of versions.
#[derive(Clone, Copy)]
pub struct Field {
    /// The name in error messages.
    pub name: &'static str,
    /// The encoding.
    pub kind: Kind,
    /// The tag, if it is a tagged field.
    pub tag: Option<usize>,
    since: i16,
    until: i16,
}

/// A field that all versions have.
pub(crate) const fn field(name: &'static str, kind: Kind) -> Field {
    Field { name, kind, tag: None, since: 0, until: i16::MAX }
}

impl Field {
    pub(crate) const fn since(self, since: i16) -> Self {
        Self { since, ..self }
    }

    /// Sets the last version that has the field.
    pub(crate) const fn until(self, until: i16) -> Self {
        Self { until, ..self }
    }

    /// A layout must list every tag that the decoder knows, because the decoder ignores the declared size of those.
    pub(crate) const fn tagged(self, tag: usize) -> Self {
        Self { tag: Some(tag), ..self }
    }

    /// Whether a version has the field.
    pub fn is_in(&self, version: i16) -> bool {
        (self.since..=self.until).contains(&version)
    }
}

/// A position in a request.
pub(crate) struct Guard<'a> {
    rest: &'a [u8],
    version: i16,
    is_flexible: bool,
    elements: usize,
    /// The current field, for error messages.
    name: &'static str,
}

impl<'a> Guard<'a> {
    /// `rest` starts after the correlation id.
    pub fn new(rest: &'a [u8], version: i16, is_flexible: bool) -> Self {
        Self { rest, version, is_flexible, elements: 0, name: "header" }
    }

    /// Returns the client id, the body and its number of elements. Like Kafka, it ignores bytes after the body, which some clients send.
    pub fn check(mut self, layout: &[Field]) -> Result<(&'a [u8], &'a [u8], usize), ConnectionError> {
        // The client id is not a compact string in any version.
        let length = i16::from_be_bytes(self.fixed()?);
        let client_id = self.take(length.max(0) as usize)?;
        self.fields(&[])?;
        let body = self.rest;
        self.fields(layout)?;
        Ok((client_id, &body[..body.len() - self.rest.len()], self.elements))
    }

    fn fields(&mut self, fields: &[Field]) -> Result<(), ConnectionError> {
        let version = self.version;
        for field in fields.iter().filter(|field| field.tag.is_none() && field.is_in(version)) {
            self.name = field.name;
            self.value(field.kind)?;
        }
        self.name = "tagged field";
        let tags = if self.is_flexible { self.varint()? } else { 0 };
        self.count(tags)?;
        for _ in 0..tags {
            let (tag, size) = (self.varint()?, self.varint()?);
            let value = self.take(size)?;
            if let Some(field) = fields.iter().find(|field| field.tag == Some(tag) && field.is_in(version)) {
                let after = std::mem::replace(&mut self.rest, value);
                self.value(field.kind)?;
                if !self.rest.is_empty() {
                    return Err(self.malformed("is shorter than its declared size"));
                }
                self.rest = after;
            }
        }
        Ok(())
    }

    fn value(&mut self, kind: Kind) -> Result<(), ConnectionError> {
        let length = self.length(kind)?;
        match kind {
            Kind::Text if length > STRING_MAX_BYTES => {
                Err(self.malformed(&format!("has {length} bytes, limit {STRING_MAX_BYTES}")))
            }
            Kind::Fixed(_) | Kind::Text | Kind::Blob => self.take(length).map(|_| ()),
            Kind::Array(element) => self.elements(length, *element),
            Kind::Structs(fields) => self.elements(length, Kind::Struct(fields)),
            Kind::Struct(fields) => self.fields(fields),
        }
    }

    /// Reads the length prefix, if the kind has one. The length of null is 0.
    fn length(&mut self, kind: Kind) -> Result<usize, ConnectionError> {
        let length = match kind {
            Kind::Fixed(size) => return Ok(size),
            Kind::Struct(_) => return Ok(0),
            _ if self.is_flexible => return Ok(self.varint()?.saturating_sub(1)),
            Kind::Text => i32::from(i16::from_be_bytes(self.fixed()?)),
            _ => i32::from_be_bytes(self.fixed()?),
        };
        if length < -1 { Err(self.malformed("has a negative length")) } else { Ok(length.max(0) as usize) }
    }

    fn elements(&mut self, count: usize, kind: Kind) -> Result<(), ConnectionError> {
        self.count(count)?;
        (0..count).try_for_each(|_| self.value(kind))
    }

    fn count(&mut self, elements: usize) -> Result<(), ConnectionError> {
        self.elements = self.elements.saturating_add(elements);
        if self.elements > ELEMENTS_MAX {
            return Err(ConnectionError::TooLarge {
                size: self.elements,
                unit: "elements",
                limit: ELEMENTS_MAX,
            });
        }
        Ok(())
    }

    fn varint(&mut self) -> Result<usize, ConnectionError> {
        let mut value = 0u64;
        for shift in [0, 7, 14, 21, 28] {
            let [byte] = self.fixed::<1>()?;
            value |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 && u32::try_from(value).is_ok() {
                return Ok(value as usize);
            }
        }
        Err(self.malformed("has a varint of more than 32 bits"))
    }

    fn fixed<const N: usize>(&mut self) -> Result<[u8; N], ConnectionError> {
        let mut bytes = [0; N];
        bytes.copy_from_slice(self.take(N)?);
        Ok(bytes)
    }

    fn take(&mut self, size: usize) -> Result<&'a [u8], ConnectionError> {
        let Some((taken, rest)) = self.rest.split_at_checked(size) else {
            return Err(self.malformed(&format!("needs {size} bytes, but {} remain", self.rest.len())));
        };
        self.rest = rest;
        Ok(taken)
    }

    fn malformed(&self, problem: &str) -> ConnectionError {
        ConnectionError::Malformed(format!("{} {problem}", self.name))
    }
}
