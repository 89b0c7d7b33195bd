//! Reads the generated CLI reference, so that a test can check that it covers every command with some option.

/// The commands that have the option, such as `--yes`, in alphabetical order.
pub fn commands_with(option: &str) -> Vec<String> {
    let pages = std::fs::read_dir(crate::root().join("docs/reference/cli")).expect("the reference exists");
    let mut commands = Vec::new();
    for page in pages {
        let text = std::fs::read_to_string(page.expect("readable").path()).expect("readable");
        for section in text.split("# flotilla ") {
            if section.contains(&format!("| `{option}`")) || section.contains(&format!("| `{option} ")) {
                commands.extend(section.lines().next().map(str::to_owned));
            }
        }
    }
    commands.sort();
    commands
}
