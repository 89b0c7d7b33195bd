//! Queues: their list, the first tab of a queue group, the page of a job, and the actions that create, edit, delete and retry.

mod canary;
mod create;
mod depth;
pub(crate) mod discarded;
mod edit;
mod fields;
pub(crate) mod job;
mod job_page;
mod list;
mod overview;
mod partitions;
mod policy;
mod results;
mod retry;

use crate::route::{Route, Section};
use crate::{group_page, ui};

pub(crate) use overview::body;

pub(crate) const SECTION: Section = Section {
    label: "Queues",
    icon: ui::Icon::Queues,
    key: 'q',
    describes_cluster: false,
    routes: &[
        Route::get(group_page::QUEUES, |request| Box::pin(list::show(request))),
        Route::get(group_page::JOB, |request| Box::pin(job_page::show(request))),
        Route::form::<create::Create>(),
        Route::action::<create::Create>(),
        Route::form::<edit::Edit>(),
        Route::action::<edit::Edit>(),
        Route::form::<crate::groups::DeleteQueue>(),
        Route::action::<crate::groups::DeleteQueue>(),
        Route::form::<retry::Retry>(),
        Route::action::<retry::Retry>(),
    ],
};
