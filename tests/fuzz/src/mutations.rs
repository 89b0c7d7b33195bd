//! Seeded mutations of valid inputs, for runs without libFuzzer.

use crate::fixture::package_path;
use fastrand::Rng;
use std::ops::Range;
use std::sync::LazyLock;

const INPUT_MAX_BYTES: usize = 1 << 16;
const SCRIPT_CHANGES_MAX: usize = 32;

/// The numbers and the other words that replace values in scripts.
static VALUES: LazyLock<(Vec<String>, Vec<String>)> = LazyLock::new(|| {
    let text = std::fs::read_to_string(package_path("seeds/values.txt")).expect("the file is readable");
    let words = text.lines().filter(|line| !line.starts_with('#')).flat_map(str::split_ascii_whitespace);
    words.chain([""]).map(str::to_owned).partition(|word| word.parse::<f64>().is_ok())
});

/// Flips a bit, truncates the input, repeats its end, or sets a number to its maximum.
pub fn bytes(input: &[u8], random: &mut Rng) -> Vec<u8> {
    let mut bytes = input.to_vec();
    for _ in 0..random.usize(1..=3) {
        if bytes.is_empty() {
            break;
        }
        let at = random.usize(..bytes.len());
        match random.u8(..4) {
            0 => bytes[at] ^= 1_u8 << random.u8(..8),
            1 => bytes.truncate(at),
            2 => bytes.extend_from_within(at..),
            _ => {
                let end = (at + 4).min(bytes.len());
                bytes[at..end].fill(0xff);
            }
        }
    }
    bytes.truncate(INPUT_MAX_BYTES);
    bytes
}

/// Changes the lines of a script for [`crate::ports`]. Most changes apply to a copy of a line, so that the original still
/// creates the state that later lines need.
pub fn script(input: &[u8], random: &mut Rng) -> Vec<u8> {
    let text = String::from_utf8_lossy(input);
    let own: Vec<&str> = values(&text).into_iter().map(|range| &text[range]).collect();
    let mut lines: Vec<String> = text.split('\n').map(str::to_owned).collect();
    for _ in 0..random.usize(1..=SCRIPT_CHANGES_MAX) {
        let at = random.usize(..lines.len());
        let line = lines[at].clone();
        match random.u8(..16) {
            0 => lines.insert(random.usize(..=lines.len()), line),
            1 => lines.insert(at, String::from_utf8_lossy(&bytes(line.as_bytes(), random)).into_owned()),
            2 => lines[at] = replace_value(line, &own, random),
            _ => lines.insert(at, replace_value(line, &own, random)),
        }
    }
    lines.join("\n").into_bytes()
}

fn replace_value(mut line: String, own: &[&str], random: &mut Rng) -> String {
    let Some(mut range) = random.choice(values(&line)) else { return line };
    let (numbers, words) = &*VALUES;
    let digits =
        line[range.clone()].bytes().take_while(|byte| byte.is_ascii_digit() || *byte == b'-').count();
    let value = match random.u8(..8) {
        0 => random.choice(own).copied(),
        1..=6 if digits > 0 => {
            // A unit stays.
            range.end = range.start + digits;
            random.choice(numbers).map(String::as_str)
        }
        1 | 2 => random.choice(numbers).map(String::as_str),
        _ => random.choice(words).map(String::as_str),
    };
    line.replace_range(range, value.unwrap_or_default());
    line
}

/// The positions of words, except for the first one, the names of fields, and the constant parts of paths.
fn values(text: &str) -> Vec<Range<usize>> {
    let is_word = |byte: &u8| byte.is_ascii_alphanumeric() || b"$%._-".contains(byte);
    let (mut found, mut start) = (Vec::new(), 0_usize);
    for word in text.as_bytes().split(|byte| !is_word(byte)) {
        let end = start + word.len();
        let (before, after) = (&text.as_bytes()[..start], &text.as_bytes()[end..]);
        let is_name = ["=", "\":", "\\\":", ": "].iter().any(|mark| after.starts_with(mark.as_bytes()));
        let is_constant = before.ends_with(b"/")
            && word.first().is_some_and(u8::is_ascii_lowercase)
            && !word.contains(&b'$');
        if start > 0 && !is_name && !is_constant && (start < end || before.ends_with(b"=")) {
            found.push(start..end);
        }
        start = end + 1;
    }
    found
}
