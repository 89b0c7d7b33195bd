//! The repository examined: what the architecture pages promise about it is held here.
//!
//! Each rule is a function from a [`Repository`] to what it found wrong, and lives in a file of its own
//! together with a small repository that it must reject.

mod architecture;
mod configuration;
mod cycles;
mod dependencies;
mod deploy;
mod elapsed;
mod gate;
mod headers;
mod imports;
mod kubernetes;
mod layers;
mod links;
mod manual;
mod markup;
mod mutants;
mod names;
mod output;
mod owners;
mod protocols;
mod repository;
mod root;
mod summary;
mod tokens;
mod toolchain;
mod topic_settings;
mod waits;
mod words;

use repository::Repository;

/// Fails with every finding on a line of its own.
fn holds(rule: fn(&Repository) -> Vec<String>) {
    let found = rule(&Repository::here());
    assert!(found.is_empty(), "{} findings:\n  {}", found.len(), found.join("\n  "));
}

#[test]
fn crates_use_only_what_the_picture_allows() {
    holds(layers::check);
}

#[test]
fn there_are_no_large_import_cycles() {
    holds(cycles::check);
}

#[test]
fn the_listener_and_authentication_depend_on_no_protocol() {
    holds(protocols::check);
}

#[test]
fn no_test_asserts_an_upper_bound_on_real_time() {
    holds(elapsed::check);
}

#[test]
fn no_operation_bypasses_the_gate() {
    holds(gate::check);
}

#[test]
fn tests_share_one_wait_helper() {
    holds(waits::check);
}

#[test]
fn the_console_escapes_all_text() {
    holds(markup::check);
}

#[test]
fn a_node_writes_to_stdout_and_stderr_through_one_module() {
    holds(output::check);
}

#[test]
fn heavy_dependencies_have_one_owner() {
    holds(owners::check);
}

#[test]
fn shipped_code_uses_the_fixed_stack() {
    holds(dependencies::check_stack);
}

#[test]
fn no_dependency_is_unused() {
    holds(dependencies::check_unused);
}

#[test]
fn every_file_says_what_it_is_for() {
    holds(headers::check);
}

#[test]
fn modules_have_telling_names() {
    holds(names::check);
}

#[test]
fn the_root_shows_only_what_was_decided() {
    holds(root::check);
}

#[test]
fn nothing_names_the_machine_it_was_written_on() {
    holds(words::check);
}

#[test]
fn the_architecture_page_names_what_exists() {
    holds(architecture::check);
}

#[test]
fn links_lead_somewhere() {
    holds(links::check);
}

#[test]
fn the_manual_is_whole() {
    holds(manual::check);
}

#[test]
fn every_setting_is_in_the_shipped_configuration() {
    holds(configuration::check);
}

#[test]
fn the_api_and_the_manual_agree_with_the_topic_settings() {
    holds(topic_settings::check);
}

#[test]
fn what_is_deployed_fits_together() {
    holds(deploy::check);
}

#[test]
fn no_build_that_is_shipped_has_planted_bugs() {
    holds(mutants::check);
}
