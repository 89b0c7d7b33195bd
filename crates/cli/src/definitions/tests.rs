//! Files that are accepted, and the line that the error of an invalid one names.

use super::file::File;
use super::queues::Queue;
use super::reader::{entries, text};
use crate::escape::yaml;
use crate::record_filter::FilterArgs;
use flotilla_export::yaml::document;
use std::collections::BTreeMap;

fn error_of(bytes: &[u8]) -> Option<String> {
    File::decode("f", bytes).and_then(|file| file.parse(0)).err().map(|failed| failed.to_string())
}

#[test]
fn an_error_names_its_line() {
    for (content, line, expected) in [
        ("", 1, "expected a mapping"),
        ("# Nothing\n", 1, "expected a mapping"),
        ("topics: {}\ntopic: {}", 2, "unknown key \"topic\""),
        ("topics:\n  a:\n    retention: 1d\n    retension: 1d", 4, "unknown key \"retension\""),
        ("topics:\n  a:\n    partitions: 1\n    partitions: 2", 4, "duplicate key \"partitions\""),
        ("topics:\n  a:\n  b:\n  'a':", 4, "duplicate key \"a\""),
        ("topics:\n  a:\n\tpartitions: 1", 3, "not tabs"),
        ("topics:\n  a:\n    partitions: 1e3", 3, "partitions is \"1e3\": expected 1 to"),
        ("topics:\n  a:\n    retention: 7", 3, "retention is \"7\""),
        ("topics:\n  a:\n    labels:\n      dead-letters-of: b", 4, "the cluster sets"),
        ("topics:\n  a:\n  a b:", 3, "topic \"a b\""),
        ("topics:\n- a", 2, "expected a mapping"),
        ("topics:\n  a: !secret b", 2, "without a tag"),
        ("topics: {}\n---\nqueues: {}", 2, "more than one document"),
        ("queues:\n  q:\n    max_attempts: 0", 3, "expected 1 to 1000"),
        ("queues:\n  q:\n    unique: no", 3, "true or false"),
        ("queues:\n  q:\n    filter: key =", 3, "filter is"),
        ("queues:\n  q:\n    topics: [a, null]", 3, "quote the text null"),
        ("queues:\n  q:\n    topics: [a]\n    partitions: 2", 2, "cannot be used with `topics`"),
        ("queues:\n  q:\n    start: noon", 3, "start is \"noon\""),
        ("queues:\n  q:\n    route: []", 3, "the list of routes is empty"),
        ("queues:\n  q:\n    route: [a, [b]]", 3, "expected a single value"),
        ("queues:\n  q:\n    workers: a", 3, "expected a list"),
        ("topics:\n  t:\n    senders:\n    - a\n    - ''", 5, "not a valid principal"),
        ("schemas:\n  s:\n    versions:\n    - {format: avro}", 4, "either a `definition` or a `file`"),
        ("schemas:\n  s:\n    versions:\n    - {definition: a, file: a.avsc}", 4, "either a `definition`"),
        ("schemas:\n  s:\n    versions:\n    - file: a.txt", 4, "a.txt: the extension"),
        ("schemas:\n  s:\n    versions:\n    - file: missing.proto", 4, "missing.proto: No such file"),
        ("topics:\n  a: &a\n    retention: 6M", 3, "write 6m for minutes"),
        ("queues:\n  q: &q\n    lease: 1m\ntopics:\n  t:\n    <<: *q", 3, "unknown key \"lease\""),
        ("schedules:\n  s:\n    topic: t\n    every: 1h\n    value: {\"a\": 1}", 5, "quote text"),
        ("schemas:\n  s:\n    versions:\n    - format: xml", 4, "expected json-schema"),
        ("acls:\n- principal: a\n  resource: cluster\n  allow: [raed]", 4, "raed"),
        ("acls:\n- {principal: a, resource: cluster}", 2, "no operations"),
        ("quotas:\n- {principal: a, requests: 1}\n- {principal: a, fetch: 1MiB}", 3, "duplicate entry"),
        ("quotas:\n- principal: a", 2, "no limit"),
    ] {
        let error = error_of(content.as_bytes()).unwrap_or_else(|| panic!("{content:?} is accepted"));
        assert!(
            error.starts_with(&format!("f:{line}: ")) && error.contains(expected),
            "{content:?}: {error}"
        );
    }
}

#[test]
fn a_file_is_read_as_editors_save_it() {
    let content =
        "topics:\n  a: &small\n    partitions: 1\n  b: {<<: *small}\nqueues:\n  a:\nacls: []\n---\n";
    for (variant, bytes) in crate::saved_files::saved_variants(content) {
        assert_eq!(error_of(&bytes), None, "{variant}");
    }
}

