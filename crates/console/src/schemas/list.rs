//! The list of subjects.

use super::compatibility::{self, SetCompatibility};
use crate::action::Action;
use crate::error::Error;
use crate::group_page::topic_links;
use crate::listing::{Listing, SortKey};
use crate::request::Request;
use crate::response::Response;
use crate::subject_page::{self, DETAIL, LIST, REGISTER, format_label};
use crate::ui::{self, Column, Page};
use flotilla_broker::schemas::SubjectInfo;
use flotilla_types::SubjectName;
use maud::{Markup, html};

const SHOW: &str = "show";
const KEYS: [SortKey<Row>; 4] = [
    ("name", |a, b| a.name.cmp(&b.name)),
    ("format", |a, b| a.format().cmp(&b.format())),
    ("versions", |a, b| a.info.version_count.cmp(&b.info.version_count)),
    ("owner", |a, b| a.info.owner.cmp(&b.info.owner)),
];

struct Row {
    name: SubjectName,
    info: SubjectInfo,
}

impl Row {
    fn format(&self) -> Option<&str> {
        self.info.latest.as_ref().map(|(_, _, format)| format_label(format))
    }

    fn search_text(&self) -> String {
        let SubjectInfo { owner, description, topics, effective_compatibility, .. } = &self.info;
        let mut words = vec![self.name.as_str(), owner, description, effective_compatibility.name()];
        words.extend(topics.iter().map(|topic| topic.as_str()).chain(self.format()));
        words.join(" ")
    }
}

pub(super) fn show(request: &Request) -> Result<Response, Error> {
    let listing = Listing::new(request, &KEYS)?;
    let shows_deleted = request.params.choice(SHOW, &[("active", false), ("deleted", true)])?;
    let registry = subject_page::registry(request)?;
    let global = registry.settings(None)?.compatibility.unwrap_or_default();
    let rows: Vec<Row> =
        registry.describe_all().into_iter().map(|(name, info, _)| Row { name, info }).collect();
    let matching = rows
        .iter()
        .filter(|row| row.info.latest.is_none() == shows_deleted && listing.matches(|| row.search_text()));
    let (shown, pagination) = listing.page(matching.collect());
    let content = if rows.is_empty() {
        ui::empty(
            "No subjects",
            "Registering a schema creates its subject. Subjects appear here if you may describe them.",
        )
    } else if shown.is_empty() {
        ui::empty("No matching subjects", html! { a href=(LIST) { "Show all active subjects" } })
    } else {
        ui::table("Subjects", &columns(&listing), html! { @for row in shown { (table_row(request, row)) } })
    };
    let command = if shows_deleted { "flotilla schema list --deleted" } else { "flotilla schema list" };
    let panel = ui::panel("Subjects", content)
        .actions(listing.filter("Subjects to show", SHOW, &[("active", "Active"), ("deleted", "Deleted")]))
        .footer(html! { (ui::command(command)) (pagination) });
    let summary = html! {
        "Global compatibility: " (global.name())
        @if !request.is_read_only && request.broker.may_alter_cluster(&request.context) {
            " · " a href=(SetCompatibility::PATH) { "Change" }
        }
    };
    // The permission depends on the subject's name.
    let actions =
        html! { @if !request.is_read_only { a.button.primary href=(REGISTER) { "Register schema" } } };
    let body = html! { (listing.search(LIST, "Search subjects, owners and topics", &[SHOW])) (panel) };
    Ok(Page::new("Schemas", body).summary(summary).actions(actions).into())
}

fn columns(listing: &Listing<'_, Row>) -> [Column; 6] {
    [
        listing.sortable(Column::text("Subject"), "name"),
        listing.sortable(Column::text("Format"), "format"),
        listing.sortable(Column::number("Versions"), "-versions"),
        Column::text("Compatibility"),
        listing.sortable(Column::text("Owner"), "owner"),
        Column::text("Required by"),
    ]
}

fn table_row(request: &Request, row: &Row) -> Markup {
    let Row { name, info } = row;
    html! {
        tr {
            th scope="row" {
                a href=(subject_page::url(DETAIL, name)) { (ui::text(name.as_str())) }
                @if !info.description.is_empty() { div.detail.description { (ui::text(&info.description)) } }
            }
            td { (row.format().map_or_else(ui::missing, ui::tag)) }
            td.number { (info.version_count) }
            td { (compatibility::level(info)) }
            td.names { @if info.owner.is_empty() { (ui::missing()) } @else { (ui::text(&info.owner)) } }
            td.names { @if info.topics.is_empty() { (ui::missing()) } @else { (topic_links(request, info.topics.iter())) } }
        }
    }
}
