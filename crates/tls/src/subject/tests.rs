//! The principal, key usage and expiry that are read from a certificate.

use super::*;
use crate::certificate::{end_of, has_extended_key_usage};
use rcgen::{CertificateParams, DistinguishedName, DnType, KeyPair, SanType};
use rustls::pki_types::CertificateDer;
use rustls::server::ParsedCertificate;

/// The principal of a certificate with this subject and these other names.
fn named(subject: &[(DnType, &str)], others: Vec<SanType>) -> Option<String> {
    let mut params = CertificateParams::new(Vec::<String>::new()).unwrap();
    params.distinguished_name = DistinguishedName::new();
    for (kind, value) in subject {
        params.distinguished_name.push(kind.clone(), *value);
    }
    params.subject_alt_names = others;
    of(params.self_signed(&KeyPair::generate().unwrap()).unwrap().der())
}

#[test]
fn a_subject_is_written_as_kafka_does() {
    let country = (DnType::CountryName, "DE");
    let whole = [country.clone(), (DnType::OrganizationName, "Example, Ltd"), (DnType::CommonName, "a b")];
    assert_eq!(named(&whole, Vec::new()).unwrap(), r"CN=a b,O=Example\, Ltd,C=DE");
    let address = DnType::CustomDnType(vec![1, 2, 840, 113549, 1, 9, 1]);
    let names = [(DnType::CommonName, " é"), (address, "a")];
    assert_eq!(named(&names, Vec::new()).unwrap(), r"1.2.840.113549.1.9.1=#0c0161,CN=\20\C3\A9");
    let long = "x".repeat(300);
    assert_eq!(named(&[(DnType::CommonName, long.as_str())], Vec::new()), None, "no rule can name it");
    assert_eq!(named(&[country], Vec::new()), None, "many share it");
}

#[test]
fn without_a_common_name_the_first_uri_or_address_counts() {
    let uri = || SanType::URI("spiffe://example/billing".try_into().unwrap());
    let others = || vec![SanType::DnsName("a.example".try_into().unwrap()), uri()];
    let organisation = (DnType::OrganizationName, "Example");
    assert_eq!(named(&[organisation], others()).as_deref(), Some("spiffe://example/billing"));
    let address = SanType::Rfc822Name("billing@a.example".try_into().unwrap());
    assert_eq!(named(&[], vec![address, uri()]).as_deref(), Some("billing@a.example"));
    assert_eq!(named(&[(DnType::CommonName, "a")], others()).as_deref(), Some("CN=a"));
}

#[test]
fn what_is_damaged_names_nobody() {
    for damaged in
        [&[][..], &[0x30], &[0x30, 0x84, 0xff, 0xff, 0xff, 0xff], &[0x30, 0x80, 0, 0], &[0x30, 2, 0x30, 0]]
    {
        assert_eq!((of(damaged), has_extended_key_usage(damaged)), (None, false));
    }
}

const ORGANIZATION: &[u8] = &[0x55, 4, 10];
const ALTERNATIVE_NAMES: &[u8] = &[0x55, 29, 17];
const VALIDITY: [&str; 2] = ["200101000000Z", "300101000000Z"];

fn der(tag: u8, content: &[u8]) -> Vec<u8> {
    let header = match u16::try_from(content.len()).unwrap().to_be_bytes() {
        [0, short @ 0..=0x7f] => vec![tag, short],
        [0, low] => vec![tag, 0x81, low],
        [high, low] => vec![tag, 0x82, high, low],
    };
    [header.as_slice(), content].concat()
}

fn sequence(items: &[Vec<u8>]) -> Vec<u8> {
    der(0x30, &items.concat())
}

fn attribute(oid: &[u8], tag: u8, value: &[u8]) -> Vec<u8> {
    sequence(&[der(6, oid), der(tag, value)])
}

fn rdn(oid: &[u8], tag: u8, value: &[u8]) -> Vec<u8> {
    der(0x31, &attribute(oid, tag, value))
}