#[test]
fn a_route_is_the_filter_that_the_commands_create() {
    let filter = |keys: &str| {
        let root = document::parse(&format!("q: {{{keys}}}")).unwrap();
        Queue::parse(&entries(&root).unwrap()[0], 0).unwrap().get("filter").map(str::to_owned)
    };
    for (keys, routes, expression) in [
        ("route: eu.#", "eu.#", None),
        ("route: [b.*, a], filter: none", "a b.*", None),
        ("route: a, filter: 'key == \"k\"'", "a", Some("key == \"k\"")),
    ] {
        let routes = routes.split(' ').map(str::to_owned).collect();
        let flags =
            FilterArgs { routes, expression: expression.map(str::to_owned) }.filter().unwrap().unwrap();
        assert_eq!(filter(keys).as_deref(), Some(flags.as_str()), "{keys}");
    }
}

#[test]
fn workers_and_senders_get_only_the_access_that_they_need() {
    for (content, expected) in [
        ("queues: {q: {workers: [], senders: null}}", ""),
        ("queues: {q: {workers: [w]}}", "w group:q read; w topic:q read"),
        ("queues: {q: {topics: [a, b], workers: ['*']}}", "* group:q read; * topic:a read; * topic:b read"),
        ("queues: {q: {topics: [a], senders: [s]}}", "s group:q describe; s topic:a write"),
        ("queues: {q: {topics: [a, q], senders: [s]}}", "s group:q describe; s topic:q write"),
        ("queues: {q: {workers: [p], senders: [p]}}", "p group:q describe+read; p topic:q read+write"),
        ("topics: {t: {senders: [r, s]}}", "r topic:t write; s topic:t write"),
        (
            "queues: {q: {topics: [a], dead_letter_topic: dead}, other: , dead: {workers: [w]}}",
            "w group:dead read; w topic:a read; w topic:dead read",
        ),
        (
            "queues: {q: {topics: [a, b], senders: [s]}}",
            "queue q has several topics; list the senders under one of them",
        ),
        (
            "queues: {'q*': {topics: [a], workers: [w]}}",
            "an ACL for group:q* would apply to all names with that prefix",
        ),
    ] {
        let definitions = File::decode("f", content.as_bytes()).unwrap().parse(0).unwrap();
        let topics_of = |queue: &Queue| {
            if queue.topics.is_empty() { [queue.name.clone()].into() } else { queue.topics.clone() }
        };
        let mut found = Vec::new();
        match definitions.grants(topics_of) {
            Ok(grants) => {
                for ((principal, resource), (_, operations)) in grants.allowed {
                    let mut names = operations.names();
                    names.sort_unstable();
                    found.push(format!("{principal} {resource} {}", names.join("+")));
                }
            }
            Err(problem) => found.push(problem.failed.to_string()),
        }
        found.sort();
        assert_eq!(found.join("; "), expected, "{content}");
    }
}

#[test]
fn a_schema_is_found_relative_to_the_file() {
    let directory = tempfile::tempdir().unwrap();
    std::fs::create_dir(directory.path().join("schemas")).unwrap();
    std::fs::write(directory.path().join("schemas/order.AVSC"), "\"int\"").unwrap();
    let content = "schemas: {order: {versions: [{file: schemas/order.AVSC}]}}";
    let name = directory.path().join("shop.yaml").display().to_string();
    assert!(File::decode(&name, content.as_bytes()).unwrap().parse(0).is_ok());
    assert!(error_of(content.as_bytes()).unwrap().contains("No such file"));
}

#[test]
fn names_and_values_remain_text() {
    let plain = ["no", "On", "1e3", "010", "0x1f", "1.10", "1_000", "true", ".inf", "2026-01-02", "1:30"];
    let others = [
        "",
        "null",
        "NULL",
        "~",
        " a ",
        "a:\u{a0}b",
        "*",
        "<<",
        "a: b",
        "# a",
        "a\n\n",
        " a\n  b",
        "a\r\nb",
        "\ta",
        "\u{1b}\u{85}\u{feff}",
    ];
    let exported = |word: &str| (word.to_owned(), yaml::to_string(&BTreeMap::from([(word, word)])).unwrap());
    let written = plain.map(|word| (word.to_owned(), format!("{word}: {word}")));
    for (word, content) in plain.into_iter().chain(others).map(exported).chain(written) {
        let root = document::parse(&content).unwrap();
        let entry = &entries(&root).unwrap()[0];
        assert_eq!(
            (entry.key.as_str(), text(&entry.value).unwrap()),
            (word.as_str(), word.as_str()),
            "{content}"
        );
    }
}
