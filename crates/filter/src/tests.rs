//! The language by example: results, canonical forms and errors.

use super::*;
use flotilla_types::record::{add_bytes, add_header, add_number, field};

/// 2026-01-31T12:00:00Z
const BASE_TIMESTAMP: TimestampMs = 1_769_860_800_000;

fn order() -> Vec<u8> {
    let mut record = Vec::new();
    add_number(&mut record, field::TIMESTAMP_DELTA, 5);
    add_bytes(&mut record, field::KEY, b"order-17");
    add_bytes(&mut record, field::VALUE, b"paid");
    let headers: [(&str, &[u8]); 9] = [
        ("tier", b"silver"),
        ("tier", b"gold"),
        (ROUTING_KEY, b"eu.order.paid"),
        ("count", b"10"),
        ("price", b"9.5"),
        ("nan", b"NaN"),
        ("empty", b""),
        ("city", "K\u{f6}ln".as_bytes()),
        ("binary", b"\xff\0'"),
    ];
    headers.iter().for_each(|(name, value)| add_header(&mut record, name, value));
    record
}

#[test]
fn each_construct_has_its_documented_result() {
    // The results for `order` and for a record without key and headers. With `None`, the negation does not match either.
    let (yes, no) = (Some(true), Some(false));
    let cases = [
        ("true", yes, yes),
        ("route('eu.*.paid')", yes, no),
        ("route('us.#', '#.paid')", yes, no),
        ("route('eu.*', 'EU.#')", no, no),
        ("route('#')", yes, yes),
        ("route('*.#')", yes, no),
        ("key == 'order-17'", yes, no),
        ("key != ''", yes, no),
        ("has(key)", yes, no),
        ("key < 'order-2'", yes, yes),
        ("key in ['z', 'order-17', 'a', 'b', 'c']", yes, no),
        ("key.startsWith('order-')", yes, no),
        ("key.endsWith('order')", no, no),
        ("key.contains('r-1')", yes, no),
        (r"key.matches(r'-\d+$')", yes, no),
        ("key.matches('(?i)^ORDER')", yes, no),
        ("headers['tier'] == 'gold'", yes, None),
        ("headers.tier != 'silver'", yes, None),
        ("headers.Tier == 'gold'", None, None),
        ("headers.tier in ['silver']", no, None),
        ("headers.empty == ''", yes, None),
        ("has(headers.empty)", yes, no),
        ("'tier' in headers", yes, no),
        (r"headers.city == 'K\xf6ln' && headers.city.matches('^K\u00f6+l')", yes, None),
        (r"headers.binary == b'\xff\x00\''", yes, None),
        ("headers.count > '9'", no, None),
        ("int(headers.count) > 9", yes, None),
        ("int(headers.count) in [-1, 10]", yes, None),
        ("10 < int(headers.count)", no, None),
        ("11 >= int(headers.count)", yes, None),
        ("int(headers.price) > 0", None, None),
        ("double(headers.price) <= 9.5", yes, None),
        ("double(headers.price) > 9", yes, None),
        ("double(headers.nan) == 1e-9", None, None),
        ("timestamp == 1769860800005", yes, no),
        ("timestamp('2026-01-31T13:00:00+01:00') < timestamp", yes, no),
        ("headers.missing == 'x' || has(key)", yes, None),
        ("headers.missing == 'x' && has(key)", None, no),
        ("true || false && false", yes, yes),
        ("(true || false) && false", no, no),
        ("!has(key) && !!true", no, yes),
    ];
    for (text, for_order, for_bare) in cases {
        let filter = Filter::parse(text).unwrap_or_else(|error| panic!("{text}: {error}"));
        let negation = Filter::parse(&format!("!({filter})")).unwrap();
        assert_eq!(Filter::parse(negation.as_str()).as_ref(), Ok(&negation));
        for (record, expected) in [(order(), for_order), (Vec::new(), for_bare)] {
            let results = [&filter, &negation].map(|filter| filter.matches(&record, BASE_TIMESTAMP));
            assert_eq!(results, [expected == yes, expected == no], "{text} on {} bytes", record.len());
        }
    }
}

