//! The schema registry: subjects, their versions and the differences between them, and the actions that change them.

mod changes;
mod compatibility;
mod delete;
mod detail;
mod diff;
mod list;
mod register;
mod source;
mod versions;

use crate::route::{Route, Section};
use crate::{subject_page, ui};
use std::future::ready;

pub(crate) const SECTION: Section = Section {
    label: "Schemas",
    icon: ui::Icon::Schemas,
    key: 's',
    describes_cluster: false,
    routes: &[
        Route::get(subject_page::LIST, |request| Box::pin(ready(list::show(request)))),
        Route::get(subject_page::DETAIL, |request| Box::pin(ready(detail::show(request)))),
        Route::get(subject_page::VERSIONS, |request| Box::pin(ready(versions::show(request)))),
        Route::get(subject_page::CHANGES, |request| Box::pin(changes::show(request))),
        Route::form::<register::Register>(),
        Route::action::<register::Register>(),
        Route::form::<compatibility::SetCompatibility>(),
        Route::action::<compatibility::SetCompatibility>(),
        Route::form::<delete::Delete>(),
        Route::action::<delete::Delete>(),
    ],
};
