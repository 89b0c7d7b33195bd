//! The rows and the AsyncAPI document of a catalog. `commands/table.toml` has the cases that need a node.

use super::{ENTRY, hidden_warning, row};
use crate::output::{Output, Printer};
use flotilla_export::catalog::asyncapi::{document, key, schema_location};
use flotilla_export::catalog::{Entry, FileFormat, Hidden, Reader};
use flotilla_schema::{Bundle, Format, Reference};
use serde_json::{Value, json};
use std::collections::BTreeSet;

const SUBJECT: &str = "shop/orders:v1";

fn entries() -> [Entry; 2] {
    let group = Reader {
        group_id: "billing".to_owned(),
        group_type: "QUEUE".to_owned(),
        filter: Some("key == 'a'".to_owned()),
        dead_letter_topic: None,
    };
    let entry = |topic: &str, subject: &str| Entry {
        topic: topic.to_owned(),
        subject: Some(subject.to_owned()),
        ..Entry::default()
    };
    [
        Entry { versions: vec![1, 2, 3, 5], groups: vec![group], ..entry("x-orders", SUBJECT) },
        Entry { hidden: Some(Hidden::Subject), ..entry("salaries", "secret") },
    ]
}

#[test]
fn rows_have_the_documented_fields_in_every_format() {
    let [entry, _] = entries();
    let group = json!({ "group_id": "billing", "group_type": "QUEUE", "filter": "key == 'a'", "dead_letter_topic": null });
    for (format, versions, groups) in [
        (Output::Table, json!(["1-3", "5"]), json!("billing (queue, filtered)")),
        (Output::Csv, json!([1, 2, 3, 5]), json!("billing (queue, key == 'a')")),
        (Output::Json, json!([1, 2, 3, 5]), json!([group])),
    ] {
        let row = row(&entry, format);
        assert_eq!((&row["versions"], &row["groups"]), (&versions, &groups));
        let fields: BTreeSet<_> = row.as_object().unwrap().keys().map(String::as_str).collect();
        assert_eq!(fields, ENTRY.columns.iter().map(|column| column.field).collect::<BTreeSet<_>>());
    }
}

#[test]
fn a_file_from_the_console_equals_the_output() {
    let entries = entries();
    for (output, format) in [
        (Output::Csv, FileFormat::Csv),
        (Output::Json, FileFormat::Json),
        (Output::Jsonl, FileFormat::JsonLines),
        (Output::Yaml, FileFormat::Yaml),
    ] {
        let rows = entries.each_ref().map(|entry| row(entry, output));
        let printed = Printer::new(output, &ENTRY).unwrap().list_text(&rows).unwrap();
        assert_eq!(format.write(&entries, Default::default()).unwrap(), printed);
    }
}

#[test]
fn a_hidden_subject_is_reported() {
    let entries = entries();
    assert_eq!(hidden_warning(&entries[..1]), None);
    assert!(hidden_warning(&entries).unwrap().contains("1 subject (secret)"));
    assert_eq!(row(&entries[1], Output::Table)["versions"], "hidden");
    assert_eq!(
        document(&entries, Default::default())["channels"]["salaries"],
        json!({ "address": "salaries", "x-flotilla": { "subject": "secret", "hidden": "subject" } })
    );
}

#[test]
fn references_point_into_the_document() {
    let text = r##"{"properties": {"next": {"$ref": "#"}, "price": {"$ref": "money.json"}}}"##;
    let money = Reference { name: "money.json", definition: r#"{"type": "integer"}"# };
    let bundle = Bundle::new(Format::JsonSchema, text, &[money], &schema_location(SUBJECT)).unwrap();
    let document = document(&entries(), [(SUBJECT.to_owned(), bundle)].into());
    let follow = |from: &Value| document.pointer(&from["$ref"].as_str().unwrap()[1..]).unwrap();

    let channel = follow(&document["operations"]["billing:_x78-orders"]["channel"]);
    assert_eq!(channel["address"], "x-orders");
    let schema = &follow(&channel["messages"]["shop_x2Forders_x3Av1"])["payload"]["schema"];
    assert_eq!(follow(&schema["properties"]["next"]), schema);
    assert_eq!(follow(&schema["properties"]["price"])["type"], "integer");
}

#[test]
fn different_names_have_different_keys() {
    assert_eq!(
        ["a_b.c-d", "a/b", "a_x2Fb", "__proto__"].map(key),
        ["a_b.c-d", "a_x2Fb", "a_x5Fx2Fb", "_x5F_proto__"]
    );
}

#[test]
fn a_protobuf_file_is_a_payload_only_if_it_has_a_message() {
    for (text, expected) in [("enum E { A = 0; }", false), ("message M {}", true)] {
        let bundle = Bundle::new(Format::Protobuf, text, &[], "#").unwrap();
        let document = document(&[], [("a".to_owned(), bundle)].into());
        assert_eq!(document["components"]["messages"]["a"].get("payload").is_some(), expected);
    }
}
