//! Tests the ways in which providers serve their keys, against a mock on two loopback ports.

use super::*;
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::{IntoResponse, Redirect, Response};
use flotilla_http_client::Url;
use tokio::net::TcpListener;

fn respond([base, other]: &[String; 2], keys: String, path: &str, headers: &HeaderMap) -> Response {
    let header = |name: &str| headers.get(name).map_or("", |value| value.to_str().unwrap());
    let discovery = |issuer: &str, uri: String| {
        json!({ "issuer": format!("{base}{issuer}"), "jwks_uri": uri }).to_string().into_response()
    };
    match path {
        "/.well-known/openid-configuration" => discovery("/", format!("{other}/public")),
        "/realms/a/.well-known/openid-configuration" => discovery("/realms/a", format!("{base}/bom")),
        "/kubernetes" if header("authorization") != "Bearer current" => {
            StatusCode::UNAUTHORIZED.into_response()
        }
        "/kubernetes" if !header("accept").contains("application/jwk-set+json") => {
            StatusCode::NOT_ACCEPTABLE.into_response()
        }
        "/kubernetes" => ([("content-type", "application/jwk-set+json")], keys).into_response(),
        "/public" if header("authorization").is_empty() => keys.into_response(),
        "/bom" => format!("\u{feff}{keys}\r\n").into_response(),
        "/relative" => Redirect::permanent("kubernetes").into_response(),
        "/cdn" => Redirect::to(&format!("{other}/public")).into_response(),
        "/detour" => Redirect::to(&format!("{other}/back")).into_response(),
        "/back" => Redirect::to(&format!("{base}/kubernetes")).into_response(),
        "/loop" => Redirect::temporary("/loop").into_response(),
        "/login" => "<html>".into_response(),
        "/large" => " ".repeat(2 << 20).into_response(),
        _ => StatusCode::NOT_FOUND.into_response(),
    }
}

#[tokio::test]
async fn keys_are_fetched_as_providers_serve_them() {
    let (signer, mut tasks) = (Issuer::new("a"), JoinSet::new());
    let listeners =
        [TcpListener::bind("127.0.0.1:0").await.unwrap(), TcpListener::bind("127.0.0.1:0").await.unwrap()];
    let origins = listeners.each_ref().map(|listener| format!("http://{}", listener.local_addr().unwrap()));
    for listener in listeners {
        let (origins, keys) = (origins.clone(), json!({ "keys": [signer.key()] }).to_string());
        let routes = axum::Router::new().fallback(move |uri: Uri, headers: HeaderMap| async move {
            respond(&origins, keys, uri.path(), &headers)
        });
        tasks.spawn(async move { axum::serve(listener, routes).await.unwrap() });
    }
    let (base, file) = (&origins[0], NamedTempFile::new().unwrap());
    for (issuer, keys, token, expected) in [
        ("", "/kubernetes", Some("current\r\n"), None),
        ("", "/relative", Some("current"), None),
        ("", "/cdn", Some("current"), None),
        ("/", "", Some("current"), None),
        ("/", DISCOVERY_PATH, None, None),
        ("/realms/a", "", None, None),
        ("", "", None, Some("/\", but auth.openid.issuer is")),
        ("", "/kubernetes", None, Some("set auth.openid.token_file")),
        ("", "/kubernetes", Some("expired"), Some("was not accepted")),
        ("", "/kubernetes", Some(""), Some("expected a single line")),
        ("", "/detour", Some("current"), Some("sent only to the configured host")),
        ("", "/loop", None, Some("redirects more than 10 times")),
        ("", "/login", None, Some("found HTML")),
        ("", "/large", None, Some("exceeds the limit")),
        ("", "/realms/a", None, Some("the provider's jwks_uri")),
    ] {
        let settings = Openid {
            issuer: format!("{base}{issuer}"),
            token_file: token.map(|_| file.path().to_owned()).unwrap_or_default(),
            ..settings(if keys.is_empty() { String::new() } else { format!("{base}{keys}") })
        };
        // The token is rotated after the start.
        std::fs::write(file.path(), "initial").unwrap();
        let provider =
            Provider::open(&settings, Arc::new(ManualClock(AtomicI64::new(NOW)))).unwrap().unwrap();
        std::fs::write(file.path(), token.unwrap_or_default()).unwrap();
        let Source::Address(remote) = &provider.source else { panic!("{keys} is a URL") };
        // This bypasses the time limit, which a busy machine could exceed.
        match (remote.fetch().await.and_then(|text| Keys::parse(text, &settings)), expected) {
            (Ok(fetched), None) => {
                provider.keys.store(Arc::new(fetched));
                assert_eq!(cause(&provider, &signer.token(&claims("iss", settings.issuer))), None);
            }
            (Err(error), Some(expected)) => assert!(error.contains(expected), "{keys}: {error}"),
            other => panic!("{issuer} {keys}: {other:?}"),
        }
    }
}

#[test]
fn a_redirect_never_downgrades_the_connection() {
    for (from, to, is_allowed) in [
        ("https://login.example", "https://cdn.example", true),
        ("http://127.0.0.1", "https://login.example", true),
        ("https://login.example", "http://login.example", false),
        ("https://login.example", "http://127.0.0.1", false),
        ("http://127.0.0.1", "//login.example", false),
        ("https://login.example", "file:///keys.json", false),
    ] {
        assert_eq!(remote::follow(&Url::parse(from).unwrap(), to).is_ok(), is_allowed, "{from} {to}");
    }
}
