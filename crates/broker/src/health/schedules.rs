//! The health check `schedules`: schedules that fail, or that will fail once authentication is required.

use super::{Check, Kind, Status, check, listed};
use crate::core::Core;
use crate::routes::Routes;
use flotilla_machine::controller::{Controller, Schedule};
use flotilla_types::Principal;

const SCHEDULES: Kind = Kind {
    name: "schedules",
    remedy: "`flotilla schedule list` shows the errors. Correct their cause, or pause or delete the schedules.",
};
/// A run counts as failing when it is this late, which covers an election.
const LATE_MS: i64 = 30_000;

pub(super) fn check_schedules(core: &Core, visible: &Routes) -> Check {
    let late = core.clock.wall() - LATE_MS;
    let is_failing = |schedule: &Schedule| {
        schedule.progress.error.is_some() && schedule.progress.next.is_some_and(|due| due <= late)
    };
    let is_anonymous =
        |schedule: &Schedule| Principal::from_name(&schedule.definition.creator) == Principal::Anonymous;
    let found = core
        .read_controller(|state| (names(state, visible, &is_failing), names(state, visible, &is_anonymous)));
    let (failing, anonymous) = found.unwrap_or_default();
    let (status, mut detail) = match failing {
        Some(names) => (Status::Degraded, format!("these schedules cannot produce their records: {names}")),
        None => (Status::Healthy, "no schedule is failing".to_owned()),
    };
    if let Some(names) = anonymous {
        detail += &format!(
            "; these were created without a token, and must be replaced for auth.mode = \"required\": {names}"
        );
    }
    check(SCHEDULES, status, detail)
}

fn names(state: &Controller, visible: &Routes, is_selected: &dyn Fn(&Schedule) -> bool) -> Option<String> {
    let (mut names, mut hidden) = (Vec::<String>::new(), 0_usize);
    for (name, schedule) in state.schedules().iter().filter(|(_, schedule)| is_selected(schedule)) {
        if state
            .topic_by_id(schedule.definition.topic)
            .is_some_and(|(topic, _)| visible.topics.contains_key(topic))
        {
            names.push(name.clone());
        } else {
            hidden += 1;
        }
    }
    names.extend((hidden > 0).then(|| format!("{hidden} of topics that you may not describe")));
    (!names.is_empty()).then(|| listed(&names, ", "))
}
