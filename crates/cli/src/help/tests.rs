//! Every subcommand has help, shows its own options first, and accepts the global options.

use super::*;
use crate::args::Global;
use crate::exit::Failed;
use crate::reference::{RECORD_COMMANDS, subcommands};
use clap::error::ErrorKind;

/// Every command without subcommands, and its required arguments.
const COMMANDS: &[(&str, &str)] = &[
    ("topic list", ""),
    ("topic describe", "orders"),
    ("topic create", "orders"),
    ("topic update", "orders"),
    ("topic delete", "orders"),
    ("topic offsets", "orders"),
    ("topic trim", "orders --before end"),
    ("topic compact", "orders"),
    ("topic restore", "orders"),
    ("produce", "orders"),
    ("consume", "orders"),
    ("tail", "orders"),
    ("group list", ""),
    ("group describe", "billing"),
    ("group lag", ""),
    ("group seek", "billing --to end"),
    ("group update", "billing --resume"),
    ("group delete", "billing"),
    ("group delete-offsets", "billing --topic orders"),
    ("group explain", "billing"),
    ("queue create", "orders -g billing"),
    ("queue list", ""),
    ("queue send", "emails"),
    ("queue wait", "emails/0@3"),
    ("queue receive", "orders -g billing"),
    ("queue stats", "-g billing"),
    ("queue canary", "-g billing"),
    ("queue describe", "-g billing"),
    ("queue update", "-g billing"),
    ("queue jobs", "orders -g billing"),
    ("queue job", "orders 0:17 -g billing"),
    ("queue retry", "emails/0@3"),
    ("queue cancel", "orders -g billing --key order-7"),
    ("queue reschedule", "orders -g billing --key order-7 --delay 1h"),
    ("queue pause", "emails"),
    ("queue resume", "emails"),
    ("queue purge", "emails"),
    ("queue delete", "emails"),
    ("dead-letter list", "orders -g billing"),
    ("dead-letter show", "orders 17 -g billing"),
    ("dead-letter replay", "orders -g billing"),
    ("dead-letter purge", "orders -g billing"),
    ("schedule create", "nightly --topic jobs --every 1d"),
    ("schedule list", ""),
    ("schedule pause", "nightly"),
    ("schedule resume", "nightly"),
    ("schedule run", "nightly"),
    ("schedule delete", "nightly"),
    ("txn list", ""),
    ("txn describe", "transfers-1"),
    ("txn abort", "transfers-1"),
    ("schema register", "orders order.proto"),
    ("schema list", ""),
    ("schema get", "orders"),
    ("schema diff", "orders"),
    ("schema check", "order.proto"),
    ("schema update", "orders --owner billing"),
    ("schema delete", "orders@1"),
    ("catalog", ""),
    ("trace", "orders/0@42"),
    ("cluster health", ""),
    ("cluster nodes", ""),
    ("cluster partitions", ""),
    ("cluster transfer-leader", "orders 0"),
    ("cluster move", "orders 0 --to 1,4,5"),
    ("cluster moves", ""),
    ("cluster balance", ""),
    ("cluster upgrade status", ""),
    ("cluster upgrade hold", ""),
    ("cluster upgrade finalize", ""),
    ("cluster reset-time", ""),
    ("cluster scrub", ""),
    ("cluster recover", ""),
    ("cluster retire", ""),
    ("cluster resume", ""),
    ("node add", "4"),
    ("node drain", "4 5"),
    ("node remove", "4 5"),
    ("node can-stop", "2"),
    ("node heal", "2"),
    ("export", ""),
    ("apply", "cluster.yaml"),
    ("archive status", ""),
    ("archive list", ""),
    ("archive flush", ""),
    ("archive verify", ""),
    ("archive finish", ""),
    ("archive adopt", ""),
    ("archive release", "7"),
    ("token create", "billing"),
    ("token list", ""),
    ("token rotate", "0123456789abcdef"),
    ("token revoke", "0123456789abcdef"),
    ("token generate", ""),
    ("access grant", "billing read cluster"),
    ("access deny", "billing read topic:t"),
    ("access revoke", "billing read cluster"),
    ("access list", ""),
    ("access check", "billing read cluster"),
    ("access review", ""),
    ("access import", "acls.json"),
    ("access password set", "billing"),
    ("access password delete", "billing"),
    ("access password list", ""),
    ("access password import", "metadata.txt"),
    ("quota set", "billing --requests 10"),
    ("quota list", ""),
    ("quota remove", "billing"),
    ("bench produce", "load"),
    ("bench consume", "load"),
    ("bench e2e", "load"),
    ("bench failover", "load --kill true"),
    ("bench queue", "load"),
    ("cert ca", ""),
    ("cert node", "node-1 localhost"),
    ("cert client", "billing"),
    ("cert show", "billing.crt"),
    ("profile list", ""),
    ("profile use", "local"),
    ("profile create", "local"),
    ("profile current", ""),
    ("completion", "bash"),
];

