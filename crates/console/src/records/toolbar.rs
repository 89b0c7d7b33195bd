//! The form that selects records.

use crate::params::Params;
use crate::topic_page::{RECORDS, TOPIC};
use crate::ui;
use flotilla_broker::routes::TopicRoute;
use maud::{Markup, html};

/// A topic with more partitions gets a text field instead of a list.
const OPTIONS_MAX: usize = 128;

pub(super) fn render(params: &Params, topic: &TopicRoute, is_following: bool) -> Markup {
    let value = |name: &str| params.text(name).unwrap_or_default();
    let isolations = [("", "Committed"), ("uncommitted", "Uncommitted")];
    let controls = html! {
        (ui::hidden(TOPIC, topic.name.as_str()))
        (ui::search("q", "Search key, headers and value", value("q")))
        (ui::field("where", "Filter").value(value("where")).placeholder(r#"headers.tier == "gold""#))
        @if is_following {
            (ui::hidden("follow", "true"))
        } @else {
            (ui::field("offset", "Offset or time").value(value("offset")).placeholder("42, 5:900, @-1h"))
        }
        (partition(topic.partitions.len(), value("partition")))
        (ui::select("isolation", "Isolation", &isolations, value("isolation")))
    };
    html! { div.record-toolbar { (ui::toolbar(RECORDS, controls)) } }
}

fn partition(count: usize, current: &str) -> Markup {
    if count > OPTIONS_MAX {
        return html! { (ui::field("partition", "Partition").value(current).placeholder("All")) };
    }
    let numbers: Vec<String> = (0..count).map(|number| number.to_string()).collect();
    let mut options = vec![("", "All")];
    options.extend(numbers.iter().map(|number| (number.as_str(), number.as_str())));
    ui::select("partition", "Partition", &options, current)
}
