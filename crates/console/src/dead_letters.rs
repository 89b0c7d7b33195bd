//! Dead letters: the queues that have some, their lists and pages, and the actions that replay and purge them.

mod cause;
mod detail;
mod index;
mod list;
mod plan;
mod purge;
mod replay;
mod run;
mod selection;

use crate::route::{Route, Section};
use crate::{group_page, ui};

pub(crate) const SECTION: Section = Section {
    label: "Dead letters",
    icon: ui::Icon::DeadLetters,
    key: 'd',
    describes_cluster: false,
    routes: &[
        Route::get(index::PATH, |request| Box::pin(index::show(request))),
        Route::get(group_page::DEAD_LETTERS, |request| Box::pin(list::show(request))),
        Route::get(detail::PATH, |request| Box::pin(detail::show(request))),
        Route::form::<replay::Replay>(),
        Route::action::<replay::Replay>(),
        Route::form::<purge::Purge>(),
        Route::action::<purge::Purge>(),
    ],
};
