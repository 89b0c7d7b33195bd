//! Indents JSON without parsing it, which keeps numbers, duplicate keys and the order of keys.

/// Deeper levels are not indented further, so that the output stays proportional to the input.
const INDENT_MAX: usize = 16;

/// `json` is a valid document or the start of one.
pub(crate) fn indent(json: &str) -> String {
    let mut out = String::with_capacity(json.len() * 2);
    let (mut depth, mut is_in_string, mut is_escaped) = (0_usize, false, false);
    for c in json.chars() {
        if is_in_string {
            is_in_string = c != '"' || is_escaped;
            is_escaped = c == '\\' && !is_escaped;
            out.push(c);
        } else if !c.is_ascii_whitespace() {
            let closes = matches!(c, '}' | ']');
            depth = depth.saturating_sub(usize::from(closes));
            if out.ends_with(',') || out.ends_with(['{', '[']) != closes {
                out.push('\n');
                out.push_str(&"  ".repeat(depth.min(INDENT_MAX)));
            }
            out.push(c);
            match c {
                '{' | '[' => depth += 1,
                ':' => out.push(' '),
                '"' => is_in_string = true,
                _ => {}
            }
        }
    }
    out
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_whitespace_changes() {
        for (json, expected) in [
            ("18446744073709551617", "18446744073709551617"),
            (
                r#" {"b":1.10,"b":[ ],"a":[{}]}"#,
                "{\n  \"b\": 1.10,\n  \"b\": [],\n  \"a\": [\n    {}\n  ]\n}",
            ),
            (r#"["{, \"\\",2"#, "[\n  \"{, \\\"\\\\\",\n  2"),
        ] {
            assert_eq!(super::indent(json), expected);
        }
    }
}
