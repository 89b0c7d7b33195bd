//! Suggested commands that can be pasted into a POSIX shell.

/// `flotilla PATH NAMES OPTIONS`. A name or value that starts with a dash is not mistaken for an option.
pub fn command(path: &str, names: &[&str], options: &[(&str, Option<&str>)]) -> String {
    let options = options
        .iter()
        .map(|&(flag, value)| value.map_or_else(|| flag.to_owned(), |value| option(flag, value)));
    let quoted = names.iter().copied().map(word);
    let words: Vec<String> = if names.iter().any(|name| name.starts_with('-')) {
        options.chain(["--".to_owned()]).chain(quoted).collect()
    } else {
        quoted.chain(options).collect()
    };
    format!("flotilla {path} {}", words.join(" "))
}

/// An option with its value.
pub fn option(flag: &str, value: &str) -> String {
    let separator = if value.starts_with('-') { '=' } else { ' ' };
    format!("{flag}{separator}{}", word(value))
}

/// A value in single quotes.
pub fn quote(value: &str) -> String {
    format!("'{}'", value.replace('\'', r"'\''"))
}

/// Quotes a value if necessary.
pub fn word(value: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_.,:/=@+".contains(c);
    // zsh expands `=name` to the path of a program.
    if value.is_empty() || value.starts_with('=') || !value.chars().all(is_plain) {
        quote(value)
    } else {
        value.to_owned()
    }
}
