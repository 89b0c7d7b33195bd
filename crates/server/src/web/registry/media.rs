//! The media types of requests and responses.

use crate::web::error::{Code, Error, MEDIA_TYPE};
use http::{HeaderMap, header};

/// In order of preference.
const TYPES: [&str; 3] = [MEDIA_TYPE, "application/vnd.schemaregistry+json", "application/json"];

/// Selects the type of the response from the `Accept` header.
pub(super) fn negotiate(headers: &HeaderMap) -> Result<&'static str, Error> {
    let values: Vec<_> =
        headers.get_all(header::ACCEPT).iter().filter_map(|value| value.to_str().ok()).collect();
    let accept = values.join(",").to_ascii_lowercase();
    let offers = accept.rsplit(',').filter_map(|range| {
        let mut parts = range.split(';').map(str::trim);
        let offer = match parts.next()? {
            "" | "application/*" => MEDIA_TYPE,
            name if name.starts_with('*') => MEDIA_TYPE,
            name => TYPES.into_iter().find(|known| *known == name)?,
        };
        let quality = parts.find_map(|part| part.strip_prefix("q=")?.parse::<f32>().ok()).unwrap_or(1.0);
        (quality > 0.0).then_some((offer, quality))
    });
    offers.max_by(|a, b| a.1.total_cmp(&b.1)).map(|(offer, _)| offer).ok_or_else(|| {
        Error::new(Code::NotAcceptable, format!("Accept is {accept:.200}, expected {}", TYPES.join(" or ")))
    })
}

/// Requires that a request body is declared as JSON, or not declared.
pub(super) fn check_content(headers: &HeaderMap) -> Result<(), Error> {
    let Some(value) = headers.get(header::CONTENT_TYPE) else { return Ok(()) };
    let value = value.to_str().unwrap_or_default().to_ascii_lowercase();
    let name = value.split(';').next().unwrap_or_default().trim();
    if TYPES.contains(&name) || name == "application/octet-stream" {
        return Ok(());
    }
    Err(Error::new(
        Code::UnsupportedMediaType,
        format!("Content-Type is {name:.200}, expected {}", TYPES.join(" or ")),
    ))
}
