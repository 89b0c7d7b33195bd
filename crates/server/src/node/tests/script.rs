//! Runs scripts of requests to SQS and to the HTTP API.
//!
//! | Line | Meaning |
//! | --- | --- |
//! | `ACTION REQUEST => RESPONSE` | The response must have the listed fields. `null` requires one to be absent |
//! | `ACTION REQUEST => error CODE TEXT` | The error must have this code, and this text in its message |
//! | `METHOD PATH BODY => …` | The same for the HTTP API, whose code is the status |
//! | `as NAME` | The following requests have the token of this principal |
//!
//! An action without `QueueUrl` gets the last one that was returned. `$HANDLE`, `$ID`, `$NEXT` and `$DELIVERY` are from the last
//! response that had them.

use super::web::{exchange, rest};
use super::*;
use flotilla_types::Token;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

pub(super) const SIGNED: &str =
    "Authorization: AWS4-HMAC-SHA256 Credential=key/20200101/eu-west-1/sqs/aws4_request, Signature=0";

/// Returns the `X-Amz-Target` of each action that the script has used.
pub(super) async fn run(node: &Node, script: &str, tokens: &BTreeMap<&str, Token>) -> BTreeSet<String> {
    let (mut variables, mut mismatches, mut used) = (BTreeMap::new(), Vec::new(), BTreeSet::new());
    let mut token = "none";
    for line in script.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        if let Some(principal) = line.strip_prefix("as ") {
            token = tokens[principal].reveal();
            continue;
        }
        let line = variables
            .iter()
            .fold(line.to_owned(), |line, (name, value): (&&str, &String)| line.replace(name, value));
        let (request, expected) = line.split_once(" => ").unwrap();
        let (body, error) = match request.split_once(' ').unwrap() {
            ("GET" | "POST", _) => {
                let (status, body) = rest(node, request, &[&format!("Authorization: Bearer {token}")]).await;
                let error = (status != 200).then(|| (status.to_string(), body["error"]["message"].clone()));
                (body, error)
            }
            (action, request) => {
                let mut request: Value = serde_json::from_str(request).unwrap();
                if let Some((fields, url)) = request.as_object_mut().zip(variables.get("$URL")) {
                    fields.entry("QueueUrl").or_insert_with(|| url.as_str().into());
                }
                used.insert(format!("AmazonSQS.{action}"));
                call(node, action, &request, token).await
            }
        };
        let is_expected = match (expected.strip_prefix("error "), &error) {
            (Some(expected), Some((code, message))) => {
                let (expected, text) = expected.split_once(' ').unwrap_or((expected, ""));
                code == expected && message.as_str().unwrap().contains(text)
            }
            (None, None) => has(&body, &serde_json::from_str(expected).unwrap()),
            _ => false,
        };
        if !is_expected {
            mismatches.push(format!("{line}\n  got {:?} {body}", error.map(|(code, _)| code)));
        }
        let found = [
            ("$URL", &body["QueueUrl"]),
            ("$ID", &body["MessageId"]),
            ("$NEXT", &body["NextToken"]),
            ("$HANDLE", &body["Messages"][0]["ReceiptHandle"]),
            ("$DELIVERY", &body["deliveries"][0]["delivery_id"]),
        ];
        variables
            .extend(found.into_iter().filter_map(|(name, value)| Some((name, value.as_str()?.to_owned()))));
    }
    assert!(mismatches.is_empty(), "{}", mismatches.join("\n"));
    used
}

/// Returns the body, and the code and the message of an error, which must be the sender's fault.
async fn call(node: &Node, action: &str, request: &Value, token: &str) -> (Value, Option<(String, Value)>) {
    let headers = format!(
        "X-Amz-Target: AmazonSQS.{action}\r\nHost: localhost:1\r\nX-Forwarded-Proto: https\r\n{SIGNED}\r\n\
         X-Amz-Security-Token: {token}"
    );
    let (head, body) = post(node, &headers, &request.to_string()).await;
    let headers = ["content-type: application/x-amz-json-1.0", "x-amzn-requestid: "];
    assert!(headers.iter().all(|header| head.contains(header)), "{action}: {head}");
    let body: Value = serde_json::from_str(&body).unwrap();
    let code =
        head.lines().find_map(|line| line.strip_prefix("x-amzn-query-error: ")?.strip_suffix(";Sender"));
    assert!(
        head[9..].starts_with(if code.is_some() { "40" } else { "200" }),
        "{action} {request}: {head} {body}"
    );
    let error = code.map(|code| (code.to_owned(), body["message"].clone()));
    (body, error)
}

/// The head and the body of the response.
pub(super) async fn post(node: &Node, headers: &str, body: &str) -> (String, String) {
    let stream = tokio::net::TcpStream::connect(node.addresses.web.unwrap()).await.unwrap();
    let request = format!("POST / HTTP/1.0\r\n{headers}\r\nContent-Length: {}\r\n\r\n{body}", body.len());
    let response = exchange(stream, &request).await;
    response.split_once("\r\n\r\n").map(|(head, body)| (head.to_owned(), body.to_owned())).unwrap()
}

pub(super) fn has(actual: &Value, expected: &Value) -> bool {
    match (actual, expected) {
        (Value::Object(_), Value::Object(fields)) => {
            fields.iter().all(|(name, field)| has(&actual[name], field))
        }
        (Value::Array(actual), Value::Array(items)) => {
            actual.len() == items.len() && actual.iter().zip(items).all(|(actual, item)| has(actual, item))
        }
        _ => actual == expected,
    }
}
