//! Producing and resending records.

use super::browser::{Browser, Page};
use super::log;
use super::site::Site;
use super::topics::{create, fill, orders};
use flotilla_broker::produce::NewRecord;
use flotilla_broker::schemas::{NewSchema, RegisterSchema};
use flotilla_types::limits::RECORD_MAX_BYTES;
use flotilla_types::trace::TRACEPARENT;
use flotilla_types::{Offset, PartitionId, SubjectName};

const FORM: &str = "/console/topics/produce?topic=orders";

async fn start(settings: &[(&str, &str)]) -> (Site, Browser) {
    let site = Site::start().await;
    let mut admin = site.admin().await;
    create(&mut admin, "orders", settings).await;
    (site, admin)
}

/// The record that a result page reports, without its trace context.
async fn stored(site: &Site, page: &Page) -> NewRecord {
    page.expect(200, "Produced the record");
    let (partition, offset) = page.url.split_once("partition=").unwrap().1.split_once("&offset=").unwrap();
    let (partition, offset) = (PartitionId(partition.parse().unwrap()), Offset(offset.parse().unwrap()));
    let (record, _) = site.broker().read_record(&site.context(), &orders(), partition, offset).await.unwrap();
    let headers = record.headers.into_iter().filter(|header| header.key != TRACEPARENT);
    NewRecord {
        partition: Some(partition),
        timestamp: None,
        key: record.key.map(Vec::from),
        value: record.value.map(Vec::from),
        headers: headers.map(|header| (header.key, header.value.into())).collect(),
        message_id: record.message_id,
        deliver_at: record.deliver_at,
        expire_at: record.expire_at,
        schema_id: record.schema_id,
    }
}

