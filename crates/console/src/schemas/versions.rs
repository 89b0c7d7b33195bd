//! The versions of a subject, including soft-deleted ones.

use super::changes::TO;
use super::delete::Delete;
use crate::error::Error;
use crate::listing::{Listing, SortKey};
use crate::record_view;
use crate::request::Request;
use crate::response::Response;
use crate::subject_page::{self, CHANGES, SUBJECT, VERSION, VERSIONS, format_label};
use crate::ui::{self, Column, Tone};
use flotilla_broker::schemas::SchemaInfo;
use flotilla_types::{Permission, SubjectName, shell};
use maud::html;

const KEYS: [SortKey<SchemaInfo>; 1] = [("newest", |a, b| b.version.cmp(&a.version))];

pub(super) fn show(request: &Request) -> Result<Response, Error> {
    let subject: SubjectName = request.params.required(SUBJECT)?;
    let registry = subject_page::registry(request)?;
    let versions = registry.versions_of(&subject)?;
    let latest = registry.describe(&subject)?.latest.map(|latest| latest.0);
    let may_delete = subject_page::may(request, Permission::Delete, &subject);
    let (shown, pagination) = Listing::new(request, &KEYS)?.page(versions.iter().collect());
    let rows = html! {
        @for info in shown {
            tr {
                th scope="row" {
                    div.inline {
                        a href=(subject_page::version_url(&subject, info.version)) { "Version " (info.version.get()) }
                        @if info.is_deleted { (ui::badge(Tone::Warning, "Deleted")) }
                        @if latest == Some(info.version) { (ui::badge(Tone::Good, "Latest")) }
                    }
                }
                td { (info.id.get()) }
                td { (format_label(&info.schema.format)) }
                td { (record_view::time(info.created_at)) }
                td { div.tagged { @for (key, value) in &info.schema.labels { (ui::tag(ui::text(&format!("{key}={value}")))) } } }
                td.number {
                    div.row-actions {
                        @if info.version > versions[0].version {
                            a href=(subject_page::url(CHANGES, &subject).with(TO, info.version)) { "Compare" }
                        }
                        @if may_delete {
                            a href=(Delete::url(&subject, info.is_deleted).with(VERSION, info.version)) {
                                "Delete" @if info.is_deleted { " permanently" }
                            }
                        }
                    }
                }
            }
        }
    };
    let actions = html! {
        @if may_delete {
            a.button href=(Delete::url(&subject, latest.is_none())) { "Delete all" @if latest.is_none() { " permanently" } }
        }
    };
    let mut columns =
        ["Version", "Schema ID", "Format", "Registered (UTC)", "Labels"].map(Column::text).to_vec();
    columns.push(Column::number("Actions"));
    let command = shell::command("schema list", &[subject.as_str()], &[("--deleted", None)]);
    let panel = ui::panel("Versions", ui::table("Versions", &columns, rows))
        .actions(actions)
        .footer(html! { (ui::command(&command)) (pagination) });
    Ok(subject_page::page(request, &registry, &subject, VERSIONS, html! { (panel) }).into())
}
