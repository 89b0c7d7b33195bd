//! Whom a certificate names, as Kafka writes it: `CN=billing,O=Example`.
//!
//! The principal is the full subject, so Kafka's ACLs can be reused. With only the common name, two organizations could issue
//! the same principal, or that of a token. A subject without a common name often identifies a whole organization, so the
//! first URI or email address is used instead, as in SPIFFE.
//!
//! ACLs store principals as strings, so the format must never change. `x509-parser` formats names differently, and its
//! `X509Name` ends at the first malformed component, which could make two subjects equal. The subject is therefore read with
//! its DER parser, and formatted here according to RFC 2253.

use crate::certificate::parse;
use flotilla_types::principal;
use std::fmt::Write as _;
use x509_parser::asn1_rs::{Any, Class, FromDer as _, Tag};
use x509_parser::certificate::X509Certificate;
use x509_parser::nom::Offset;
use x509_parser::oid_registry::OID_X509_EXT_SUBJECT_ALT_NAME;

const COMMON_NAME: &[u8] = &[0x55, 4, 3];

/// The kinds of attributes that RFC 2253 writes with a word, by their encoded identifiers.
const WORDS: [(&[u8], &str); 9] = [
    (COMMON_NAME, "CN"),
    (&[0x55, 4, 6], "C"),
    (&[0x55, 4, 7], "L"),
    (&[0x55, 4, 8], "ST"),
    (&[0x55, 4, 9], "STREET"),
    (&[0x55, 4, 10], "O"),
    (&[0x55, 4, 11], "OU"),
    (&[9, 0x92, 0x26, 0x89, 0x93, 0xf2, 0x2c, 100, 1, 1], "UID"),
    (&[9, 0x92, 0x26, 0x89, 0x93, 0xf2, 0x2c, 100, 1, 25], "DC"),
];

/// The string types that are written as text.
const TEXT: [Tag; 3] = [Tag::Utf8String, Tag::PrintableString, Tag::Ia5String];
/// The tags of `rfc822Name` and `uniformResourceIdentifier` in a subject alternative name.
const EMAIL_OR_URI: [Tag; 2] = [Tag(1), Tag(6)];

/// The principal of a certificate that was verified: its subject, or its first URI or email address where the subject
/// has no common name. `None` if it names nobody whom rules could name.
pub(crate) fn of(certificate: &[u8]) -> Option<String> {
    let parsed = parse(certificate)?;
    // `X509Name` silently ends at the first empty or malformed RDN, which rustls accepts. A truncated subject could be
    // another client's principal, so the subject is read from its encoding.
    let start = <[u8] as Offset>::offset(certificate, parsed.subject().as_raw());
    let (subject, _) = elements(certificate.get(start..)?).next()?;
    let name =
        distinguished(subject.data).and_then(|(name, has_common_name)| has_common_name.then_some(name));
    let name = name.or_else(|| alternative(&parsed));
    name.filter(|name| principal::check(name).is_ok())
}

/// Formats the contents of a subject or issuer for messages.
pub(crate) fn display(name: &[u8]) -> String {
    distinguished(name).map(|(name, _)| name).unwrap_or_default()
}

/// The subject in RFC 2253 order, most specific RDN first, and whether it has a common name.
fn distinguished(subject: &[u8]) -> Option<(String, bool)> {
    let mut has_common_name = false;
    let mut rdns = Vec::new();
    for (rdn, _) in elements(subject) {
        let mut attributes = Vec::new();
        for (attribute, _) in elements(rdn.data) {
            let mut fields = elements(attribute.data);
            let ((oid, _), (value, encoded)) = (fields.next()?, fields.next()?);
            has_common_name |= oid.data == COMMON_NAME;
            attributes.push(format_attribute(oid.data, &value, encoded));
        }
        rdns.push(attributes.join("+"));
    }
    rdns.reverse();
    Some((rdns.join(","), has_common_name))
}

/// The first URI or email address among the subject alternative names. Malformed names of other types are ignored.
fn alternative(certificate: &X509Certificate<'_>) -> Option<String> {
    let extension =
        certificate.extensions().iter().find(|extension| extension.oid == OID_X509_EXT_SUBJECT_ALT_NAME)?;
    let (names, _) = elements(extension.value).next()?;
    let (name, _) =
        elements(names.data).find(|(name, _)| is_primitive(name, Class::ContextSpecific, &EMAIL_OR_URI))?;
    String::from_utf8(name.data.to_vec()).ok()
}

/// Formats an attribute as `CN=billing`. The value is in hex if it is not text or its type has no keyword.
fn format_attribute(oid: &[u8], value: &Any<'_>, encoded: &[u8]) -> String {
    let keyword = WORDS.iter().find(|(id, _)| *id == oid).map(|(_, keyword)| *keyword);
    let text = std::str::from_utf8(value.data).ok().filter(|_| is_primitive(value, Class::Universal, &TEXT));
    match (keyword, text) {
        (Some(keyword), Some(text)) => format!("{keyword}={}", escaped(text)),
        _ => {
            let mut out = keyword.map_or_else(|| dotted(oid), str::to_owned) + "=#";
            encoded.iter().for_each(|byte| _ = write!(out, "{byte:02x}"));
            out
        }
    }
}

/// Text in which nothing can be taken for the end of the value, and all is visible ASCII.
fn escaped(text: &str) -> String {
    let mut out = String::new();
    for (place, byte) in text.bytes().enumerate() {
        let is_first_or_last = place == 0 || place + 1 == text.len();
        match byte {
            b',' | b'+' | b'"' | b'\\' | b'<' | b'>' | b';' => out.extend(['\\', char::from(byte)]),
            b' ' | b'#' if is_first_or_last => _ = write!(out, "\\{byte:02X}"),
            b' '..=b'~' => out.push(char::from(byte)),
            _ => _ = write!(out, "\\{byte:02X}"),
        }
    }
    out
}

/// Formats an OID as `1.2.840.113549.1.9.1`. `Oid::to_id_string` would change principals: it misprints `2.999`.
pub(crate) fn dotted(id: &[u8]) -> String {
    let mut numbers = Vec::new();
    let mut number = 0_u64;
    for byte in id {
        number = (number << 7) | u64::from(byte & 0x7f);
        if byte & 0x80 == 0 {
            numbers.push(std::mem::take(&mut number));
        }
    }
    // The first one stands for two.
    if let Some(first) = numbers.first_mut() {
        let root = (*first / 40).min(2);
        *first -= root * 40;
        numbers.insert(0, root);
    }
    numbers.iter().map(u64::to_string).collect::<Vec<_>>().join(".")
}

fn is_primitive(element: &Any<'_>, class: Class, tags: &[Tag]) -> bool {
    element.class() == class && !element.header.is_constructed() && tags.contains(&element.tag())
}

/// Consecutive DER elements, each with its complete encoding, up to the first malformed one.
pub(crate) fn elements(mut input: &[u8]) -> impl Iterator<Item = (Any<'_>, &[u8])> {
    std::iter::from_fn(move || {
        let (rest, element) = Any::from_der(input).ok()?;
        let encoded = &input[..input.len() - rest.len()];
        input = rest;
        Some((element, encoded))
    })
}

#[cfg(test)]
mod tests;