/// Every global option.
const GLOBALS: &str = "--endpoints a:1 --profile p -X call_timeout=1s --token-file t --cafile ca --cert c --cert-key k \
    --forward --allow-plaintext --no-progress --otlp o --trace-ratio 1 --verbose";

/// Undoes line wrapping, which depends on the terminal.
fn unwrapped(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

fn help_of(line: &str) -> String {
    let error = parse(line.split_whitespace()).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::DisplayHelp, "{line}: {error}");
    unwrapped(&error.to_string())
}

fn description(argument: &Arg) -> String {
    unwrapped(&argument.get_help().map(ToString::to_string).unwrap_or_default())
}

#[test]
fn the_table_lists_every_command() {
    command().debug_assert();
    let root = Cli::command();
    let all = subcommands(&root);
    let leaves = all.iter().filter(|(_, subcommand)| !subcommand.has_subcommands());
    let paths: Vec<&str> = leaves.map(|(path, _)| path.as_str()).collect();
    assert_eq!(paths, COMMANDS.iter().map(|(path, _)| *path).collect::<Vec<_>>());
}

#[test]
fn every_command_and_argument_has_help() {
    let root = Cli::command();
    let mut all = subcommands(&root);
    all.push(("flotilla".to_owned(), &root));
    for (path, subcommand) in all {
        let about = subcommand.get_about().map(ToString::to_string).unwrap_or_default();
        // Without a summary of its own, a subcommand inherits its type's rustdoc, which starts with a backtick.
        assert!(about.starts_with(char::is_uppercase), "{path}: {about:?}");
        for argument in subcommand.get_arguments() {
            assert_ne!(description(argument), "", "{path}: {}", argument.get_id());
        }
    }
}

#[test]
fn a_subcommand_describes_its_own_options_and_then_names_the_global_ones() {
    let root = Cli::command();
    for (path, subcommand) in subcommands(&root) {
        for line in [
            format!("flotilla {path} -h"),
            format!("flotilla {path} --help"),
            format!("flotilla help {path}"),
        ] {
            let help = help_of(&line);
            let (own, footer) = help.split_once(FOOTER).unwrap_or_else(|| panic!("{line}: {help}"));
            for argument in subcommand.get_arguments() {
                assert!(
                    own.contains(&description(argument)),
                    "{line}: {} is missing: {help}",
                    argument.get_id()
                );
            }
            for global in root.get_arguments() {
                assert!(
                    !help.contains(&description(global)),
                    "{line}: {} is described: {help}",
                    global.get_id()
                );
            }
            let named: Vec<&str> = footer.trim().split(", ").collect();
            let mut expected: Vec<String> = root.get_arguments().filter_map(flag).collect();
            expected.retain(|name| path != "trace" || name != "--verbose");
            assert_eq!(named, expected, "{line}");
        }
    }
}

#[test]
fn the_top_level_help_describes_the_global_options() {
    let help = help_of("flotilla --help");
    for global in Cli::command().get_arguments() {
        assert!(help.contains(&description(global)), "{} is missing: {help}", global.get_id());
    }
    assert_eq!(help.matches(PRECEDENCE).count(), 1, "{help}");
    assert!(help.contains("FLOTILLA_TOKEN") && help.contains("Exit codes: 0 Success"), "{help}");
}

#[test]
fn the_top_level_help_lists_each_command_under_one_heading() {
    let (root, help) = (Cli::command(), help_of("flotilla --help"));
    for subcommand in root.get_subcommands() {
        let line = format!(" {} {}", subcommand.get_name(), subcommand.get_about().unwrap());
        assert_eq!(help.matches(&line).count(), 1, "{line}: {help}");
    }
}

#[test]
fn examples_precede_the_options() {
    let root = Cli::command();
    for (path, subcommand) in subcommands(&root) {
        if subcommand.get_after_help().is_some_and(|text| text.to_string().contains(EXAMPLES)) {
            let help = help_of(&format!("flotilla {path} -h"));
            assert!(help.rfind("Examples:").is_some_and(|at| Some(at) < help.find("Options:")), "{help}");
        }
    }
    assert!(help_of("flotilla consume --help").contains("Examples:"));
}

