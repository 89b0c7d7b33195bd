//! Checks that output is safe and well-formed, as `docs/using/other-languages.md#escaping` specifies.

use flotilla_tests::command::Ended;
use serde_json::Value;

pub(super) fn is_unsafe(character: char) -> bool {
    (character.is_control() && character != '\n') || character == '\u{202e}'
}

pub(super) fn check(format: &str, ended: &Ended, has_records: bool) {
    let is_json = |text: &str| serde_json::from_str::<Value>(text).is_ok();
    let is_valid = match format {
        "json" if !has_records => is_json(if ended.out.is_empty() { &ended.errors } else { &ended.out }),
        "json" | "jsonl" => ended.out.lines().all(is_json),
        "csv" => !has_formula(&ended.out),
        _ => true,
    };
    assert!(is_valid, "{ended:?}");
    // In a pipe, JSON records have only the escapes that JSON requires.
    let is_exact = has_records && format != "csv";
    assert!(is_exact || !ended.out.contains(is_unsafe), "{ended:?}");
    assert!(!ended.errors.contains(is_unsafe), "{ended:?}");
}

fn has_formula(csv: &str) -> bool {
    let mut is_quoted = false;
    let cells = csv.split(|character: char| {
        is_quoted ^= character == '"';
        !is_quoted && matches!(character, ',' | '\n')
    });
    cells
        .map(|cell| cell.trim_matches('"'))
        .any(|cell| cell.starts_with(['=', '+', '-', '@']) && cell != "-" && cell.parse::<f64>().is_err())
}