fn extension(oid: &[u8], value: &[u8]) -> Vec<u8> {
    sequence(&[der(6, oid), der(4, value)])
}

/// An unsigned certificate that rustls can parse. Its subject is also its issuer.
fn encode(subject: &[Vec<u8>], validity: [&str; 2], extensions: &[Vec<u8>]) -> CertificateDer<'static> {
    let ed25519 = sequence(&[der(6, &[0x2b, 101, 112])]);
    let time = |text: &str| der(if text.len() == 13 { 0x17 } else { 0x18 }, text.as_bytes());
    let signed = sequence(&[
        der(0xa0, &der(2, &[2])),
        // A negative serial number that is too long.
        der(2, &[0x80; 24]),
        ed25519.clone(),
        sequence(subject),
        sequence(&validity.map(time)),
        sequence(subject),
        sequence(&[ed25519.clone(), der(3, &[0; 33])]),
        der(0xa3, &sequence(extensions)),
    ]);
    let certificate = CertificateDer::from(sequence(&[signed, ed25519, der(3, &[0; 65])]));
    assert_eq!(ParsedCertificate::try_from(&certificate).err(), None);
    certificate
}

/// ACLs store these strings, so they must never change.
#[test]
fn principals_of_unusual_subjects_are_stable() {
    let name = |tag: u8, value: &[u8]| rdn(COMMON_NAME, tag, value);
    let (a, b) = (attribute(COMMON_NAME, 0x0c, b"a"), attribute(ORGANIZATION, 0x0c, b"b"));
    let with = |other: Vec<u8>| vec![der(0x31, &a), other];
    let keywords: Vec<Vec<u8>> = WORDS.iter().map(|(oid, _)| rdn(oid, 0x13, b"x")).collect();
    let cases = [
        (keywords, Some("DC=x,UID=x,OU=x,O=x,STREET=x,ST=x,L=x,C=x,CN=x")),
        (Vec::new(), None),
        (with(name(0x0c, b"b")), Some("CN=b,CN=a")),
        // A multi-valued RDN keeps its encoded order.
        (vec![der(0x31, &[a.as_slice(), b.as_slice()].concat())], Some("CN=a+O=b")),
        (vec![der(0x31, &[b.as_slice(), a.as_slice()].concat())], Some("O=b+CN=a")),
        // IA5String, and PrintableString outside its character set.
        (vec![name(0x16, b"a@b")], Some("CN=a@b")),
        (vec![name(0x13, b"*_@")], Some("CN=*_@")),
        // BMPString, TeletexString, UniversalString and NumericString.
        (vec![name(0x1e, b"\0a")], Some("CN=#1e020061")),
        (vec![name(0x14, b"a")], Some("CN=#140161")),
        (vec![name(0x1c, b"\0\0\0a")], Some("CN=#1c0400000061")),
        (vec![name(0x12, b"1")], Some("CN=#120131")),
        // Invalid UTF-8, and the tag number of UTF8String in other forms.
        (vec![name(0x0c, b"\xff")], Some("CN=#0c01ff")),
        (vec![name(0x8c, b"a")], Some("CN=#8c0161")),
        (vec![name(0x2c, b"\x0c\x01a")], Some("CN=#2c030c0161")),
        // Escapes.
        (vec![name(0x0c, b"")], Some("CN=")),
        (vec![name(0x0c, br#",+"\<>;="#)], Some(r#"CN=\,\+\"\\\<\>\;="#)),
        (vec![name(0x0c, b"#a# b ")], Some(r"CN=\23a# b\20")),
        (vec![name(0x0c, b"a\0\n\x7f#")], Some(r"CN=a\00\0A\7F\23")),
        // OIDs without a keyword. An arc is reduced to 64 bits.
        (with(rdn(&[0x55, 4, 5], 0x13, b"7")), Some("2.5.4.5=#130137,CN=a")),
        (with(rdn(&[0x88, 0x37, 1], 0x0c, b"b")), Some("2.999.1=#0c0162,CN=a")),
        (with(rdn(b"\x69\x82\x80\x80\x80\x80\x80\x80\x80\x80\x05", 0x0c, b"b")), Some("2.25.5=#0c0162,CN=a")),
        // A length that is not minimal is written as it was encoded.
        (vec![der(0x31, &sequence(&[der(6, COMMON_NAME), vec![0x14, 0x81, 1, b'a']]))], Some("CN=#14810161")),
        // A malformed RDN does not truncate the subject to `CN=a`.
        (vec![der(0x31, &a), der(0x31, &[]), der(0x31, &b)], Some("O=b,,CN=a")),
        (with(der(0x30, &b)), Some("O=b,CN=a")),
        (with(der(0x31, &sequence(&[der(6, ORGANIZATION)]))), None),
    ];
    for (subject, expected) in cases {
        assert_eq!(of(&encode(&subject, VALIDITY, &[])).as_deref(), expected, "{subject:02x?}");
    }
}

#[test]
fn unusual_extensions_do_not_change_the_principal_or_key_usage() {
    let uri = || der(0x86, b"urn:a");
    let names = |list: &[Vec<u8>]| extension(ALTERNATIVE_NAMES, &sequence(list));
    let after = |other: Vec<u8>| vec![other, names(&[uri()])];
    let critical = sequence(&[der(6, ALTERNATIVE_NAMES), der(1, &[0xff]), der(4, &sequence(&[uri()]))]);
    let unknown = extension(&[0x2a, 3, 4], b"\xff");
    let cases = [
        (vec![critical], Some("urn:a"), false),
        (vec![unknown.clone(), unknown, names(&[uri()])], Some("urn:a"), false),
        // Malformed certificate policies, and an empty extended key usage.
        (after(extension(&[0x55, 29, 32], b"\x30\x7f")), Some("urn:a"), false),
        (after(extension(&[0x55, 29, 37], &sequence(&[]))), Some("urn:a"), true),
        // Malformed names before and after the URI.
        (vec![names(&[der(0x82, b"\xff"), der(0x0c, b"x"), der(0xa6, b"x"), uri()])], Some("urn:a"), false),
        (vec![names(&[uri(), vec![0x82, 0x7f]])], Some("urn:a"), false),
        // Only the first URI or address is considered.
        (vec![names(&[der(0x81, b"\xff"), uri()])], None, false),
        (vec![names(&[der(0x86, b"*"), uri()])], None, false),
        (vec![names(&[der(0x82, b"a.example")])], None, false),
    ];
    for (extensions, expected, has_usage) in cases {
        let unnamed = encode(&[], VALIDITY, &extensions);
        assert_eq!(of(&unnamed).as_deref(), expected, "{extensions:02x?}");
        assert_eq!(has_extended_key_usage(&unnamed), has_usage, "{extensions:02x?}");
        let with_common_name = encode(&[rdn(COMMON_NAME, 0x0c, b"a")], VALIDITY, &extensions);
        assert_eq!(of(&with_common_name).as_deref(), Some("CN=a"), "{extensions:02x?}");
    }
}

#[test]
fn expiry_is_the_end_of_the_validity_period() {
    for (validity, expected) in [
        (VALIDITY, 1_893_456_000),
        (["700101000000Z", "000229000000Z"], 951_782_400),
        (["200101000000Z", "491231235959Z"], 2_524_607_999),
        (["200101000000Z", "20500101000000Z"], 2_524_608_000),
        (["200101000000Z", "99991231235959Z"], 253_402_300_799),
        (["300101000000Z", "200101000000Z"], u64::MAX),
        (["500101000000Z", "691231235959Z"], u64::MAX),
    ] {
        assert_eq!(end_of(&encode(&[], validity, &[])), expected, "{validity:?}");
    }
    assert_eq!(end_of(&CertificateDer::from(vec![0x30_u8, 0])), u64::MAX);
}