#[test]
fn an_undecodable_record_is_not_hidden() {
    let mut record = order();
    add_bytes(&mut record, field::HEADER, b"\x0a\x7f");
    assert!(Filter::routes(["us.#"]).unwrap().matches(&record, 0));
}

#[test]
fn canonical_forms_are_stable() {
    let cases = [
        (Filter::parse("\u{feff}((key=='a'))\r\n&&\t(true&&false)\n"), r#"key == "a" && true && false"#),
        (
            Filter::parse("(true||(false&&true))&&!('a' in headers)"),
            r#"(true || false && true) && !has(headers["a"])"#,
        ),
        (Filter::parse("1<double(key)"), "double(key) > 1.0"),
        (Filter::parse(r"key.matches(r'\d')"), r#"key.matches("\\d")"#),
        (
            Filter::parse("timestamp>timestamp('2026-01-31T13:00:00+01:00')"),
            r#"timestamp > timestamp("2026-01-31T12:00:00Z")"#,
        ),
        (Filter::routes(["b.*", "a", "b.*"]), r#"route("a", "b.*")"#),
        (Filter::keys([&b"\xff\""[..], b"a"]), r#"key in ["a", b"\xff\""]"#),
        (
            Filter::header_equals("a\"] || true", "\n\u{1b}\u{202e}"),
            r#"headers["a\"] || true"] == "\n\u001b\u202e""#,
        ),
    ];
    for (filter, canonical) in cases {
        assert_eq!(filter.unwrap().as_str(), canonical);
        assert_eq!(Filter::parse(canonical).unwrap().as_str(), canonical);
    }
}

#[test]
fn errors_have_a_position_and_a_remedy() {
    let parse = Filter::parse;
    let cases = [
        (parse(""), 1, "found the end of the filter"),
        (parse("tier == 'gold'"), 1, "headers[\"NAME\"]"),
        (parse("eu.*.paid"), 1, "route(\"PATTERN\")"),
        (parse("file:///etc/filter"), 1, "found `file`"),
        (parse("@filter.cel"), 1, "unexpected character '@'"),
        (parse("value.contains('x')"), 1, "cannot read the value"),
        (parse("key"), 4, "expected `==`"),
        (parse("key = 'a'"), 5, "use `==`"),
        (parse("key == a"), 8, "expected a quoted string"),
        (parse("key == \u{201c}a\u{201d}"), 8, "use an ASCII quote"),
        (parse("key == '\u{e4}' and true"), 12, "expected `&&`"),
        (parse("true &&\n  key == 'a"), 10, "line 2, column 10: the string has no closing quote"),
        (parse("(true"), 6, "expected `)`"),
        (parse("!key == 'a'"), 2, "needs parentheses"),
        (parse("!'a' in headers"), 2, "needs parentheses"),
        (parse("key in []"), 9, "found `]`"),
        (parse("key in ['a' 'b']"), 13, "expected `,` or `]`"),
        (parse("key.size() > 1"), 5, "expected `startsWith`"),
        (parse("headers.routing-key == 'a'"), 16, "with a hyphen"),
        (parse("headers.count > 5"), 17, "int(...)"),
        (parse("int(key) > 1.5"), 12, "double(...)"),
        (parse("int(key) > 9223372036854775808"), 12, "64 bits"),
        (parse("timestamp > '2026-01-31'"), 13, "Unix milliseconds"),
        (parse("timestamp > timestamp('2026-01-31')"), 23, "RFC 3339"),
        (parse(r"key.matches('\d')"), 14, "raw string"),
        (parse(r"key == '\ud800'"), 9, "invalid escape"),
        (parse("key.matches('(')"), 13, "invalid regular expression: unclosed group"),
        (parse("key.matches('((a{999}){999}){999}')"), 13, "more than 32768 bytes"),
        (parse("route('a', 'b*')"), 12, "whole word"),
        (Filter::routes(["eu.ord*"]), 7, "whole word"),
        (Filter::routes(["eu.>"]), 4, "`#` for any number"),
        (Filter::routes([""]), 1, "is empty"),
        (Filter::routes(["a".repeat(256)]), 256, "256 bytes, limit 255"),
        (Filter::routes(["a"; 65]), 327, "more than 64 terms"),
        (parse(&["true"; 65].join("||")), 385, "more than 64 terms"),
        (parse(&["key.matches('a')"; 9].join("||")), 157, "more than 8 regular expressions"),
        (parse(&"(".repeat(4000)), 33, "32 levels"),
        (parse(&"!".repeat(4000)), 33, "32 levels"),
        (parse(&" ".repeat(5000)), 4097, "5000 bytes, limit 4096"),
        (parse(&format!("key == '{}'", "\"".repeat(3000))), 4097, "canonical form has 6009 bytes"),
        (Filter::keys(std::iter::repeat("key")), 4097, "limit 4096"),
        (Filter::header_equals("a", "b".repeat(1 << 20)), 4097, "limit 4096"),
    ];
    for (result, column, text) in cases {
        let error = result.expect_err(text);
        assert!(
            error.column() == column && error.to_string().contains(text),
            "expected {text:?} at {column}: {error}"
        );
    }
}

#[test]
fn filters_at_the_limits_are_accepted() {
    let texts = [
        ["true"; 64].join("||"),
        ["key.matches('^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$')"; 8].join("||"),
        format!("{}true{}", "(".repeat(32), ")".repeat(32)),
        format!("key == '{}'", "a".repeat(MAX_BYTES - 9)),
    ];
    for text in texts {
        assert_eq!(Filter::parse(&text).err(), None);
    }
}

#[test]
fn only_filters_with_one_pass_per_term_have_a_known_cost() {
    let cases = [
        (r#"route("eu.#", "*.paid")"#, Some(2)),
        (r#"key == "a" || !(key.contains("b") && headers["c"] in ["d", "e"])"#, Some(3)),
        (r#"route("eu.#", "us.#.paid")"#, None),
        (r#"key == "a" && !key.matches("b")"#, None),
    ];
    for (text, passes) in cases {
        assert_eq!(Filter::parse(text).unwrap().passes(), passes, "{text}");
    }
}

#[test]
fn a_timestamp_in_another_unit_causes_a_warning() {
    let seconds = "the timestamp is compared with 1970-01-21T11:37:40.8Z, because 1769860800 is in seconds, \
                   expected Unix milliseconds: 1769860800000";
    let microseconds = "the timestamp is compared with a time after the year 9999, because 1769860800000000 is in \
                        micro- or nanoseconds, expected Unix milliseconds: 1769860800000";
    let list = "route \"a,b\" is one pattern, including its commas, spaces and quotes; pass several separately, or \
                compare headers[\"routing-key\"] to match these characters";
    for (text, expected) in [
        ("timestamp > 1769860800", vec![seconds]),
        ("1769860800 <= timestamp", vec![seconds]),
        ("has(key) && (false || !(timestamp == 1769860800))", vec![seconds]),
        ("timestamp in [1769860800, 1769860800000, 1769860800000000]", vec![seconds, microseconds]),
        ("timestamp > 0 && timestamp < 1769860800000", vec![]),
        ("timestamp > timestamp('1970-01-21T11:37:40.8Z')", vec![]),
        ("int(headers.time) > 1769860800", vec![]),
        ("route('a.*', 'b.#')", vec![]),
        ("!route('a,b')", vec![list]),
    ] {
        assert_eq!(Filter::parse(text).unwrap().warnings(), expected, "{text}");
        assert_eq!(crate::check_change(None, Some(text)).is_ok(), expected.is_empty(), "{text}");
        assert!(crate::check_change(Some(text), Some(text)).is_ok(), "{text}");
    }
}
