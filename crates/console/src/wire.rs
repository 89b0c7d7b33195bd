//! HTTP responses and their headers.

use crate::assets::Asset;
use crate::url::{self, Url};
use bytes::Bytes;
use http::{HeaderName, StatusCode, header};
use maud::Markup;

pub(crate) type HttpResponse = http::Response<Bytes>;

const POLICY: &str =
    "default-src 'self'; base-uri 'none'; form-action 'self'; frame-ancestors 'none'; object-src 'none'";

pub(crate) fn html(status: StatusCode, markup: Markup) -> HttpResponse {
    new(status, "text/html; charset=utf-8", markup.into_string().into())
}

pub(crate) fn redirect(url: &Url) -> HttpResponse {
    with(new(StatusCode::SEE_OTHER, "text/plain", Bytes::new()), header::LOCATION, &url.to_string())
}

pub(crate) fn download(name: &str, bytes: Vec<u8>) -> HttpResponse {
    let disposition = format!("attachment; filename*=UTF-8''{}", url::encode(name));
    with(
        new(StatusCode::OK, "application/octet-stream", bytes.into()),
        header::CONTENT_DISPOSITION,
        &disposition,
    )
}

/// During an upgrade, a browser may request the hash of another build. That response must not be cached.
pub(crate) fn asset(asset: &Asset, requested: &Url) -> HttpResponse {
    let caching = if *requested == asset.url() { "max-age=31536000, immutable" } else { "no-store" };
    with(new(StatusCode::OK, asset.media_type, asset.content.into()), header::CACHE_CONTROL, caching)
}

pub(crate) fn with(mut response: HttpResponse, name: HeaderName, value: &str) -> HttpResponse {
    response.headers_mut().insert(name, value.parse().expect("the value is a constant or percent-encoded"));
    response
}

fn new(status: StatusCode, media_type: &'static str, body: Bytes) -> HttpResponse {
    http::Response::builder()
        .status(status)
        .header(header::CONTENT_TYPE, media_type)
        .header(header::CONTENT_SECURITY_POLICY, POLICY)
        .header(header::X_CONTENT_TYPE_OPTIONS, "nosniff")
        .header(header::CACHE_CONTROL, "no-store")
        // With `no-referrer`, browsers would submit forms with `Origin: null`.
        .header(header::REFERRER_POLICY, "same-origin")
        .header("cross-origin-resource-policy", "same-origin")
        .body(body)
        .expect("the headers are constants")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_of_a_download_is_encoded() {
        let response = download("é\"\r\n.csv", Vec::new());
        let expected = "attachment; filename*=UTF-8''%C3%A9%22%0D%0A.csv";
        assert_eq!(response.headers()[header::CONTENT_DISPOSITION], expected);
    }
}
