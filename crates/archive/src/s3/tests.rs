//! Requests to a loopback server with scripted responses.

use super::credentials;
use crate::{Credentials, Settings, open};
use bytes::Bytes;
use flotilla_store::bucket::Cause;
use flotilla_store::{Bucket, MemoryBucket, PutMode};
use object_store::aws::AmazonS3Builder;
use parking_lot::Mutex;
use std::sync::Arc;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

const SECRET: &str = "hunter2";

struct Mock {
    settings: Settings,
    bucket: Arc<dyn Bucket>,
    /// The head of each request, in lowercase.
    requests: Arc<Mutex<Vec<String>>>,
    tasks: JoinSet<()>,
    _home: tempfile::TempDir,
}

impl Mock {
    /// Serves one connection at a time. It returns `responses` in order, and then repeats the last one.
    async fn start(responses: Vec<String>) -> Self {
        let (home, listener) =
            (tempfile::tempdir().unwrap(), TcpListener::bind("127.0.0.1:0").await.unwrap());
        let settings = Settings {
            url: "s3://bucket/prefix".to_owned(),
            endpoint: format!("http://{}", listener.local_addr().unwrap()),
            region: "us-east-1".to_owned(),
            credentials_file: home.path().join("credentials"),
            ..Settings::default()
        };
        let text = format!("[backup]\naws_access_key_id = first\naws_secret_access_key = {SECRET}\n");
        std::fs::write(&settings.credentials_file, text).unwrap();
        let (requests, mut tasks) = (Arc::new(Mutex::new(Vec::<String>::new())), JoinSet::new());
        let received = Arc::clone(&requests);
        tasks.spawn(async move {
            let mut number = 0;
            while let Ok((stream, _)) = listener.accept().await {
                let mut stream = BufReader::new(stream);
                while let Some(head) = read_request(&mut stream).await {
                    received.lock().push(head);
                    stream.write_all(responses[number].as_bytes()).await.ok();
                    number = (number + 1).min(responses.len() - 1);
                }
            }
        });
        Self { bucket: open(&settings).unwrap(), settings, requests, tasks, _home: home }
    }

    /// The method and the target of each request.
    fn request_lines(&self) -> Vec<String> {
        self.requests.lock().iter().map(|head| head.split_once(" http/1.1").unwrap().0.to_owned()).collect()
    }

    async fn create(&self, key: &str) -> Result<(), Cause> {
        self.bucket.put(key, vec![Bytes::from("point")], PutMode::Create).await.map_err(|error| error.cause)
    }
}

async fn read_request(stream: &mut BufReader<TcpStream>) -> Option<String> {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        stream.read_line(&mut head).await.ok().filter(|bytes| *bytes > 0)?;
    }
    let head = head.to_lowercase();
    let length: usize =
        head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok()).unwrap_or(0);
    let mut body = vec![0_u8; length];
    stream.read_exact(&mut body).await.ok()?;
    Some(head)
}

fn response(status: u16, headers: &str, body: &str) -> String {
    format!(
        "HTTP/1.1 {status} Mock\r\netag: \"1\"\r\nlast-modified: Thu, 01 Jan 2026 00:00:00 GMT\r\n\
         content-length: {}\r\n{headers}\r\n{body}",
        body.len()
    )
}

fn ok() -> String {
    response(200, "", "")
}

fn error(status: u16, code: &str) -> String {
    response(status, "", &format!("<Error><Code>{code}</Code><Message>{SECRET}</Message></Error>"))
}

#[tokio::test]
async fn errors_have_a_cause_and_no_secret() {
    for (response, expected) in [
        (error(404, "NoSuchKey"), "the object does not exist"),
        (error(404, "NoSuchBucket"), "the bucket does not exist"),
        (response(404, "", SECRET), "status 404 Not Found; check archive.endpoint"),
        (error(403, "InvalidAccessKeyId"), "the access key is unknown"),
        (error(403, "SignatureDoesNotMatch"), "the secret key is wrong"),
        (error(403, "AccessDenied"), "access is denied (AccessDenied)"),
        (error(400, "ExpiredToken"), "access is denied (ExpiredToken)"),
        (error(403, "QuotaExceeded"), "the bucket is full"),
        (error(416, "InvalidRange"), "the object is corrupt"),
        (
            response(206, "content-range: bytes 0-1/2\r\n", "ab"),
            "the object is corrupt: it ends before byte 4",
        ),
        (error(301, "PermanentRedirect"), "region"),
        (error(503, "SlowDown"), "the request failed: SlowDown"),
    ] {
        let mock = Mock::start(vec![response]).await;
        let message = mock.bucket.get("a/b", Some(0..4)).await.unwrap_err().to_string();
        assert!(message.starts_with("s3://bucket/prefix/a/b: ") && message.contains(expected), "{message}");
        assert!(!format!("{message} {:?}", mock.bucket).contains(SECRET), "{message}");
    }
}

