//! CSV cells that a spreadsheet does not evaluate and that cannot control a terminal.

use super::starts_with_layout;
use crate::text::is_unsafe;

/// Marks a cell as text in a spreadsheet.
pub const TEXT_PREFIX: char = '\'';

/// Spreadsheets in East Asian locales also accept the full-width forms.
const FORMULA_STARTS: [char; 8] = ['=', '+', '-', '@', '\u{ff1d}', '\u{ff0b}', '\u{ff0d}', '\u{ff20}'];

/// A spreadsheet that splits rows at semicolons or tabs ignores the quotes of a cell, and starts a new one after these.
const OTHER_SEPARATORS: [char; 3] = [';', '\t', '\n'];

/// Replaces unsafe characters other than tabs and line breaks with U+FFFD, and marks each formula as text.
pub fn neutralize(text: &str) -> String {
    let replace = |(at, c): (usize, char)| if is_allowed(c, &text[at..]) { c } else { '\u{fffd}' };
    let printable: String = text.char_indices().map(replace).collect();
    let mut cell = String::with_capacity(printable.len());
    for (index, part) in printable.split_inclusive(OTHER_SEPARATORS).enumerate() {
        let needs_prefix = if index == 0 { is_formula(text) } else { is_inner_formula(part) };
        cell.extend(needs_prefix.then_some(TEXT_PREFIX));
        cell.push_str(part);
    }
    cell
}

/// Whether text is harmless as it is.
pub fn is_safe(text: &str) -> bool {
    text.strip_prefix('+').is_some_and(is_number)
        || (!is_formula(text)
            && !text.split(OTHER_SEPARATORS).skip(1).any(is_inner_formula)
            && text.char_indices().all(|(at, c)| is_allowed(c, &text[at..])))
}

/// Quotes a cell if necessary. Some spreadsheets also split unquoted cells at semicolons and tabs.
pub fn quote(text: &str) -> String {
    if text.contains([',', ';', '\t', '"', '\r', '\n']) {
        format!("\"{}\"", text.replace('"', "\"\""))
    } else {
        text.to_owned()
    }
}

/// `rest` is the text from `c` on.
fn is_allowed(c: char, rest: &str) -> bool {
    !is_unsafe(c) || starts_with_layout(rest)
}

fn is_formula(text: &str) -> bool {
    if text == "-" || text.strip_prefix('-').is_some_and(is_number) {
        return false;
    }
    text.starts_with(['\t', '\r']) || text.trim_start_matches(is_invisible).starts_with(FORMULA_STARTS)
}

/// For the text after one of [`OTHER_SEPARATORS`]. The rest of the row can follow it, so even a lone `-` is unsafe.
fn is_inner_formula(part: &str) -> bool {
    let part =
        part.trim_start_matches(|c: char| c == '"' || is_invisible(c)).trim_end_matches(';').trim_end();
    part == "-" || is_formula(part)
}

/// An import may trim these.
fn is_invisible(c: char) -> bool {
    c.is_whitespace() || matches!(c, '\u{200b}' | '\u{feff}')
}

/// Whether text is a decimal number without a sign.
fn is_number(text: &str) -> bool {
    text.starts_with(|c: char| c.is_ascii_digit() || c == '.') && text.parse::<f64>().is_ok()
}
