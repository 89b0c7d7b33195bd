//! Groups: the list, a consumer group's assignment and lag, and the pages and actions that both group types have.

mod assignment;
mod cancel;
mod consumer;
mod delete;
mod detail;
mod explain;
mod jobs;
mod lag;
mod list;
mod pause;
mod reschedule;
mod seek;
mod selector;

use crate::route::{Route, Section};
use crate::{group_page, ui};

pub(crate) use delete::DeleteQueue;
pub(crate) use list::of_topic;

pub(crate) const SECTION: Section = Section {
    label: "Groups",
    icon: ui::Icon::Groups,
    key: 'g',
    describes_cluster: false,
    routes: &[
        Route::get(group_page::LIST, |request| Box::pin(list::show(request))),
        Route::get(group_page::DETAIL, |request| Box::pin(detail::show(request))),
        Route::get(group_page::LAG, |request| Box::pin(lag::show(request))),
        Route::get(group_page::JOBS, |request| Box::pin(jobs::show(request))),
        Route::get(group_page::EXPLAIN, |request| Box::pin(explain::show(request))),
        Route::form::<seek::Seek>(),
        Route::action::<seek::Seek>(),
        Route::form::<pause::Pause>(),
        Route::action::<pause::Pause>(),
        Route::form::<pause::Resume>(),
        Route::action::<pause::Resume>(),
        Route::form::<cancel::CancelRecords>(),
        Route::action::<cancel::CancelRecords>(),
        Route::form::<reschedule::Reschedule>(),
        Route::action::<reschedule::Reschedule>(),
        Route::form::<delete::Delete>(),
        Route::action::<delete::Delete>(),
    ],
};
