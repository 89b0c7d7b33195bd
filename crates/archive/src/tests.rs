//! What every bucket guarantees, and the settings that are refused.

use crate::{Credentials, Settings, open};
use bytes::Bytes;
use flotilla_store::bucket::Cause;
use flotilla_store::{Bucket, MemoryBucket, PutMode};
use std::path::Path;
use std::sync::Arc;

fn directory(path: &Path) -> Arc<dyn Bucket> {
    open(&Settings { url: format!("file://{}/", path.display()), ..Settings::default() }).unwrap()
}

async fn put(bucket: &dyn Bucket, key: &str, text: &'static str, mode: PutMode) -> Result<(), Cause> {
    let (first, second) = text.as_bytes().split_at(text.len() / 2);
    bucket.put(key, vec![Bytes::from(first), Bytes::from(second)], mode).await.map_err(|error| error.cause)
}

/// `bucket` is empty, and can copy from `source`.
async fn check_conformance(bucket: &dyn Bucket, source: &dyn Bucket) {
    assert_eq!(bucket.list("a/points", None).await.unwrap(), [""; 0]);
    for (key, text, mode, expected) in [
        ("a/points/2", "first", PutMode::Create, Ok(())),
        ("a/points/2", "second", PutMode::Create, Err(Cause::AlreadyExists)),
        ("a/points/1", "first", PutMode::Overwrite, Ok(())),
        ("a/points/1", "0123456789", PutMode::Overwrite, Ok(())),
        ("a/points-old/1", "other", PutMode::Overwrite, Ok(())),
        ("a/chunks/10/1-1", "ten", PutMode::Overwrite, Ok(())),
        ("a/chunks/1/1-1", "one", PutMode::Overwrite, Ok(())),
        ("b/points/1", "b", PutMode::Overwrite, Ok(())),
    ] {
        assert_eq!(put(bucket, key, text, mode).await, expected, "{key} {text}");
    }
    for (key, range, expected) in [
        ("a/points/2", None, "first"),
        ("a/points/1", None, "0123456789"),
        ("a/points/1", Some(2..5), "234"),
        ("a/points/1", Some(8..10), "89"),
        ("a/points/1", Some(8..11), "corrupt"),
        ("a/points/1", Some(10..11), "corrupt"),
        ("a/points/3", None, "missing"),
        ("c/points/1", Some(0..1), "missing"),
    ] {
        let found = match bucket.get(key, range.clone()).await.map_err(|error| error.cause) {
            Ok(content) => content,
            Err(Cause::Corrupt(_)) => Bytes::from("corrupt"),
            Err(Cause::NotFound) => Bytes::from("missing"),
            Err(other) => panic!("{key}: {other}"),
        };
        assert_eq!(found, expected, "{key} {range:?}");
    }
    assert_eq!(bucket.list("a/points", None).await.unwrap(), ["a/points/1", "a/points/2"]);
    assert_eq!(bucket.list("a/points", Some("a/points/1")).await.unwrap(), ["a/points/2"]);
    assert_eq!(bucket.list("a/chunks", None).await.unwrap(), ["a/chunks/1/1-1", "a/chunks/10/1-1"]);
    assert_eq!(bucket.list("b", None).await.unwrap(), ["b/points/1"]);
    assert_eq!(bucket.list_directories().await.unwrap(), ["a", "b"]);

    put(source, "s/original", "copied", PutMode::Overwrite).await.unwrap();
    for _ in 0..2 {
        assert_eq!(bucket.copy(source, "s/original", "b/chunks/1/1-1").await, Ok(true));
    }
    source.delete(vec!["s/original".to_owned()]).await.unwrap();
    assert_eq!(bucket.get("b/chunks/1/1-1", None).await.unwrap(), "copied");
    let missing = bucket.copy(source, "s/original", "b/chunks/1/1-2").await.unwrap_err();
    assert_eq!((missing.cause, missing.url), (Cause::NotFound, format!("{}/s/original", source.url())));
    assert_eq!(bucket.copy(&MemoryBucket::new("memory://other"), "s/original", "b/copy").await, Ok(false));

    bucket
        .delete(["a/chunks/1/1-1", "a/chunks/1/1-2", "a/chunks/2/1-1"].map(str::to_owned).to_vec())
        .await
        .unwrap();
    assert_eq!(bucket.list("a/chunks", None).await.unwrap(), ["a/chunks/10/1-1"]);
    assert_eq!(put(bucket, "a/chunks/1/1-1", "again", PutMode::Create).await, Ok(()));
}

