//! Extracts SCRAM credentials from the output of `kafka-dump-log.sh --cluster-metadata-decoder`.
//!
//! A metadata log can have gigabytes, so it is read line by line. An error never quotes a salt or a key.

use flotilla_export::from_base64;
use flotilla_types::principal;
use flotilla_types::scram::{Credential, Mechanism};
use flotilla_types::text::abbreviate;
use memchr::memmem;
use serde_json::Value;
use std::collections::BTreeMap;
use std::io::{BufRead, Read};

const LINE_MAX_BYTES: usize = 16 << 20;
const NAME_SHOWN_BYTES: usize = 300;
const PAYLOAD: &[u8] = b"payload: ";
const SET: &str = "USER_SCRAM_CREDENTIAL_RECORD";
const REMOVE: &str = "REMOVE_USER_SCRAM_CREDENTIAL_RECORD";

/// Valid credentials by user and mechanism.
pub(super) type Credentials = BTreeMap<(String, Mechanism), Credential>;

/// Returns the credentials that exist at the end of the dump. Fails if there is none, or if one is invalid.
pub(super) fn read(mut input: impl BufRead) -> Result<Credentials, String> {
    let (mut credentials, mut line) = (Credentials::new(), Vec::new());
    for number in 1..=u64::MAX {
        line.clear();
        let mut limited = input.by_ref().take(LINE_MAX_BYTES as u64 + 1);
        match limited.read_until(b'\n', &mut line).map_err(|error| error.to_string())? {
            0 => break,
            1..=LINE_MAX_BYTES => {
                apply(&line, &mut credentials).map_err(|why| format!("line {number}: {why}"))?;
            }
            _ => return Err(format!("line {number} exceeds the limit of {}MiB", LINE_MAX_BYTES >> 20)),
        }
    }
    if credentials.is_empty() {
        let expected = "the UTF-8 output of `kafka-dump-log.sh --cluster-metadata-decoder`";
        return Err(format!("found no SCRAM credential, expected {expected}"));
    }
    for ((name, mechanism), credential) in &credentials {
        let checked = match principal::check(name) {
            Ok(()) => credential.check(*mechanism),
            Err(_) => Err("expected 1 to 255 visible ASCII characters, and no reserved name".to_owned()),
        };
        let name = abbreviate(name, NAME_SHOWN_BYTES);
        checked.map_err(|why| format!("user {name:?}: {why}; remove its lines to import the others"))?;
    }
    Ok(credentials)
}

fn apply(line: &[u8], credentials: &mut Credentials) -> Result<(), String> {
    let Some(start) = memmem::find(line, PAYLOAD) else { return Ok(()) };
    let payload = &line[start + PAYLOAD.len()..];
    if memmem::find(payload, SET.as_bytes()).is_none() {
        return Ok(());
    }
    let record: Value =
        serde_json::from_slice(payload).map_err(|_| "the record is truncated or is not valid JSON")?;
    let data = &record["data"];
    match record["type"].as_str() {
        Some(SET) => {
            credentials.insert(user(data)?, credential(data)?);
        }
        Some(REMOVE) => {
            credentials.remove(&user(data)?);
        }
        _ => {}
    }
    Ok(())
}

fn user(data: &Value) -> Result<(String, Mechanism), String> {
    let name = data["name"].as_str().ok_or("name is missing")?;
    let mechanism = data["mechanism"].as_i64().and_then(Mechanism::from_number);
    Ok((name.to_owned(), mechanism.ok_or("mechanism is not 1 or 2")?))
}

fn credential(data: &Value) -> Result<Credential, String> {
    let bytes = |field: &str| {
        data[field]
            .as_str()
            .and_then(from_base64)
            .ok_or_else(|| format!("{field} is missing or is not base64"))
    };
    let iterations = data["iterations"].as_u64().and_then(|count| u32::try_from(count).ok());
    Ok(Credential {
        salt: bytes("salt")?,
        iterations: iterations.ok_or("iterations is missing or is not a count")?,
        stored_key: bytes("storedKey")?,
        server_key: bytes("serverKey")?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const PREFIX: &str = "| offset: 26 keySize: -1 valueSize: 107 sequence: -1 headerKeys: [] payload: ";
    const STORED_KEY: &str = "Ej8k/JWMxyKcfR4AICO1gosZ3jpbGUX/QGSE/jxTf30=";
    const SERVER_KEY: &str = "Apqt4FSKC+j6b2wPKOQYRg9TALjIl/SFjQ19Rr/YhlQ=";

    fn record(kind: &str, data: &str) -> String {
        format!("{PREFIX}{{\"type\":\"{kind}\",\"version\":0,\"data\":{{{data}}}}}\n")
    }

    fn set(name: &str, iterations: u32) -> String {
        let keys = format!(r#""salt":"c2FsdA==","storedKey":"{STORED_KEY}","serverKey":"{SERVER_KEY}""#);
        record(SET, &format!(r#""name":"{name}","mechanism":1,{keys},"iterations":{iterations}"#))
    }

    fn remove(name: &str, mechanism: u8) -> String {
        record(REMOVE, &format!(r#""name":"{name}","mechanism":{mechanism}"#))
    }

    #[test]
    fn the_last_record_of_a_user_and_mechanism_applies() {
        let dump = [
            "Dumping 00000000000000000000.log\nLog starting offset: 0\n".to_owned(),
            record("TOPIC_RECORD", &format!(r#""name":"{SET}""#)),
            set("alice", 1),
            set("bob", 4096),
            set("alice", 8192),
            remove("alice", 2),
            remove("bob", 1),
        ]
        .concat();
        let expected = Credential {
            salt: b"salt".to_vec(),
            iterations: 8192,
            stored_key: from_base64(STORED_KEY).unwrap(),
            server_key: from_base64(SERVER_KEY).unwrap(),
        };
        let expected = Credentials::from([(("alice".to_owned(), Mechanism::Sha256), expected)]);
        for text in [dump.as_str(), dump.replace('\n', "\r\n").as_str(), dump.trim_end()] {
            assert_eq!(read(text.as_bytes()).unwrap(), expected);
        }
    }

    #[test]
    fn one_invalid_record_fails_the_import_without_revealing_a_key() {
        let bob = set("bob", 4096);
        for (line, expected) in [
            (remove("alice", 1), "found no SCRAM credential"),
            (bob[..bob.len() - 9].to_owned(), "line 2: the record is truncated"),
            (bob.replace("c2FsdA==", "?"), "line 2: salt is missing or is not base64"),
            (bob.replace("\"mechanism\":1", "\"mechanism\":3"), "line 2: mechanism is not 1 or 2"),
            (bob.replace("\"mechanism\":1", "\"mechanism\":2"), "user \"bob\": a key has 32 bytes"),
            (set("bob", 4095), "user \"bob\": iterations is 4095"),
            (set("", 4096), "user \"\": expected 1 to 255"),
            ("x".repeat(LINE_MAX_BYTES + 1), "line 2 exceeds the limit of 16MiB"),
        ] {
            let error = read([set("alice", 4096), line].concat().as_bytes()).unwrap_err();
            assert!(error.contains(expected), "{error}");
            assert!(!error.contains(STORED_KEY) && !error.contains(SERVER_KEY), "{error}");
        }
    }
}
