//! The manual is whole: `docs/README.md` lists every page of `docs/`, and the changelog has the version that is built.

use crate::links::is_page;
use crate::repository::Repository;

const README: &str = "docs/README.md";
const CHANGELOG: &str = "docs/changelog.md";

/// Names each page that the README does not link to, and a version that the changelog does not have.
pub fn check(repository: &Repository) -> Vec<String> {
    let readme = repository.text(README).unwrap_or_default();
    let pages = repository.files().map(|(path, _)| path);
    let mut found: Vec<String> = pages
        .filter(|path| path.starts_with("docs/") && is_page(path) && *path != README)
        .filter(|page| !readme.contains(&format!("]({})", &page["docs/".len()..])))
        // The CLI's overview is generated together with these pages, and lists them.
        .filter(|page| !page.starts_with("docs/reference/cli/"))
        .map(|page| format!("{README} does not link to {page}"))
        .collect();
    let Some(version) = version(repository) else {
        found.push("Cargo.toml gives the workspace no version".to_owned());
        return found;
    };
    let changelog = repository.text(CHANGELOG).unwrap_or_default();
    let mut titles = changelog.lines().filter_map(|line| line.strip_prefix("## "));
    if !titles.any(|title| title.split_whitespace().next() == Some(version.as_str())) {
        found.push(format!("{CHANGELOG} has no section for {version}"));
    }
    found
}

/// The version that all crates share.
fn version(repository: &Repository) -> Option<String> {
    let manifest: toml::Table = repository.text("Cargo.toml")?.parse().ok()?;
    let version = manifest.get("workspace")?.get("package")?.get("version")?.as_str()?;
    Some(version.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::repository::{accepted, rejected};

    const MANIFEST: (&str, &str) = ("Cargo.toml", "[workspace.package]\nversion = \"0.2.0\"\n");

    #[test]
    fn a_page_that_the_readme_leaves_out_is_found() {
        let files = [MANIFEST, (CHANGELOG, "## 0.2.0\n"), ("docs/operating/logs.md", ""), (README, "")];
        let told = rejected(check, &files);
        assert!(told.contains("does not link to docs/operating/logs.md"), "{told}");
        assert!(told.contains("does not link to docs/changelog.md"), "{told}");
    }

    #[test]
    fn a_version_that_the_changelog_leaves_out_is_found() {
        let readme = (README, "[Changelog](changelog.md)");
        let told = rejected(check, &[MANIFEST, readme, (CHANGELOG, "# Changelog\n\n## 0.1.0\n")]);
        assert_eq!(told, format!("{CHANGELOG} has no section for 0.2.0"));
        assert_eq!(rejected(check, &[readme]), "Cargo.toml gives the workspace no version");
    }

    #[test]
    fn a_whole_manual_passes() {
        let readme = (README, "[Changelog](changelog.md)");
        accepted(
            check,
            &[MANIFEST, readme, (CHANGELOG, "## 0.2.0 (unreleased)\n"), ("docs/picture.svg", "")],
        );
    }
}