/// Stores a record and returns the URL of the form that resends it.
async fn resend_url(site: &Site, record: &NewRecord) -> String {
    let sent = site.broker().send_record(&site.context(), &orders(), record).await.unwrap();
    format!("{FORM}&partition={}&offset={}", sent.partition, sent.offset)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_record_has_the_submitted_fields_and_a_trace() {
    let (site, mut admin) = start(&[("partitions", "6"), ("dedup_window", "1h")]).await;
    let fields = [
        ("key", "abc"),
        ("value", "confidential\n"),
        ("headers", "a=1\n\na=\\xff="),
        ("routing_key", "eu.paid"),
        ("message_id", "m"),
        ("deliver_after", "1m"),
        ("expire_after", "3m"),
    ];
    let page = fill(&mut admin, FORM, &fields).await;
    let record = stored(&site, &page).await;
    let headers: [(&str, &[u8]); 3] = [("a", b"1"), ("a", b"\xff="), ("routing-key", b"eu.paid")];
    let expected = NewRecord {
        partition: Some(PartitionId(3)),
        timestamp: None,
        key: Some("abc".into()),
        value: Some("confidential\n".into()),
        headers: headers.map(|(name, value)| (name.to_owned(), value.to_vec())).into(),
        message_id: Some("m".to_owned()),
        deliver_at: record.deliver_at,
        expire_at: Some(record.deliver_at.unwrap() + 120_000),
        schema_id: None,
    };
    assert_eq!(record, expected);
    page.expect(200, &format!("00-{}-", &page.text().split_once("with trace ID ").unwrap().1[..32]));
    fill(&mut admin, FORM, &fields)
        .await
        .expect(200, "Nothing was produced The record at offset 0 of orders/3");
    assert!(!log::since(0).contains("confidential"));
    site.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_resend_keeps_every_byte_and_is_not_deduplicated() {
    let (site, mut admin) =
        start(&[("partitions", "3"), ("dedup_window", "1h"), ("max_batch_bytes", "64KiB")]).await;
    let blank = NewRecord { partition: Some(PartitionId(1)), ..NewRecord::default() };
    let mut records = vec![blank.clone(), NewRecord { schema_id: Some(77), ..blank.clone() }];
    let all: Vec<u8> = (0..=255).collect();
    for bytes in [all.as_slice(), b"", b" a ", b"\n\na\n", b"\r\n\r\\n\0", b"a.b", b"#", br"&lt;\x41"] {
        let headers = ["a=", "", "a=", "routing-key"].map(|name| (name.to_owned(), bytes.to_vec())).into();
        records.push(NewRecord {
            key: Some(bytes.into()),
            value: Some(bytes.into()),
            headers,
            ..blank.clone()
        });
    }
    // The message ID takes the other two bytes.
    records.extend(
        [b'\n', 0xff]
            .map(|byte| NewRecord { value: Some(vec![byte; RECORD_MAX_BYTES - 2]), ..blank.clone() }),
    );
    for (index, record) in records.into_iter().enumerate() {
        let url =
            resend_url(&site, &NewRecord { message_id: Some(index.to_string()), ..record.clone() }).await;
        let is_equal = stored(&site, &fill(&mut admin, &url, &[]).await).await == record;
        assert!(is_equal, "record {index}");
    }
    site.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_schema_encodes_json_unless_it_is_resent_unedited() {
    let site = Site::start().await;
    let mut admin = site.admin().await;
    let schema = NewSchema {
        subject: SubjectName::new("order").unwrap(),
        format: "protobuf".to_owned(),
        definition: "syntax = \"proto3\"; message Order { int32 id = 1; }".to_owned(),
        references: Vec::new(),
        labels: [].into(),
    };
    let request = RegisterSchema { schema, settings: Vec::new(), import: None, validate_only: false };
    assert_eq!(site.broker().register_schema(&site.context(), request).await.unwrap().id.get(), 1);
    create(&mut admin, "orders", &[("schema_subject", "order")]).await;
    // Confluent's prefix, and the field twice, which no encoder would write.
    let original = vec![0, 0, 0, 0, 1, 0, 8, 4, 8, 5];
    let resend =
        resend_url(&site, &NewRecord { value: Some(original.clone()), ..NewRecord::default() }).await;
    let edit = [("value", r#"{"id": 7}"#)];
    for (url, changes, value, schema_id) in [
        (FORM, &edit[..], vec![8, 7], Some(1)),
        (resend.as_str(), &edit[..], vec![0, 0, 0, 0, 1, 0, 8, 7], None),
        (resend.as_str(), &[][..], original, None),
    ] {
        let record = stored(&site, &fill(&mut admin, url, changes).await).await;
        assert_eq!((record.value, record.schema_id), (Some(value), schema_id));
    }
    fill(&mut admin, FORM, &[("value", r#"{"id": "x"}"#)]).await.expect(400, "does not match schema order@1");
    assert!(!log::since(0).contains("does not match schema order@1"), "such an error can quote the value");
    fill(&mut admin, FORM, &[("value", "/w=="), ("value_format", "base64")]).await.expect(400, "record 0: ");
    site.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_input_stays_in_the_form_and_produces_nothing() {
    let (site, mut admin) = start(&[]).await;
    let large = "x".repeat(RECORD_MAX_BYTES + 1);
    let cases: [(&[(&str, &str)], &str); 10] = [
        (&[("value", "x"), ("value_format", "null")], "must be blank"),
        (&[("value", "x"), ("value_format", "base64")], "expected base64"),
        (&[("value", "{}"), ("value_format", "json")], "the topic has no schema"),
        (&[("value", large.as_str())], "1048577 bytes, limit 1048576"),
        (&[("key", r"\q"), ("key_format", "escaped")], r"invalid key: invalid escape \q"),
        (&[("headers", "a: b")], "line 1: expected name=value"),
        (&[("routing_key", "eu.*")], "has a wildcard"),
        (&[("routing_key", "a"), ("headers", "routing-key=b")], "also specified as a header"),
        (&[("to_partition", "1")], "partition is 1, expected 0 to 0"),
        (&[("deliver_after", "1h"), ("expire_after", "1m")], "would expire before"),
    ];
    for (changes, message) in cases {
        let page = fill(&mut admin, FORM, changes).await;
        page.expect(400, message);
        assert!(changes.iter().all(|(name, value)| page.fields()[*name] == *value), "{message}");
    }
    fill(&mut admin, FORM, &[]).await.expect(200, "Produced the record at offset 0");
    site.grant("writer", ("write", "topic:orders")).await;
    site.user("writer")
        .await
        .get(&format!("{FORM}&partition=0&offset=0"))
        .await
        .expect(403, "Permission denied");
    site.stop().await;
}
