//! Topics: the list, a topic's partitions and settings, and the actions that change them.

mod create;
mod delete;
mod escapes;
mod fields;
mod list;
pub(crate) mod partitions;
mod produce;
mod schedules;
mod settings;
pub(crate) mod totals;
mod trim;
mod update;

use crate::route::{Route, Section};
use crate::{groups, records, topic_page, ui};

pub(crate) const SECTION: Section = Section {
    label: "Topics",
    icon: ui::Icon::Topics,
    key: 't',
    describes_cluster: false,
    routes: &[
        Route::get(topic_page::LIST, |request| Box::pin(list::show(request))),
        Route::get(topic_page::RECORDS, |request| Box::pin(records::list::show(request))),
        Route::get(topic_page::RECORD, |request| Box::pin(records::detail::show(request))),
        Route::get(records::detail::VALUE_PATH, |request| Box::pin(records::detail::download(request))),
        Route::get(records::export::PATH, |request| Box::pin(records::export::download(request))),
        Route::get(topic_page::PARTITIONS, |request| Box::pin(partitions::show(request))),
        Route::get(topic_page::GROUPS, |request| Box::pin(groups::of_topic(request))),
        Route::get(topic_page::SCHEDULES, |request| Box::pin(schedules::show(request))),
        Route::get(topic_page::SETTINGS, |request| Box::pin(std::future::ready(settings::show(request)))),
        Route::get(topic_page::ACCESS, |request| Box::pin(crate::access::of_topic(request))),
        Route::form::<create::Create>(),
        Route::action::<create::Create>(),
        Route::form::<update::Update>(),
        Route::action::<update::Update>(),
        Route::form::<trim::Trim>(),
        Route::action::<trim::Trim>(),
        Route::form::<delete::Delete>(),
        Route::action::<delete::Delete>(),
        Route::form::<produce::Produce>(),
        Route::action::<produce::Produce>(),
        Route::form::<schedules::Create>(),
        Route::action::<schedules::Create>(),
        Route::form::<schedules::Change<schedules::Pause>>(),
        Route::action::<schedules::Change<schedules::Pause>>(),
        Route::form::<schedules::Change<schedules::Resume>>(),
        Route::action::<schedules::Change<schedules::Resume>>(),
        Route::form::<schedules::Change<schedules::Run>>(),
        Route::action::<schedules::Change<schedules::Run>>(),
        Route::form::<schedules::Change<schedules::Delete>>(),
        Route::action::<schedules::Change<schedules::Delete>>(),
    ],
};

pub(crate) const SCHEDULES_SECTION: Section = Section {
    label: "Schedules",
    icon: ui::Icon::Schedules,
    key: 'e',
    describes_cluster: false,
    routes: &[Route::get(schedules::ALL, |request| Box::pin(schedules::show_all(request)))],
};