#[tokio::test]
async fn a_missing_bucket_is_not_empty_and_a_stopped_server_is_unavailable() {
    let mut mock = Mock::start(vec![error(404, "NoSuchBucket")]).await;
    assert_eq!(mock.bucket.list("a", None).await.unwrap_err().cause, Cause::NoBucket);
    assert_eq!(mock.bucket.list_directories().await.unwrap_err().cause, Cause::NoBucket);
    assert_eq!(mock.bucket.delete(vec!["a/b".to_owned()]).await.unwrap_err().cause, Cause::NoBucket);
    assert_eq!(mock.create("a/b").await, Err(Cause::NoBucket));
    mock.tasks.shutdown().await;
    let cause = mock.bucket.get("a/b", None).await.unwrap_err().cause;
    assert!(matches!(cause, Cause::Unavailable(_)), "{cause}");
}

#[tokio::test]
async fn the_first_create_checks_that_the_server_supports_it() {
    let exists = || error(412, "PreconditionFailed");
    let mock = Mock::start(vec![ok(), exists(), ok(), exists()]).await;
    assert_eq!(mock.request_lines(), [""; 0], "opening sends no request");
    assert_eq!(mock.create("a/points/1").await, Ok(()));
    assert_eq!(mock.create("a/points/1").await, Err(Cause::AlreadyExists));
    let expected =
        ["probe", "probe", "points/1", "points/1"].map(|key| format!("put /bucket/prefix/a/{key}"));
    assert_eq!(mock.request_lines(), expected);

    let mock = Mock::start(vec![ok()]).await;
    let cause = mock.create("a/points/1").await.unwrap_err();
    assert!(cause.to_string().contains("ignores If-None-Match"), "{cause}");
    assert_eq!(mock.request_lines().len(), 2, "the point is not written");
}

#[tokio::test]
async fn the_server_copies_between_prefixes_of_one_bucket() {
    let mock = Mock::start(vec![response(200, "", "<CopyObjectResult/>")]).await;
    for (url, expected) in [("s3://other/prefix", false), ("s3://bucket/old", true)] {
        assert_eq!(mock.bucket.copy(&MemoryBucket::new(url), "a/1", "b/1").await, Ok(expected), "{url}");
    }
    assert_eq!(mock.request_lines(), ["put /bucket/prefix/b/1"]);
    assert!(mock.requests.lock()[0].contains("x-amz-copy-source: bucket/old/a/1\r\n"));
}

#[tokio::test]
async fn the_credentials_file_is_reloaded_unless_it_is_invalid() {
    let mock = Mock::start(vec![response(200, "", "text")]).await;
    for (text, key) in [
        ("", "first"),
        ("export AWS_ACCESS_KEY_ID='second'\r\nexport AWS_SECRET_ACCESS_KEY=a=\r\n", "second"),
        (
            "[default]\naws_access_key_id=third\naws_secret_access_key=a\n[b]\naws_access_key_id=other",
            "third",
        ),
        ("aws_access_key_id = fourth", "third"),
    ] {
        std::fs::write(&mock.settings.credentials_file, text).unwrap();
        assert_eq!(mock.bucket.get("a/b", None).await.unwrap(), "text");
        let head = mock.requests.lock().pop().unwrap();
        assert!(head.contains(&format!("credential={key}/")), "{text}: {head}");
    }
}

#[test]
fn an_environment_without_keys_is_refused() {
    let settings = Settings { credentials: Credentials::Environment, ..Settings::default() };
    let apply = |secret: Option<&str>| {
        let variable = |name: &str| match name {
            "AWS_ACCESS_KEY_ID" => Some("test".to_owned()),
            "AWS_SECRET_ACCESS_KEY" => secret.map(str::to_owned),
            _ => None,
        };
        credentials::apply(AmazonS3Builder::new(), &settings, variable).err().map(|error| error.why)
    };
    assert_eq!(apply(Some(SECRET)), None);
    assert_eq!(apply(None).unwrap(), "the environment does not set AWS_SECRET_ACCESS_KEY");
    assert!(!apply(Some("hunter2 x")).unwrap().contains(SECRET));
}

#[tokio::test]
async fn an_upload_has_the_checksum_that_object_lock_requires() {
    let mock = Mock::start(vec![ok()]).await;
    mock.bucket.put("a/b", vec![Bytes::from("po"), Bytes::from("int")], PutMode::Overwrite).await.unwrap();
    let (head, expected) = (
        mock.requests.lock().remove(0),
        "x-amz-checksum-sha256: JR/s1ZLlbmxKlRIXUvSnO7gC3/wcxLzmEAIG7it8tlA=",
    );
    assert!(head.contains(&expected.to_lowercase()), "{head}");
}