#[test]
fn global_options_are_parsed_before_and_after_every_command() {
    for name in Cli::command().get_arguments().filter_map(flag) {
        assert!(GLOBALS.split(' ').any(|word| word == name), "{name} is not tested");
    }
    for (path, required) in COMMANDS {
        for line in
            [format!("flotilla {GLOBALS} {path} {required}"), format!("flotilla {path} {required} {GLOBALS}")]
        {
            let (Cli { global, .. }, _) =
                parse(line.split_whitespace()).unwrap_or_else(|error| panic!("{line}: {error}"));
            let Global {
                endpoints,
                profile,
                set,
                token_file,
                cafile,
                cert,
                cert_key,
                forward,
                allow_plaintext,
                no_progress,
                otlp,
                trace_ratio,
                verbose,
            } = global;
            let values = [endpoints, profile, token_file, cafile, cert, cert_key, otlp, trace_ratio];
            assert_eq!(
                values.map(Option::unwrap_or_default),
                ["a:1", "p", "t", "ca", "c", "k", "o", "1"],
                "{line}"
            );
            assert_eq!(set, ["call_timeout=1s"], "{line}");
            assert!(forward && allow_plaintext && no_progress && verbose, "{line}");
        }
    }
}

#[test]
fn invalid_arguments_of_node_and_move_commands_are_refused() {
    for (line, kind) in [
        ("node drain", ErrorKind::MissingRequiredArgument),
        ("node drain 0", ErrorKind::ValueValidation),
        ("node remove 4 2147483648", ErrorKind::ValueValidation),
        ("node can-stop", ErrorKind::MissingRequiredArgument),
        ("node add four", ErrorKind::ValueValidation),
        ("cluster move orders 0", ErrorKind::MissingRequiredArgument),
        ("cluster move orders 0 --to 1,0", ErrorKind::ValueValidation),
        ("cluster recover --lost 2,0", ErrorKind::ValueValidation),
        ("cluster balance maybe", ErrorKind::InvalidValue),
        ("cluster balance --rate 200MB", ErrorKind::ValueValidation),
        ("topic update orders --no-wait", ErrorKind::MissingRequiredArgument),
    ] {
        let error = parse(format!("flotilla {line}").split_whitespace()).unwrap_err();
        assert_eq!(error.kind(), kind, "{line}: {error}");
    }
}

#[test]
fn the_output_format_of_every_command_is_found() {
    let output =
        |line: &str| parse(line.split_whitespace()).unwrap_or_else(|error| panic!("{line}: {error}")).1;
    let mut root = Cli::command();
    root.build();
    let all = subcommands(&root);
    for (path, required) in COMMANDS {
        let line = format!("flotilla {path} {required}");
        assert_eq!(output(&line), Output::Table, "{line}");
        let (_, subcommand) = all.iter().find(|(name, _)| name == path).unwrap();
        if subcommand.get_arguments().any(|argument| argument.get_long() == Some("output")) {
            assert_eq!(output(&format!("{line} --output json")), Output::Json, "{line}");
        }
    }
    for line in ["flotilla cluster upgrade -o json", "flotilla cluster upgrade -o json hold"] {
        assert_eq!(output(line), Output::Json, "{line}");
    }
}

/// The profile does not exist, so a command that resolves its settings first fails without connecting.
#[tokio::test]
async fn output_help_needs_no_profile_and_no_cluster() {
    let mut root = Cli::command();
    root.build();
    let all = subcommands(&root);
    for (path, required) in COMMANDS.iter().filter(|(path, _)| !RECORD_COMMANDS.contains(path)) {
        let (_, subcommand) = all.iter().find(|(name, _)| name == path).unwrap();
        if subcommand.get_arguments().any(|argument| argument.get_long() == Some("output")) {
            let line =
                format!("flotilla --no-progress --profile no-such-profile {path} {required} --output help");
            let (cli, output) = parse(line.split_whitespace()).unwrap();
            let result = Box::pin(crate::commands::run(cli, output)).await;
            assert!(matches!(result, Err(Failed::HelpPrinted)), "{line}: {result:?}");
        }
    }
}

/// Only commands without positional arguments: completing a topic or group name would contact a cluster.
#[test]
fn shell_completion_offers_the_global_options_after_a_subcommand() {
    for line in ["flotilla topic list --", "flotilla cluster upgrade hold --"] {
        let words: Vec<OsString> = line.split(' ').map(OsString::from).collect();
        let last = words.len() - 1;
        let offered = clap_complete::engine::complete(&mut Cli::command(), words, last, None).unwrap();
        for name in GLOBALS.split(' ').filter(|word| word.starts_with("--")) {
            assert!(offered.iter().any(|candidate| candidate.get_value() == name), "{line}: {name}");
        }
    }
}
