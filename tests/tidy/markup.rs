//! The console escapes all text, so it must not use the type with which `maud` skips escaping.

use crate::repository::Repository;
use crate::tokens::tokens;

/// Reports each file of the console that uses `PreEscaped`.
pub fn check(repository: &Repository) -> Vec<String> {
    repository
        .sources()
        .filter(|(path, text)| path.starts_with("crates/console/") && tokens(text).contains(&"PreEscaped"))
        .map(|(path, _)| format!("{path} uses PreEscaped; build markup with html! instead"))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::repository::{accepted, rejected};

    #[test]
    fn unescaped_markup_is_reported() {
        let path = "crates/console/src/page.rs";
        assert!(rejected(check, &[(path, "use maud::PreEscaped as Raw;\n")]).starts_with(path));
        accepted(check, &[(path, "use maud::Markup;\n")]);
    }
}
