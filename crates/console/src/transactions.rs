//! Open transactions, the readers that they block, and the action that aborts one.

mod abort;
mod detail;
mod list;
mod view;

use crate::route::{Route, Section};
use crate::url::Url;
use crate::{group_page, topic_page, ui};
use flotilla_types::{GroupId, TopicName};

const LIST: &str = "/console/transactions";
const DETAIL: &str = "/console/transactions/transaction";
/// The parameter with the transactional ID.
const ID: &str = "id";

pub(crate) const SECTION: Section = Section {
    label: "Transactions",
    icon: ui::Icon::Transactions,
    key: 'x',
    describes_cluster: false,
    routes: &[
        Route::get(LIST, |request| Box::pin(list::show(request))),
        Route::get(DETAIL, |request| Box::pin(detail::show(request))),
        Route::form::<abort::Abort>(),
        Route::action::<abort::Abort>(),
    ],
};

/// The transactions that include a topic.
pub(crate) fn of_topic(topic: &TopicName) -> Url {
    topic_page::url(LIST, topic)
}

/// The transactions that block or include a group.
pub(crate) fn of_group(group: &GroupId) -> Url {
    group_page::url(LIST, group)
}
