//! The HTTP API for records and queues.

use super::console::log;
use super::web::{exchange, rest};
use super::*;
use crate::web::api::{OPENAPI, ROUTES};
use serde_json::{Value, json};
use std::collections::BTreeSet;

const RECORDS: &str = "/v1/topics/t/records";

async fn ok(node: &Node, line: &str) -> Value {
    let (status, body) = rest(node, line, &[]).await;
    assert_eq!(status, 200, "{line}: {body}");
    body
}

async fn create_avro_topic(node: &Node) {
    let schema = json!({"type": "record", "name": "R", "fields": [{"name": "n", "type": "int"}]}).to_string();
    ok(node, &format!("POST /subjects/t-value/versions {}", json!({"schema": schema}))).await;
    let mut create = flotilla_broker::testing::create("t");
    create.config.schema_subject = flotilla_types::schema::SubjectName::new("t-value").ok();
    node.broker.create_topic(&flotilla_broker::testing::administrator(), create).await.unwrap();
}

/// Checks that the document declares each field of `value`, and that the required ones are present.
fn assert_documented(value: &Value, schema: &Value, document: &Value) {
    if let Some(path) = schema["$ref"].as_str() {
        return assert_documented(value, document.pointer(&path[1..]).unwrap(), document);
    }
    for part in schema["allOf"].as_array().into_iter().flatten() {
        let part = part["$ref"].as_str().map_or(part, |path| document.pointer(&path[1..]).unwrap());
        let mut own = value.clone();
        own.as_object_mut().unwrap().retain(|name, _| part["properties"].get(name).is_some());
        assert_documented(&own, part, document);
    }
    for name in schema["required"].as_array().into_iter().flatten() {
        assert!(value.get(name.as_str().unwrap()).is_some(), "{name} is missing in {value}");
    }
    if let Some((fields, properties)) = value.as_object().zip(schema.get("properties")) {
        for (name, field) in fields {
            let property = properties.get(name).unwrap_or_else(|| panic!("{name} is not documented"));
            assert_documented(field, property, document);
        }
    }
    for item in value.as_array().into_iter().flatten() {
        assert_documented(item, &schema["items"], document);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn records_are_sent_read_and_settled_as_the_openapi_document_says() {
    let dev = dev().await;
    create(&dev.channel, "t", 1).await;
    let document = ok(&dev.node, "GET /v1/openapi.json").await;
    let call = async |route: &str, rest: &str| {
        let (method, path) = route.split_once(' ').unwrap();
        let body = ok(&dev.node, &(route.replace("{topic}", "t").replace("{group}", "g") + rest)).await;
        let response = &document["paths"][path][method.to_lowercase()]["responses"]["200"];
        assert_documented(&body, &response["content"]["application/json"]["schema"], &document);
        body
    };
    let (send, read) = ("POST /v1/topics/{topic}/records", "GET /v1/topics/{topic}/records");
    let records =
        r#"{"key":"k","value":"<b>é\n","message_id":"m"}, {"value":{"n":1.50}}, {"value":{"base64":"/w=="}}"#;
    let sent = call(send, &format!(" \u{feff}{{\"records\":[{records}]}}\r\n")).await;
    assert_eq!(sent["results"][2], json!({"partition": 0, "offset": 2, "duplicate": false}));
    let first = call(read, "?from=start&limit=1").await;
    let record = &first["records"][0];
    assert_eq!(
        (&record["key"], &record["value"], &first["at_end"]),
        (&json!("k"), &json!("<b>é\n"), &json!(false))
    );
    let rest = call(read, &format!("?cursor={}", first["cursor"].as_str().unwrap())).await;
    assert_eq!(rest["records"][0]["value"], r#"{"n":1.50}"#);
    assert_eq!(
        (&rest["records"][1]["value"], &rest["records"][1]["value_encoding"]),
        (&json!("/w=="), &json!("base64"))
    );
    assert_eq!(rest["at_end"], true);
    let copy = call(send, &format!(" {}", json!({"records": [record]}))).await;
    assert_eq!(copy["results"], json!([{"partition": 0, "offset": 0, "duplicate": true}]));
    assert_eq!(call(read, "?filter=key+%3D%3D+'k'").await["records"], first["records"]);

    let pull =
        async || call("POST /v1/queues/{group}/pull", r#" {"topic":"t","limit":10,"wait":"20s"}"#).await;
    let deliveries = pull().await["deliveries"].take();
    assert_eq!((&deliveries[0]["value"], &deliveries[2]["delivery_count"]), (&record["value"], &json!(1)));
    let settlement =
        |index: usize, outcome| json!({"delivery_id": deliveries[index]["delivery_id"], "outcome": outcome});
    let unknown = json!({"delivery_id": "AQID", "outcome": "ack"});
    let settlements =
        json!([settlement(0, "ack"), settlement(1, "release"), settlement(2, "reject"), unknown]);
    let settled =
        call("POST /v1/queues/{group}/settle", &format!(" {}", json!({"settlements": settlements}))).await;
    assert_eq!((&settled["failed"], &settled["results"][0]["error"]), (&json!(1), &Value::Null));
    let again = pull().await["deliveries"].take();
    assert_eq!((again.as_array().unwrap().len(), &again[0]["offset"]), (1, &json!(1)));
    dev.node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn jobs_are_found_rescheduled_cancelled_and_counted() {
    const GET: &str = "GET jobs/{topic}/{partition}/{offset}";
    let dev = dev().await;
    create(&dev.channel, "t", 1).await;
    let document: Value = serde_json::from_str(OPENAPI).unwrap();
    let records =
        r#"{"value":"a"},{"value":"b","message_id":"m"},{"value":"c","key":"/w==","key_encoding":"base64"}"#;
    ok(&dev.node, &format!("POST {RECORDS} {{\"records\":[{records}]}}")).await;
    ok(&dev.node, r#"POST /v1/queues/g/pull {"topic":"t","wait":"20s","lease":"10m"}"#).await;
    for (route, tail, pointer, expected) in [
        (GET, "t/0/0", "/state", json!("running")),
        (GET, "t/0/18446744073709551615", "/state", json!("unknown")),
        ("GET depth", "", "/available", json!(2)),
        ("GET jobs", "?topic=t&limit=2", "/next_page_token", json!("0:2-3")),
        ("GET jobs", "?topic=t&page_token=0:2-3", "/jobs/0/key", json!("/w==")),
        ("GET jobs", "?topic=t&key=/w==&key_encoding=base64", "/jobs/0/offset", json!(2)),
        ("GET jobs", "?topic=t&key=", "/jobs", json!([])),
        ("POST reschedule", r#" {"topic":"t","message_id":"m","delay":"2h"}"#, "/rescheduled", json!(1)),
        ("GET jobs", "?topic=t&state=dead,delayed", "/jobs/0/message_id", json!("m")),
        ("POST cancel", r#" {"topic":"t","filter":"true","validate_only":true}"#, "/cancelled", json!(2)),
        ("POST cancel", r#" {"topic":"t","message_id":"m"}"#, "/cancelled", json!(1)),
        ("GET jobs", "?topic=t&message_id=m", "/jobs/0/state", json!("cancelled")),
        ("POST cancel", r#" {"topic":"t","positions":[{"partition":0,"offset":0}]}"#, "/leased", json!(1)),
        (GET, "t/0/0", "/cancel_requested", json!(true)),
        ("GET depth", "?topic=t", "/total", json!(2)),
        ("GET jobs/{partition}/{offset}", "0/1", "/is_final", json!(true)),
        ("POST wait", r#" {"jobs":[{"partition":0,"offset":1}]}"#, "/jobs/0/state", json!("cancelled")),
        ("POST jobs", r#" {"records":[{"value":"d"}]}"#, "/results/0/topic", json!("t")),
    ] {
        let (method, name) = route.split_once(' ').unwrap();
        let body =
            ok(&dev.node, &format!("{method} /v1/queues/g/{}{tail}", name.split('{').next().unwrap())).await;
        assert_eq!(body.pointer(pointer), Some(&expected), "{route} {tail}: {body}");
        let operation = &document["paths"][format!("/v1/queues/{{group}}/{name}")][method.to_lowercase()];
        assert_documented(
            &body,
            &operation["responses"]["200"]["content"]["application/json"]["schema"],
            &document,
        );
    }
    for (request, status, text) in [
        ("GET typo/jobs/t/0/0", 404, "typo"),
        ("GET typo/depth", 404, "typo"),
        ("GET g/depth?topic=typo", 404, "typo"),
        ("GET g/jobs/t/1/0", 400, "0 to 0"),
        ("GET g/jobs/t/0/-1", 400, "offset is \"-1\""),
        ("GET typo/jobs", 404, "typo"),
        (r#"POST typo/wait {"jobs":[{"partition":0,"offset":0}]}"#, 404, "typo"),
        (r#"POST g/wait {"jobs":[]}"#, 400, "jobs"),
        ("GET g/jobs?topic=t&state=late", 400, "waiting, delayed"),
        ("GET g/jobs?topic=t&key=a&message_id=b", 400, "only one of"),
        (r#"POST g/cancel {"topic":"t"}"#, 400, "specify one of"),
        (r#"POST g/cancel {"topic":"t","filter":""}"#, 400, "filter"),
        (r#"POST g/cancel {"topic":"t","key":"k","delay":"1h"}"#, 400, "use reschedule"),
        (r#"POST g/reschedule {"topic":"t","key":"k"}"#, 400, "due_ms and delay"),
        (r#"POST g/reschedule {"topic":"t","key":"k","due_ms":1800000000}"#, 400, "check its unit"),
    ] {
        let (actual, body) = rest(&dev.node, &request.replacen(' ', " /v1/queues/", 1), &[]).await;
        assert!(
            actual == status && body["error"]["message"].as_str().unwrap().contains(text),
            "{request}: {body}"
        );
    }
    let states = flotilla_broker::queue::JobState::NAMES.map(|(_, name)| name);
    assert_eq!(document["components"]["schemas"]["Job"]["properties"]["state"]["enum"], json!(states));
    dev.node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wait_returns_once_all_jobs_have_ended() {
    let dev = dev().await;
    create(&dev.channel, "t", 2).await;
    super::subscriptions::subscribe(&dev.node.broker, "g", &["t"], &[]).await;
    let records = json!({"records": [{"value": "ack", "partition": 0}, {"value": "reject", "partition": 1}]});
    let jobs = ok(&dev.node, &format!("POST /v1/queues/g/jobs {records}")).await["results"].take();
    let wait = async |time| {
        ok(&dev.node, &format!("POST /v1/queues/g/wait {}", json!({"jobs": jobs, "wait": time}))).await
    };
    let work = async {
        for _ in 0..2 {
            assert_eq!(wait("50ms").await["all_final"], false);
            let job = ok(&dev.node, r#"POST /v1/queues/g/pull {"wait":"20s"}"#).await["deliveries"][0].take();
            let settlement =
                json!({"delivery_id": job["delivery_id"], "outcome": job["value"], "reason": "declined"});
            ok(&dev.node, &format!("POST /v1/queues/g/settle {}", json!({"settlements": [settlement]})))
                .await;
        }
    };
    let (ended, ()) = tokio::join!(wait("60s"), work);
    let fields =
        ["/all_final", "/jobs/0/state", "/jobs/1/state", "/jobs/1/last_error"].map(|at| ended.pointer(at));
    assert_eq!(json!(fields), json!([true, "finished", "dead", "declined"]), "{ended}");
    dev.node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_refused_value_is_quoted_in_the_response_but_not_in_the_log() {
    log::capture();
    let dev = dev().await;
    create_avro_topic(&dev.node).await;
    for body in [r#"{"records":[{"value":{"n":"classified"}}]}"#, r#"{"records":"classified"}"#] {
        let position = log::position();
        let (status, response) = rest(&dev.node, &format!("POST {RECORDS} {body}"), &[]).await;
        assert!(status == 400 && response.to_string().contains("classified"), "{response}");
        let logged = log::since(position);
        assert!(logged.contains("INVALID_ARGUMENT") && !logged.contains("classified"), "{logged}");
    }
    dev.node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_schema_encodes_and_decodes_json() {
    let dev = dev().await;
    create_avro_topic(&dev.node).await;
    let send = |values: &str| format!("POST {RECORDS} {{\"records\":[{values}]}}");
    let (status, body) = rest(&dev.node, &send(r#"{"value":{"n":1}},{"value":{"n":"x"}}"#), &[]).await;
    assert!(status == 400 && body["error"]["message"].as_str().unwrap().starts_with("record 1:"), "{body}");
    ok(&dev.node, &send(r#"{"value":{"n":2}}"#)).await;
    let records = ok(&dev.node, &format!("GET {RECORDS}")).await["records"].take();
    assert_eq!(
        (records.as_array().unwrap().len(), &records[0]["decoded"]),
        (1, &json!({"n": 2})),
        "{records}"
    );
    let schedule = super::entrances::schedule("t", r#"{"n":3}"#, Vec::new());
    super::entrances::run_schedule(&dev.node, schedule).await.unwrap();
    assert_eq!(ok(&dev.node, &format!("GET {RECORDS}")).await["records"][1]["decoded"], json!({"n": 3}));
    for (number, expected) in [(json!(2), false), (json!(2.0), false), (json!(7), true)] {
        let mut copy = records[0].clone();
        copy["decoded"]["n"] = number;
        let (status, body) = rest(&dev.node, &send(&copy.to_string()), &[]).await;
        assert_eq!(
            (status, body["error"].to_string().contains("decoded differs")),
            (if expected { 400 } else { 200 }, expected),
            "{body}"
        );
    }
    dev.node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_invalid_request_names_its_cause_and_stores_nothing() {
    let dev = dev().await;
    create(&dev.channel, "t", 1).await;
    create(&dev.channel, "other", 1).await;
    let foreign = ok(&dev.node, "GET /v1/topics/other/records").await["cursor"].take();
    let post = |body: &str| format!("POST {RECORDS} {body}");
    let second = |record: &str| post(&format!(r#"{{"records":[{{"value":"a"}},{record}]}}"#));
    let get = |query: &str| format!("GET {RECORDS}?{query}");
    let valid = post(r#"{"records":[{"value":"a"}]}"#);
    for (line, header, status, text) in [
        (post(r#"{"records":[{"value":"a"}"#), "", 400, "malformed JSON"),
        (post(""), "", 400, "not a JSON object"),
        (post(r#"[[{"value":"a"}]]"#), "", 400, "not a JSON object"),
        (post(r#"{"records":[]}"#), "", 400, "has 0 records"),
        (post(r#"{"record":[{"value":"a"}]}"#), "", 400, "unknown field `record`"),
        (second(r#"{"vaule":"b"}"#), "", 400, "vaule"),
        (second(r#""b""#), "", 400, "record 1"),
        (second(r#"{"value":"?","value_encoding":"base64"}"#), "", 400, "record 1: value is not base64"),
        (second(r#"{"value":"b","partition":1}"#), "", 400, "expected 0 to 0"),
        (second(&format!(r#"{{"value":"{}"}}"#, "x".repeat(2 << 20))), "", 413, "record 1"),
        (get(&format!("cursor={}", foreign.as_str().unwrap())), "", 400, "is for another topic"),
        (get("cursor=abc"), "", 400, "is damaged"),
        (get("limt=1"), "", 400, "unknown query parameter limt"),
        (get("limit=0"), "", 400, "expected 1 to 10000"),
        (get("limit=1&limit=2"), "", 400, "repeated"),
        (get("wait=soon"), "", 400, "wait"),
        (get("filter=key%3D"), "", 400, "filter"),
        ("GET /v1/topics/typo/records".to_owned(), "", 404, "typo"),
        ("GET /v1/topics/a%20b/records".to_owned(), "", 400, "topic"),
        ("GET /v1/topics".to_owned(), "", 404, "openapi.json"),
        (format!("DELETE {RECORDS}"), "", 405, "POST or GET"),
        ("POST /v1/queues/g/pull {}".to_owned(), "", 404, "queue g does not exist"),
        (
            r#"POST /v1/queues/g/settle {"settlements":[{"delivery_id":"","outcome":"done"}]}"#.to_owned(),
            "",
            400,
            "done",
        ),
        (valid.clone(), "Host: other.example", 421, "other.example"),
        (valid.clone(), "Origin: http://other.example", 403, ""),
        (valid, "Sec-Fetch-Site: cross-site", 403, ""),
    ] {
        let headers = header.lines().collect::<Vec<_>>();
        let (actual, body) = rest(&dev.node, &line, &headers).await;
        let message = body["error"]["message"].as_str();
        assert!(
            actual == status && message.is_some_and(|is| is.contains(text)),
            "{line:.100}: {actual} {body}"
        );
    }
    let stream = tokio::net::TcpStream::connect(dev.node.addresses.web.unwrap()).await.unwrap();
    let head =
        format!("POST {RECORDS} HTTP/1.1\r\nConnection: close\r\nContent-Length: {}\r\n\r\n", 100 << 20);
    let response = exchange(stream, &head).await;
    assert!(response.starts_with("HTTP/1.1 413") && response.contains("send fewer records"), "{response}");
    assert_eq!(ok(&dev.node, &get("")).await["records"], json!([]));
    dev.node.stop().await;
}

#[test]
fn the_openapi_document_has_every_route() {
    let document: Value = serde_json::from_str(OPENAPI).unwrap();
    let documented = document["paths"].as_object().unwrap().iter().flat_map(|(path, item)| {
        let methods = item.as_object().unwrap().keys().filter(|key| *key != "parameters");
        methods.map(move |method| format!("{} {path}", method.to_uppercase()))
    });
    assert_eq!(documented.collect::<BTreeSet<_>>(), ROUTES.iter().map(|route| route.0.to_owned()).collect());
}
