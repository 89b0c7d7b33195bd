//! The pages of traces, and the links to them.

use super::browser::Page;
use super::queue_data;
use super::site::Site;
use super::topics::{create, fill};
use super::trace_data::{add, at, context, span};
use flotilla_broker::monitor::SPANS_PER_NODE;
use flotilla_broker::telemetry::span_ring::PRODUCE;
use flotilla_broker::testing::{batch_of, body, record};
use flotilla_types::Compression;
use flotilla_types::record::add_header;
use flotilla_types::trace::{Carried, Span, TRACEPARENT, TraceContext};

const PAGE: &str = "/console/traces/trace?trace=";
const HOUR: u64 = 3_600_000;

fn by_id(trace: u128) -> String {
    format!("{PAGE}{trace:032x}")
}

fn by_offset(offset: u64) -> String {
    format!("{PAGE}jobs%2F0%40{offset}")
}

fn trace_links(page: &Page) -> Vec<String> {
    page.links().into_iter().filter(|link| link.starts_with(PAGE)).collect()
}

fn with_header(traceparent: impl ToString) -> Vec<u8> {
    let mut record = record(b"v", None);
    add_header(&mut record, TRACEPARENT, traceparent.to_string().as_bytes());
    record
}

/// Like [`Site::append`], but also records the spans of the request.
async fn append_traced(site: &Site, records: &[Vec<u8>]) {
    let broker = site.broker();
    let mut request =
        batch_of(&queue_data::topic(), &body(records), records.len() as u32, Compression::None, None);
    request.trace = Some(broker.start_produce_trace(Carried::Context(context(9, 9)), None));
    let permit = broker.admit(request.body.len(), request.timeout).await.unwrap();
    let mut pending = broker.produce(&site.context(), request, permit).await;
    let trace = pending.take_trace().unwrap();
    broker.record_produce_span(&trace, Ok(&pending.await.unwrap()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_produced_record_and_its_dead_letter_link_to_their_trace() {
    let site = Site::start().await;
    queue_data::create(&site, queue_data::policy()).await;
    let (mut admin, mut reader) = (site.admin().await, site.user("reader").await);
    site.grant("reader", ("read", "topic:jobs")).await;
    site.grant("reader", ("read", "group:workers")).await;
    let produced = fill(&mut admin, "/console/topics/produce?topic=jobs", &[("value", "v")]).await;
    queue_data::reject(&site, 1, "out of paper").await;
    let parts =
        ["send jobs", PRODUCE, "raft commit", "jobs/0@0 in group workers", "dead-lettering", "out of paper"];
    for url in [
        produced.url.as_str(),
        "/console/topics/records?topic=jobs",
        "/console/groups/dead-letters?group=workers&topic=jobs",
        "/console/dead-letters/letter?group=workers&topic=jobs&letter=0",
    ] {
        let link = trace_links(&admin.until(url, |page| !trace_links(page).is_empty()).await).remove(0);
        let page = admin.until_shown(&link, &parts).await;
        page.expect(200, "flotilla trace ");
        assert!(!page.text().contains("Open in Jaeger"));
        assert!(page.links().contains(&"/console/topics/records?topic=jobs".to_owned()));
        assert_eq!(trace_links(&reader.get(url).await), [""; 0], "{url}");
    }
    site.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_record_is_shown_with_its_batch_but_not_with_a_former_topic() {
    let site = Site::start().await;
    let mut admin = site.admin().await;
    create(&mut admin, "jobs", &[("partitions", "1")]).await;
    append_traced(&site, &[record(b"v", None), with_header(context(1, 5))]).await;
    add(&site, [at(1, span(6, 5, "deliver jobs", (0, 1)))]);
    admin.until_shown(&by_offset(0), &[PRODUCE, "jobs/0@0 has no recorded delivery"]).await;
    let ids = format!("Trace ID {:032x} Trace ID of the batch {:032x}", 1, 9);
    admin.until_shown(&by_offset(1), &[PRODUCE, "deliver jobs @1", &ids]).await;
    admin.until_shown(&by_id(1), &[&format!("were appended in trace {:032x}", 9)]).await;

    fill(&mut admin, "/console/topics/delete?topic=jobs", &[("confirm", "jobs")]).await;
    create(&mut admin, "jobs", &[("partitions", "1")]).await;
    admin.until_shown(&by_offset(0), &["No spans found", "has no record at offset 0"]).await;
    site.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stages_and_bars_stay_readable_if_a_record_waits_for_hours() {
    let site = Site::start().await;
    let mut admin = site.admin().await;
    let of_group = |group: &'static str, span: Span| at(0, span).with("messaging.consumer.group.name", group);
    let spans = [
        at(0, span(1, 99, PRODUCE, (0, 10))),
        span(2, 1, "admit", (0, 1)),
        span(3, 1, "raft commit", (2, 8)),
        span(4, 1, "apply", (8, 10)),
        of_group("fast", span(5, 99, "deliver jobs", (10, 20))),
        of_group("slow", span(6, 99, "deliver jobs", (10, 10 + 3 * HOUR))),
        of_group("slow", span(7, 99, "ack jobs", (10 + 4 * HOUR, 20 + 4 * HOUR))),
    ];
    add(&site, spans);
    for (query, part) in [
        ("", "4h00m · 7 spans on 1 node"),
        ("", "Parent 0000000000000063 is a client span"),
        ("", "in group fast Admission 1.00ms 5.0% routing and validation Replication 7.00ms 35.0%"),
        ("", "Waiting 10.0ms 50.0% in the log Spans"),
        (
            "&group=slow",
            "Waiting 3h00m 75.0% in the log Processing 1h00m 25.0% including retries Settlement 10.0ms",
        ),
        ("", "Duration 0 10.5ms"),
        ("&axis=linear", "Duration 0 1h00m 2h00m 3h00m 4h00m"),
    ] {
        admin.get(&(by_id(1) + query)).await.expect(200, part);
    }
    let page = admin.get(&by_id(1)).await;
    assert!(page.body.find("@0 · fast").unwrap() < page.body.find("@0 · slow").unwrap());
    assert!(page.body.contains(r#"<rect x="4.76%" width="14.29%""#), "raft commit");
    site.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_large_trace_is_paginated_and_keeps_its_errors_and_each_records_spans() {
    let site = Site::start().await;
    let mut admin = site.admin().await;
    let last = SPANS_PER_NODE as u64 + 50;
    add(&site, [at(1, span(9_000, 0, PRODUCE, (0, 1))).with("messaging.batch.message_count", last)]);
    add(&site, (1..=last).map(|offset| at(offset, span(offset, 9_000, "deliver jobs", (offset, last)))));
    add(&site, [at(1, span(9_001, 9_000, "ack jobs", (last, last))).failed("EXPIRED", "too late")]);
    let parts = ["omits 52 spans", "1 span failed ack jobs on node 1: EXPIRED: too late", "101–200 of 2,000"];
    let page = admin.until_shown(&(by_id(1) + "&page=2"), &parts).await;
    assert_eq!(page.attributes("data-color").len(), 100);
    let parts = ["· 2 spans on", "deliver jobs @2050", "2050 spans of other records"];
    admin.until_shown(&by_offset(last), &parts).await;
    site.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_missing_trace_is_explained() {
    let site = Site::start_with(|config| config.telemetry.traces.ring_spans = 0).await;
    queue_data::create(&site, queue_data::policy()).await;
    let mut admin = site.admin().await;
    let cases = [
        (record(b"v", None), "has no traceparent header"),
        (with_header("00-nonsense"), "header is malformed"),
        (with_header(TraceContext { sampled: false, ..context(2, 1) }), "did not sample this record"),
        (with_header(context(3, 1)), "was sampled, but its spans are no longer in memory"),
    ];
    for (offset, (record, cause)) in (0..).zip(cases) {
        site.append("jobs", &[record], None).await;
        admin.until_shown(&by_offset(offset), &[cause, "Node 1 retains no spans"]).await;
    }
    // The header is part of the record, so it requires permission to read the topic.
    site.grant("operator", ("describe", "cluster")).await;
    let page = site.user("operator").await.get(&by_offset(3)).await;
    page.expect(200, "The record cannot be read");
    assert_eq!(trace_links(&page), [""; 0]);
    site.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn evicted_spans_are_reported_with_a_link_to_jaeger() {
    let site = Site::start_with(|config| {
        config.telemetry.traces.ring_spans = 500;
        "https://jaeger.example/ui/".clone_into(&mut config.telemetry.traces.jaeger_url);
    })
    .await;
    let mut admin = site.admin().await;
    add(&site, (1..=501).map(|id| span(id, 0, "apply", (0, 7))));
    for (trace, title) in [(1, "The trace may be incomplete"), (2, "No spans found")] {
        let parts = [title, "Node 1 has evicted spans older than 1970-01-01 00:00:00.007"];
        let page = admin.until_shown(&by_id(trace), &parts).await;
        assert!(page.links().contains(&format!("https://jaeger.example/ui/trace/{trace:032x}")));
    }
    site.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lists_are_filtered_by_the_users_acls() {
    let site = Site::start().await;
    site.grant("operator", ("describe", "cluster")).await;
    let mut user = site.user("operator").await;
    for (trace, key, has_failed, (operation, resource)) in [
        (1, "messaging.destination.name", false, ("describe", "topic:private")),
        (2, "messaging.destination.name", true, ("read", "topic:private")),
        (3, "messaging.consumer.group.name", false, ("describe", "group:private")),
        (4, "messaging.flotilla.transactional_id", false, ("describe", "transactional_id:private")),
        (5, "http.route", true, ("admin", "cluster")),
    ] {
        let root = Span { context: context(trace, 1), ..span(1, 0, PRODUCE, (0, 1)) }.with(key, "private");
        add(&site, [if has_failed { root.failed("E", "m") } else { root }]);
        let views = ["latest", if has_failed { "failed" } else { "slowest" }];
        let urls = views.map(|view| format!("/console/traces?view={view}"));
        for url in &urls {
            assert!(!user.get(url).await.links().contains(&by_id(trace)), "{resource} in {url}");
        }
        site.grant("operator", (operation, resource)).await;
        for url in &urls {
            user.until(url, |page| page.links().contains(&by_id(trace))).await;
        }
    }
    site.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn traces_are_listed_and_opened_in_every_notation() {
    let site = Site::start().await;
    let mut admin = site.admin().await;
    let other = Span { context: context(2, 3), ..span(3, 0, "election", (20, 21)) };
    add(&site, [span(1, 0, "election", (0, 9)), span(2, 1, "apply", (1, 2)).failed("E", "m"), other]);
    add(&site, [span(4, 1, "raft append_entries", (1, 30)).with("messaging.flotilla.origin", "parent")]);
    for (view, traces) in [("latest", vec![2, 1]), ("slowest", vec![1, 2]), ("failed", vec![1])] {
        let mut links = trace_links(&admin.get(&format!("/console/traces?view={view}")).await);
        links.retain(|link| [by_id(1), by_id(2)].contains(link));
        assert_eq!(links, traces.into_iter().map(by_id).collect::<Vec<_>>(), "{view}");
    }
    for (input, url) in [
        (format!("+{:032X}+", 0xab), by_id(0xab)),
        (context(2, 7).to_string(), by_id(2)),
        ("jobs/0@4".to_owned(), by_offset(4)),
    ] {
        assert_eq!(admin.get(&format!("/console/traces?trace={input}")).await.url, url);
    }
    admin.get("/console/traces?trace=jobs/0").await.expect(200, "has no offset");
    admin.get(&format!("{PAGE}abc")).await.expect(400, "has 3 hexadecimal digits, expected 32");
    site.stop().await;
}
