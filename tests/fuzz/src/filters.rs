//! The filter parser and evaluator. The input is an expression, optionally followed by a zero byte and a record.

use flotilla_filter::{Filter, ROUTING_KEY};
use flotilla_types::record::{add_bytes, add_header, field};
use flotilla_types::text::is_unsafe;

/// Checks that errors are printable and point into the text, and that the canonical form is the same filter.
pub fn run(input: &[u8]) {
    let mut parts = input.splitn(2, |byte| *byte == 0);
    let text = String::from_utf8_lossy(parts.next().unwrap_or_default());
    let record = parts.next().unwrap_or_default();
    for parsed in [Filter::parse(&text), Filter::routes([&text]), Filter::header_equals(&text, record)] {
        match parsed {
            Ok(filter) => {
                assert!(!filter.as_str().contains(is_unsafe), "{filter:?}");
                let reparsed = Filter::parse(filter.as_str()).expect("the canonical form is valid");
                assert_eq!(reparsed, filter);
                assert_eq!(reparsed.matches(record, 1), filter.matches(record, 1), "{text:?}");
            }
            Err(error) => {
                assert!(!error.to_string().contains(is_unsafe), "{error:?}");
                assert!(error.line() <= text.split('\n').count(), "{error:?}");
            }
        }
    }
}

/// Expressions that together use every construct.
pub fn seeds() -> Vec<Vec<u8>> {
    let mut record = vec![0];
    add_bytes(&mut record, field::KEY, b"order-17");
    add_header(&mut record, ROUTING_KEY, b"eu.order.paid");
    add_header(&mut record, "n", b"10");
    let expressions = [
        "#.order.*",
        r#"route("eu.*.paid", 'us.#') && !(has(key) || "n" in headers) || false"#,
        r#"key in [b"\xff", "\u00e4\n", 'order-17',] && headers["n"] != "1""#,
        r"key.startsWith('o') && !key.endsWith('x') && key.contains('-') && key.matches(r'^\w+-\d{1,3}$')",
        "-5 <= int(headers.n) && double(headers.n) in [1e1, 2.5, 3]",
        "timestamp < timestamp('2026-01-31T12:00:00.5+01:00') && timestamp >= 0",
    ];
    expressions.iter().map(|text| [text.as_bytes(), &record].concat()).collect()
}
