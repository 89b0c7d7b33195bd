//! Encodes a line such as `DeleteGroups version=2 #groups_names=2 groups_names=a groups_names=b` by its API's layout.
//!
//! A field takes the next unused value with its name, or else that in `seeds/kafka_defaults.txt`. Values are percent-encoded.
//! `#NAME` is the length of an array. Without a value, a number is 0, a string is `null`, and an array has one element.

use super::variables::Variables;
use crate::fixture::package_path;
use bytes::BufMut;
use flotilla_kafka::{Field, Kind, RequestLayout, request_layouts};
use flotilla_types::record::kafka::{Builder, Codec, testing};
use kafka_protocol::messages::ApiKey;
use percent_encoding::percent_decode_str;
use prost::encoding::encode_varint;
use std::collections::BTreeMap;
use std::sync::LazyLock;

const ELEMENTS_MAX: usize = 300;
/// Beyond this size of a request, its arrays are empty.
const REQUEST_MAX_BYTES: usize = 64 << 10;
/// The position and the size of numbers in the header of a batch, from its magic byte.
const BATCH_FIELDS: [(&str, usize, usize); 3] =
    [("batch_producer_id", 27, 8), ("batch_epoch", 35, 2), ("batch_sequence", 37, 4)];
/// The position of the low byte of a batch's attributes.
const BATCH_ATTRIBUTES: usize = 6;

static DEFAULTS: LazyLock<BTreeMap<String, String>> = LazyLock::new(|| {
    let text =
        std::fs::read_to_string(package_path("seeds/kafka_defaults.txt")).expect("the file is readable");
    pairs(&text).map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
});

pub(super) struct Request {
    pub key: ApiKey,
    pub version: i16,
    /// Without the size prefix.
    pub frame: Vec<u8>,
    pub has_response: bool,
    /// The line with a value for every field.
    line: String,
}

/// `None` if the line does not start with the name of an API.
pub(super) fn encode(line: &str, correlation_id: i32, variables: &Variables) -> Option<Request> {
    let api = api(line)?;
    let mut encoder = Encoder {
        request: Request {
            key: api.key,
            version: 0,
            frame: Vec::new(),
            has_response: true,
            line: api.name.to_owned(),
        },
        unused: pairs(line).collect(),
        variables,
        is_flexible: false,
    };
    let version = encoder.take("version", "").parse::<i16>().unwrap_or(*api.versions.end());
    encoder.request.version = version;
    encoder.request.frame.put_i16(api.key as i16);
    encoder.request.frame.put_i16(version);
    encoder.request.frame.put_i32(correlation_id);
    encoder.value("client_id", Kind::Text);
    encoder.is_flexible = api.key.request_header_version(version) >= 2;
    encoder.fields(&[]);
    encoder.fields(api.fields);
    Some(encoder.request)
}

/// The number of versions that [`with_all_fields`] can select.
pub(super) fn version_count(line: &str) -> usize {
    api(line).filter(|_| !line.contains(" version=")).map_or(1, |api| api.versions.count())
}

/// Adds a version and the defaults, so that mutations can change them.
pub(super) fn with_all_fields(line: &str, round: usize) -> String {
    let version = api(line).and_then(|api| api.versions.rev().cycle().nth(round)).unwrap_or_default();
    let request = encode(&format!("{line} version={version}"), 0, &Variables::default());
    request.map_or_else(|| line.to_owned(), |request| request.line)
}

fn api(line: &str) -> Option<RequestLayout> {
    let name = line.split(' ').next()?;
    request_layouts().find(|api| api.name == name)
}

fn pairs(text: &str) -> impl Iterator<Item = (&str, &str)> {
    text.split_ascii_whitespace().filter_map(|pair| pair.split_once('='))
}

struct Encoder<'a> {
    request: Request,
    unused: Vec<(&'a str, &'a str)>,
    variables: &'a Variables,
    is_flexible: bool,
}

