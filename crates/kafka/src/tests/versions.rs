//! Checks the layout and the handler of every advertised version.

use super::start;
use crate::api::{APIS, Api};
use crate::guard::{ELEMENTS_MAX, Field, Kind};
use crate::output::put_varint;
use crate::{ConnectionError, validate_request};
use bytes::{Buf, BufMut};
use kafka_protocol::messages::ApiVersionsRequest;
use std::ops::Range;

/// A request with every field of a layout, two elements in each array, and an unknown tag in each struct.
#[derive(Default)]
struct Sample {
    bytes: Vec<u8>,
    /// The position of each length prefix.
    lengths: Vec<Range<usize>>,
    version: i16,
    is_flexible: bool,
    /// Every byte of every number.
    fill: u8,
}

impl Sample {
    fn new(api: &Api, version: i16, fill: u8) -> Self {
        let mut sample = Self { version, is_flexible: api.is_flexible(version), fill, ..Self::default() };
        sample.bytes.put_i16(api.key as i16);
        sample.bytes.put_i16(version);
        sample.bytes.put_slice(b"\0\0\0\x07\0\x01c");
        sample.fields(&[]);
        sample.fields(api.layout);
        sample
    }

    fn fields(&mut self, fields: &[Field]) {
        let mut tagged = Vec::new();
        for field in fields {
            match field.tag {
                _ if !field.is_in(self.version) => {}
                None => self.value(field.kind),
                Some(tag) => {
                    let mut value = Self { bytes: Vec::new(), lengths: Vec::new(), ..*self };
                    value.value(field.kind);
                    tagged.push((tag, value.bytes));
                }
            }
        }
        if self.is_flexible {
            tagged.push((99, vec![1, 2]));
            self.prefix(tagged.len(), 1);
            for (tag, value) in tagged {
                put_varint(&mut self.bytes, tag);
                self.prefix(value.len(), 1);
                self.bytes.extend(value);
            }
        }
    }

    fn value(&mut self, kind: Kind) {
        let length = if matches!(kind, Kind::Text | Kind::Blob) { super::TOPIC.len() } else { 2 };
        match kind {
            Kind::Fixed(_) | Kind::Struct(_) => {}
            _ if self.is_flexible => self.prefix(length + 1, 1),
            Kind::Text => self.prefix(length, 2),
            _ => self.prefix(length, 4),
        }
        match kind {
            Kind::Fixed(size) => self.bytes.put_bytes(self.fill, size),
            Kind::Text | Kind::Blob => self.bytes.put_slice(super::TOPIC.as_bytes()),
            Kind::Array(element) => (0..length).for_each(|_| self.value(*element)),
            Kind::Structs(fields) => (0..length).for_each(|_| self.fields(fields)),
            Kind::Struct(fields) => self.fields(fields),
        }
    }

    fn prefix(&mut self, value: usize, size: usize) {
        self.lengths.push(self.bytes.len()..self.bytes.len() + size);
        self.bytes.put_uint(value as u64, size);
    }
}

fn all_versions() -> impl Iterator<Item = (&'static Api, i16)> {
    APIS.iter().flat_map(|api| api.versions.clone().map(move |version| (api, version)))
}

fn is_rejected(frame: Vec<u8>) -> bool {
    matches!(
        validate_request(frame.into()),
        Err(ConnectionError::Malformed(_) | ConnectionError::TooLarge { .. })
    )
}

#[test]
fn layouts_match_the_decoder_and_false_lengths_are_rejected() {
    for (api, version) in all_versions() {
        println!("{} {version}", api.name);
        let Sample { bytes, lengths, .. } = Sample::new(api, version, 0);
        validate_request(bytes.clone().into()).unwrap();
        validate_request([&bytes[..], b"trailing"].concat().into()).unwrap();
        for end in 0..bytes.len() {
            assert!(is_rejected(bytes[..end].to_vec()), "truncated at {end}");
        }
        for at in lengths {
            let huge: &[u8] =
                if at.len() == 1 { b"\xff\xff\xff\xff\x0f" } else { &b"\x7f\xff\xff\xff"[..at.len()] };
            assert!(is_rejected([&bytes[..at.start], huge, &bytes[at.end..]].concat()), "length at {at:?}");
        }
    }
}

#[test]
fn the_number_of_elements_is_limited() {
    for count in [ELEMENTS_MAX, ELEMENTS_MAX + 1] {
        // Metadata version 1, with empty topic names.
        let mut frame = b"\0\x03\0\x01\0\0\0\x07\xff\xff".to_vec();
        frame.put_u32(count as u32);
        frame.put_bytes(0, 2 * count);
        assert_eq!(is_rejected(frame), count > ELEMENTS_MAX);
    }
}

#[tokio::test(start_paused = true)]
async fn every_version_responds_to_extreme_numbers() {
    let (_node, mut client) = start().await;
    for (api, version) in all_versions() {
        for fill in [0, 1, 0x7f, 0x80, 0xff] {
            // A request with acks=0 has no response.
            if (api.name, fill) != ("Produce", 0) {
                println!("{} {version} {fill}", api.name);
                client.write_frame(&Sample::new(api, version, fill).bytes).await;
                assert_eq!(client.read_frame().await.get_i32(), 7);
            }
            // A failed SASL exchange closes the connection.
            if api.is_sasl() {
                client = client.another();
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_unknown_version_of_api_versions_gets_the_supported_ranges() {
    let (_node, mut client) = start().await;
    client.write_frame(b"\0\x12\0\x63\0\0\0\x07 an unknown header").await;
    let rejected = client.receive::<ApiVersionsRequest>(0, 7).await;
    let accepted = client.call(4, &ApiVersionsRequest::default()).await;
    assert_eq!((rejected.error_code, accepted.error_code), (35, 0));
    assert_eq!(rejected.api_keys, accepted.api_keys);
    let ranges: Vec<_> =
        accepted.api_keys.iter().map(|api| (api.api_key, api.min_version, api.max_version)).collect();
    assert_eq!(
        ranges,
        [
            (0, 0, 11),
            (1, 4, 16),
            (2, 1, 7),
            (3, 0, 12),
            (10, 0, 6),
            (8, 2, 9),
            (9, 1, 9),
            (11, 0, 9),
            (12, 0, 4),
            (13, 0, 5),
            (14, 0, 5),
            (68, 0, 1),
            (69, 0, 1),
            (15, 0, 5),
            (16, 0, 5),
            (42, 0, 2),
            (47, 0, 0),
            (18, 0, 4),
            (17, 0, 1),
            (36, 0, 2),
            (22, 0, 4),
            (23, 2, 4),
            (24, 0, 3),
            (25, 0, 3),
            (26, 0, 3),
            (28, 0, 3),
            (61, 0, 0),
            (65, 0, 0),
            (66, 0, 1),
            (19, 2, 7),
            (20, 1, 6),
            (21, 0, 2),
            (32, 1, 4),
            (33, 0, 2),
            (37, 0, 3),
            (44, 0, 1),
            (60, 0, 1),
            (49, 0, 1),
            (45, 0, 1),
            (51, 0, 0),
            (30, 1, 3),
            (31, 1, 3),
            (29, 1, 3),
            (48, 0, 1),
            (35, 1, 4),
            (55, 0, 2),
            (50, 0, 0),
            (43, 0, 2),
            (46, 0, 0),
            (76, 1, 1),
            (77, 1, 1),
            (78, 1, 2),
            (79, 1, 2),
            (90, 0, 1),
            (91, 0, 0),
            (92, 0, 0),
        ]
    );
}