#[tokio::test]
async fn a_directory_and_memory_conform() {
    let memory = MemoryBucket::new("memory://bucket");
    check_conformance(&memory, &memory).await;
    let [own, other] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    check_conformance(&*directory(own.path()), &*directory(other.path())).await;
    assert_eq!(std::fs::read_dir(own.path().join("b/.staging")).unwrap().count(), 0);
}

#[tokio::test]
#[ignore = "needs SeaweedFS: scripts/soak once archive"]
async fn an_s3_server_conforms() {
    let variable = |name: &str| std::env::var(name).unwrap_or_else(|_| panic!("{name} is not set"));
    let [own, other] = [(); 2].map(|()| {
        let settings = Settings {
            url: format!("s3://archive/{}", uuid::Uuid::new_v4()),
            endpoint: format!("http://127.0.0.1:{}", variable("FLOTILLA_TEST_S3_PORT")),
            region: "us-east-1".to_owned(),
            credentials_file: variable("FLOTILLA_TEST_S3_CREDENTIALS").into(),
            ..Settings::default()
        };
        open(&settings).unwrap()
    });
    check_conformance(&*own, &*other).await;
}

#[tokio::test]
async fn a_missing_directory_is_neither_created_nor_empty() {
    let home = tempfile::tempdir().unwrap();
    let path = home.path().join("unmounted");
    let bucket = directory(&path);
    assert_eq!(bucket.url(), format!("file://{}", path.display()));
    assert_eq!(put(&*bucket, "a/b", "text", PutMode::Overwrite).await, Err(Cause::NoBucket));
    for error in [
        bucket.get("a/b", None).await.unwrap_err(),
        bucket.list("a", None).await.unwrap_err(),
        bucket.list_directories().await.unwrap_err(),
        bucket.delete(vec!["a/b".to_owned()]).await.unwrap_err(),
    ] {
        assert_eq!(error.cause, Cause::NoBucket, "{error}");
    }
    assert!(!path.exists());
}

#[test]
fn invalid_settings_are_named() {
    let home = tempfile::tempdir().unwrap();
    let credentials_file = home.path().join("credentials");
    std::fs::write(&credentials_file, "aws_access_key_id = test\naws_secret_access_key = test").unwrap();
    let valid = Settings {
        url: "s3://bucket/a/b/".to_owned(),
        endpoint: "http://127.0.0.1:1".to_owned(),
        region: "us-east-1".to_owned(),
        credentials_file,
        ..Settings::default()
    };
    assert_eq!(open(&valid).unwrap().url(), "s3://bucket/a/b");
    let check = |settings: Settings, key: &str| {
        assert_eq!(open(&settings).unwrap_err().key, key, "{settings:?}");
    };
    for url in [
        "bucket",
        "s3://",
        "s3://a//b",
        "s3://a/../b",
        "s3://me:secret@a",
        "file://a",
        "file:///",
        "https://a/b",
    ] {
        check(Settings { url: url.to_owned(), ..valid.clone() }, "url");
    }
    for endpoint in ["127.0.0.1:1", "localhost:1", "http://me:secret@127.0.0.1:1", "http://127.0.0.1:99999"] {
        check(Settings { endpoint: endpoint.to_owned(), ..valid.clone() }, "endpoint");
    }
    check(Settings { region: "us east".to_owned(), ..valid.clone() }, "region");
    check(Settings { kms_key: "a\nb".to_owned(), ..valid.clone() }, "kms_key");
    check(
        Settings {
            endpoint: "https://127.0.0.1:1".to_owned(),
            ca: home.path().join("absent"),
            ..valid.clone()
        },
        "ca",
    );
    check(Settings { credentials: Credentials::Environment, ..valid.clone() }, "credentials_file");
    check(Settings { credentials_file: "".into(), ..valid.clone() }, "credentials_file");
    check(Settings { credentials_file: home.path().join("absent"), ..valid.clone() }, "credentials_file");
}