impl Encoder<'_> {
    fn fields(&mut self, fields: &[Field]) {
        let (version, mut tagged) = (self.request.version, Vec::new());
        for field in fields.iter().filter(|field| field.is_in(version)) {
            let start = self.request.frame.len();
            self.value(field.name, field.kind);
            if let Some(tag) = field.tag {
                tagged.push((tag, self.request.frame.split_off(start)));
            }
        }
        if self.is_flexible {
            encode_varint(tagged.len() as u64, &mut self.request.frame);
            for (tag, value) in tagged {
                encode_varint(tag as u64, &mut self.request.frame);
                encode_varint(value.len() as u64, &mut self.request.frame);
                self.request.frame.extend(value);
            }
        }
    }

    fn value(&mut self, name: &str, kind: Kind) {
        match kind {
            Kind::Fixed(size) => {
                let number = self.number(name);
                self.request.has_response &= name != "acks" || number as i16 != 0;
                self.request.frame.put_slice(&number.to_be_bytes()[16 - size..]);
            }
            Kind::Text | Kind::Blob => {
                let bytes =
                    self.bytes(name).map(|bytes| if bytes == b"batch" { self.batch() } else { bytes });
                self.length(bytes.as_ref().map(Vec::len), if matches!(kind, Kind::Text) { 2 } else { 4 });
                self.request.frame.extend(bytes.unwrap_or_default());
            }
            Kind::Array(element) => self.array(name, *element),
            Kind::Structs(fields) => self.array(name, Kind::Struct(fields)),
            Kind::Struct(fields) => self.fields(fields),
        }
    }

    fn array(&mut self, name: &str, element: Kind) {
        let limit = if self.request.frame.len() < REQUEST_MAX_BYTES { ELEMENTS_MAX } else { 0 };
        let count = self.take(&format!("#{name}"), "1").parse::<usize>().ok().map(|count| count.min(limit));
        self.length(count, 4);
        for _ in 0..count.unwrap_or(0) {
            self.value(name, element);
        }
    }

    fn length(&mut self, length: Option<usize>, size: usize) {
        let length = length.map_or(-1, |length| length as i64);
        if self.is_flexible {
            encode_varint((length + 1) as u64, &mut self.request.frame);
        } else {
            self.request.frame.put_int(length, size);
        }
    }

    /// The value `batch` is a record batch with fields of its own, and a valid CRC.
    fn batch(&mut self) -> Vec<u8> {
        let mut builder = Builder::new(self.number("batch_timestamp") as i64);
        let (key, value) = (self.bytes("record_key"), self.bytes("record_value"));
        let (header, content) = (self.bytes("header_name").unwrap_or_default(), self.bytes("header_value"));
        let (headers, delta) =
            ([(header.as_slice(), content.as_deref())], self.number("timestamp_delta") as i64);
        for index in 0..self.number("record_count").clamp(0, 8) as u32 {
            builder.push(index, delta, key.as_deref(), value.as_deref(), &headers);
        }
        let codec = Codec::ALL[self.number("batch_codec") as usize % Codec::ALL.len()];
        let mut body = testing::compressed(&builder.finish(), codec);
        body[BATCH_ATTRIBUTES] |= self.number("batch_attributes") as u8;
        for (name, at, size) in BATCH_FIELDS {
            body[at..at + size].copy_from_slice(&self.number(name).to_be_bytes()[16 - size..]);
        }
        testing::framed(&testing::with_valid_crc(&body)).to_vec()
    }

    /// An integer, or the bits of a floating-point number.
    fn number(&mut self, name: &str) -> i128 {
        let text = self.take(name, "0");
        text.parse::<i128>().unwrap_or_else(|_| i128::from(text.parse::<f64>().unwrap_or_default().to_bits()))
    }

    fn bytes(&mut self, name: &str) -> Option<Vec<u8>> {
        let text = self.take(name, "null");
        (text != "null").then(|| percent_decode_str(&text).collect())
    }

    fn take(&mut self, name: &str, fallback: &str) -> String {
        let text = match self.unused.iter().position(|(other, _)| *other == name) {
            Some(index) => self.unused.remove(index).1,
            None => DEFAULTS.get(name).map_or(fallback, String::as_str),
        };
        self.request.line.extend([" ", name, "=", text]);
        self.variables.expand(text)
    }
}
