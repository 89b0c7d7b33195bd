//! Browsing, following, decoding and exporting records.

use super::browser::{Browser, Page, encode};
use super::site::Site;
use crate::node::tests::access;
use flotilla_broker::schemas::{NewSchema, RegisterSchema};
use flotilla_broker::testing::{append_unchecked, record};
use flotilla_types::error::Describe;
use flotilla_types::record::{add_bytes, add_header, field};
use flotilla_types::{Reason, SubjectName, TopicName};
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

const LIST: &str = "/console/topics/records?topic=orders";
const RECORD: &str = "/console/topics/record?topic=orders&partition=0";
const EXPORT: &str = "/console/topics/export?topic=orders";

async fn start() -> Site {
    let site = Site::start().await;
    access::topic(site.broker(), "orders").await;
    site
}

async fn append_numbers(site: &Site, numbers: Range<u64>) {
    let records = numbers.map(|number| {
        let mut record = record(format!("value-{number};").as_bytes(), None);
        add_bytes(&mut record, field::KEY, format!("key-{number};").as_bytes());
        add_header(&mut record, "source", format!("header-{number};").as_bytes());
        record
    });
    site.append("orders", &records.collect::<Vec<_>>(), None).await;
}

pub(super) async fn register(site: &Site, format: &str, definition: &str) -> i32 {
    let (subject, format, definition) =
        (SubjectName::new(format).unwrap(), format.to_owned(), definition.to_owned());
    let schema = NewSchema { subject, format, definition, references: Vec::new(), labels: BTreeMap::new() };
    let request = RegisterSchema { schema, settings: Vec::new(), import: None, validate_only: false };
    loop {
        match site.broker().register_schema(&site.context(), request.clone()).await {
            Ok(registered) => return registered.id.get() as i32,
            // A new node raises its feature level shortly after it starts.
            Err(error) => assert_eq!(error.describe().reason, Reason::UnsupportedVersion, "{error}"),
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

fn rows(page: &Page) -> Vec<u64> {
    page.attributes("data-key").iter().filter_map(|key| key.strip_prefix("0@")?.parse().ok()).collect()
}

async fn until_rows(browser: &mut Browser, url: &str, offsets: impl IntoIterator<Item = u64>) -> Page {
    let offsets: Vec<u64> = offsets.into_iter().collect();
    browser.until(url, |page| page.status == 200 && rows(page) == offsets).await
}

fn link(page: &Page, part: &str) -> Option<String> {
    page.links().into_iter().find(|link| link.contains(part))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pages_do_not_move_when_records_are_appended() {
    let site = start().await;
    let mut browser = site.admin().await;
    browser.until_shown(LIST, &["flotilla produce orders"]).await;
    append_numbers(&site, 0..200).await;
    let newest = until_rows(&mut browser, LIST, (100..200).rev()).await;
    let relative = until_rows(&mut browser, &format!("{LIST}&offset=-150"), 50..150).await;
    append_numbers(&site, 200..400).await;
    let older = until_rows(&mut browser, &link(&newest, "before=").unwrap(), (0..100).rev()).await;
    assert_eq!(link(&older, "before="), None);
    until_rows(&mut browser, &link(&older, "after=").unwrap(), (100..200).rev()).await;
    until_rows(&mut browser, &link(&relative, "after=").unwrap(), 150..250).await;
    site.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_control_selects_records_or_explains_its_error() {
    let site = start().await;
    let mut browser = site.admin().await;
    append_numbers(&site, 0..200).await;
    let long = "x".repeat(1025);
    for (parameter, offsets, text) in [
        (("offset", "5:8"), 5..8, "flotilla consume orders --offset 5:8"),
        (("offset", "@-1h"), 0..100, "--until-end"),
        (("offset", "900"), 0..0, "The stored offsets are 0 to 199"),
        (("offset", "soon"), 0..0, "\"soon\" is not a valid offset"),
        (("partition", "1"), 0..0, "expected 0 to 0"),
        (("q", "KEY-7;"), 7..8, "1 match"),
        (("q", "header-8;"), 8..9, "grep -aiFe 'header-8;'"),
        (("q", "value-9;"), 9..10, "key-9;"),
        (("q", ".*"), 0..0, "No matching records"),
        (("q", long.as_str()), 0..0, "1025 bytes, limit 1024"),
        (("where", "key == 'key-3;'"), 3..4, "--where"),
        (("where", "key =="), 0..0, "invalid filter at column 7"),
        (("where", "timestamp < 1700000000"), 0..0, "is in seconds"),
        (("before", "1.2"), 0..0, "expected MILLISECONDS.PARTITION.OFFSET"),
    ] {
        let url = format!("{LIST}&{}", encode(&[parameter]));
        browser.until(&url, |page| page.shows(text) && offsets.clone().eq(rows(page))).await;
    }
    browser.until_shown(&format!("{LIST}&q=value"), &["About 50% of 200 offsets searched"]).await;
    site.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn following_returns_each_record_once_or_marks_the_gap() {
    let site = start().await;
    let mut browser = site.admin().await;
    let mut page = browser.get(&format!("{LIST}&follow=true")).await;
    for (appended, shown) in [(0..3, 0..3), (3..103, 3..103), (103..300, 200..300)] {
        append_numbers(&site, appended.clone()).await;
        let feed = page.attributes("data-feed").remove(0);
        page = until_rows(&mut browser, &feed, shown.clone().rev()).await;
        assert_eq!(page.text().contains("Records were skipped"), appended != shown);
    }
    until_rows(&mut browser, &link(&page, "before=").unwrap(), (100..200).rev()).await;
    site.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_kind_of_value_is_shown() {
    let site = start().await;
    let avro =
        register(&site, "avro", r#"{"type":"record","name":"A","fields":[{"name":"grams","type":"long"}]}"#)
            .await;
    let protobuf = register(
        &site,
        "protobuf",
        "syntax = 'proto3'; message A { int32 a = 1; } message B { int32 b = 1; }",
    )
    .await;
    let json = register(&site, "json-schema", "{}").await;
    let plain = |value: &[u8]| record(value, None);
    let prefixed = |id: i32, value: &[u8]| plain(&[&[0_u8][..], &id.to_be_bytes()[..], value].concat());
    let (mut traced, mut malformed) = (plain(b"v"), plain(b"v"));
    add_header(&mut traced, "traceparent", b"00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01");
    add_bytes(&mut malformed, field::HEADER, b"\x0a\x01\xff");
    let cases = [
        (plain(b"\x54"), Some(avro), r#""grams" : 42"#),
        (prefixed(avro, b"\x56"), None, r#""grams" : 43"#),
        (plain(b"\x08\x07"), Some(protobuf), r#""a" : 7"#),
        (plain(b""), Some(protobuf), "Protobuf protobuf@1"),
        (prefixed(protobuf, b"\x02\x02\x08\x07"), None, r#""b" : 7"#),
        (prefixed(json, b"[true]"), None, "[ true ]"),
        (plain(b"\xff"), Some(avro), "The value cannot be decoded"),
        (plain(b"v"), Some(99), "schema id 99 is unknown"),
        (plain(br#"{"id":18446744073709551615}"#), None, r#""id" : 18446744073709551615"#),
        (plain(b"\xffA"), None, "000000 ff 41 .A"),
        (plain(b""), None, "Empty value"),
        (Vec::new(), None, "Null value"),
        (plain(&vec![b'x'; 1 << 20]), None, "Showing the first 64.0KiB of 1.0MiB"),
        (record(b"v", Some("m-1")), None, "Message ID m-1"),
        (traced, None, "Trace ID 0af7651916cd43dd8448eb211c80319c"),
    ];
    let mut admin = site.admin().await;
    for (offset, (record, schema_id, text)) in cases.into_iter().enumerate() {
        site.append("orders", &[record], schema_id).await;
        admin.until_shown(&format!("{RECORD}&offset={offset}"), &[text]).await;
    }
    append_unchecked(site.broker(), &TopicName::new("orders").unwrap(), malformed).await;
    admin.until_shown(&format!("{RECORD}&offset=15"), &["The record is malformed"]).await;
    admin.get(&format!("{RECORD}&offset=16")).await.expect(404, "next offset is 16");
    admin.get(EXPORT).await.expect(400, "offset 15 of partition 0 is malformed");
    assert_eq!(
        admin.get("/console/topics/record/value?topic=orders&partition=0&offset=12").await.body.len(),
        1 << 20
    );

    // Neither a page, a search nor an export reveals a schema that the user may not read.
    let mut alice = site.user("alice").await;
    site.grant("alice", ("describe", "topic:orders")).await;
    alice.get(LIST).await.expect(403, "Permission denied");
    site.grant("alice", ("read", "topic:orders")).await;
    alice.until_shown(&format!("{RECORD}&offset=0"), &["may not read its subject"]).await;
    for (browser, count) in [(&mut admin, 2_usize), (&mut alice, 0)] {
        until_rows(browser, &format!("{LIST}&offset=0:9&q=grams"), 0..count as u64).await;
        assert_eq!(browser.get(&format!("{EXPORT}&offset=0:9")).await.body.matches("grams").count(), count);
    }
    site.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_export_is_complete_or_refused() {
    let site = start().await;
    let mut browser = site.admin().await;
    site.append("orders", &[record(b"=1+1", None)], None).await;
    let csv = browser.get(&format!("{EXPORT}&format=csv")).await;
    assert!(
        csv.body.starts_with("topic,partition,offset,") && csv.body.contains(",PTErMQ==,base64,"),
        "{}",
        csv.body
    );
    assert_eq!(csv.header("content-disposition"), Some("attachment; filename*=UTF-8''orders.csv"));
    // JSON needs six bytes for each of these.
    for _ in 0..6 {
        site.append("orders", &[record(&vec![1; 1 << 20], None)], None).await;
    }
    assert_eq!(browser.get(&format!("{EXPORT}&offset=0:5")).await.body.lines().count(), 5);
    browser
        .get(EXPORT)
        .await
        .expect(400, "exceeds 32.0MiB; this command has no limit: flotilla consume orders");
    site.stop().await;
}
