//! Downloads of the catalog.

use super::SEARCH;
use super::load::{self, Selection};
use crate::error::Error;
use crate::request::Request;
use crate::response::Response;
use crate::url::Url;
use flotilla_export::catalog::FileFormat;
use flotilla_export::catalog::asyncapi::{Payloads, latest_versions, schema_location};
use flotilla_types::{Reason, SubjectName};
use maud::{Markup, html};

pub(super) const PATH: &str = "/console/catalog/export";

const FILE: &str = "file";
/// The name of each file, its label and its format.
const FILES: [(&str, &str, FileFormat); 6] = [
    ("asyncapi.yaml", "YAML", FileFormat::AsyncApiYaml),
    ("asyncapi.json", "JSON", FileFormat::AsyncApiJson),
    ("catalog.csv", "CSV", FileFormat::Csv),
    ("catalog.jsonl", "JSON Lines", FileFormat::JsonLines),
    ("catalog.yaml", "YAML", FileFormat::Yaml),
    ("catalog.json", "JSON", FileFormat::Json),
];

pub(super) fn menu(request: &Request) -> Markup {
    let url = request.params.text(SEARCH).map_or(Url::new(PATH), |text| Url::new(PATH).with(SEARCH, text));
    html! {
        details.export {
            summary.button { "Export" }
            div {
                @for (title, has_payloads) in [("AsyncAPI 3.0, with the latest schemas", true), ("Table", false)] {
                    p.detail { (title) }
                    div.inline role="group" aria-label=(title) {
                        @for (name, label, format) in FILES {
                            @if format.has_payloads() == has_payloads { a.button href=(url.clone().with(FILE, name)) download { (label) } }
                        }
                    }
                }
            }
        }
    }
}

pub(super) async fn download(request: &Request) -> Result<Response, Error> {
    let (name, format) =
        request.params.choice(FILE, &FILES.map(|(name, _, format)| (name, (name, format))))?;
    let Selection { entries, registry, missing, .. } = load::selection(request).await?;
    if missing.is_some() {
        let message =
            "the file would be incomplete, because the groups of a coordinator or partition are unavailable";
        return Err(Error::new(Reason::LeaderNotAvailable, message));
    }
    let mut subjects = Vec::new();
    if format.has_payloads() {
        subjects.extend(latest_versions(&entries).keys().filter_map(|name| SubjectName::new(name).ok()));
    }
    let write = move |payloads: Payloads| format.write(&entries, payloads);
    let text = registry.with_bundles(subjects, schema_location, write).await?;
    let text = text.map_err(|error| Error::invalid(format!("cannot write {name}: {error}")))?;
    Ok(Response::Download { name: name.to_owned(), bytes: text.into_bytes() })
}
