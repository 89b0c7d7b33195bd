//! A minimal Rust lexer for the rules that inspect code outside of tests.

const CFG_TEST: [&str; 7] = ["#", "[", "cfg", "(", "test", ")", "]"];

/// Whether a file contains only tests or their support code.
pub fn is_test_file(path: &str) -> bool {
    path.trim_end_matches(".rs")
        .split('/')
        .any(|name| matches!(name, "tests" | "testing") || name.ends_with("_tests"))
}

/// Splits code into words, `::` and single characters. Omits comments, string and character literals, and items with
/// `#[cfg(test)]`.
pub fn tokens(text: &str) -> Vec<&str> {
    let (mut all, mut rest) = (Vec::new(), text.trim_start());
    while !rest.is_empty() {
        let skipped = comment_or_literal_length(rest);
        let (token, after) = rest.split_at(skipped.unwrap_or_else(|| token_length(rest)));
        if skipped.is_none() {
            all.push(token);
        }
        rest = after.trim_start();
    }
    let (mut kept, mut at) = (Vec::new(), 0_usize);
    while at < all.len() {
        if all[at..].starts_with(&CFG_TEST) {
            at += item_length(&all[at..]);
        } else {
            kept.push(all[at]);
            at += 1;
        }
    }
    kept
}

fn token_length(text: &str) -> usize {
    let start = if text.starts_with("r#") { 2 } else { 0 };
    let word = text[start..].find(|c: char| !c.is_alphanumeric() && c != '_');
    match word.map_or(text.len(), |length| start + length) {
        0 if text.starts_with("::") => 2,
        0 => text.chars().next().map_or(0, char::len_utf8),
        length => length,
    }
}

fn comment_or_literal_length(text: &str) -> Option<usize> {
    let through =
        |from: usize, end: &str| text[from..].find(end).map_or(text.len(), |at| from + at + end.len());
    if text.starts_with("//") {
        return Some(through(2, "\n"));
    }
    if text.starts_with("/*") {
        return Some(through(2, "*/"));
    }
    if let Some(raw) = text.strip_prefix("br").or_else(|| text.strip_prefix('r')) {
        let quoted = raw.trim_start_matches('#');
        let hashes = &raw[..raw.len() - quoted.len()];
        return quoted
            .starts_with('"')
            .then(|| through(text.len() - quoted.len() + 1, &format!("\"{hashes}")));
    }
    let mut chars = text.char_indices();
    match chars.next()?.1 {
        '"' => loop {
            match chars.next()? {
                (at, '"') => return Some(at + 1),
                (_, '\\') => {
                    chars.next();
                }
                _ => {}
            }
        },
        '\'' => match (chars.next()?.1, chars.next()?) {
            ('\\', (at, escaped)) => Some(through(at + escaped.len_utf8(), "'")),
            (_, (at, '\'')) => Some(at + 1),
            // A lifetime or a label.
            _ => None,
        },
        _ => None,
    }
}

/// The number of tokens in the item at the start of `tokens`, including its attributes.
fn item_length(tokens: &[&str]) -> usize {
    let mut depth = 0;
    for (at, token) in tokens.iter().copied().enumerate() {
        depth += i32::from(matches!(token, "{" | "(" | "[")) - i32::from(matches!(token, "}" | ")" | "]"));
        if depth < 0 {
            return at;
        }
        if depth == 0 && matches!(token, ";" | "}") {
            return at + 1;
        }
    }
    tokens.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_code_outside_of_tests_remains() {
        for (code, expected) in [
            ("a::b // c\n/* d */ e", "a :: b e"),
            (r#"f("a \" // b", '"', '\'', c)"#, "f ( , , , c )"),
            (r##"r#"a " b"# r#use rest"##, "r#use rest"),
            ("&'a b", "& ' a b"),
            ("#[cfg(test)] mod tests; a #[cfg(test)] fn f() { b; } c", "a c"),
            ("{ a, #[cfg(test)] b: B } c", "{ a , } c"),
        ] {
            assert_eq!(tokens(code).join(" "), expected, "{code}");
        }
    }
}
