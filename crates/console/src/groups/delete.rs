//! The action that deletes a group.

use super::consumer;
use crate::action::{Action, Outcome};
use crate::error::Error;
use crate::group_page::{self, DETAIL, GROUP};
use crate::params::Params;
use crate::request::Request;
use crate::url::Url;
use crate::{partial, ui};
use flotilla_broker::AnyGroup;
use flotilla_broker::groups::Group;
use flotilla_broker::queue::QueueGroup;
use flotilla_types::{GroupId, shell};
use maud::{Markup, html};

const FORCE: &str = "force";

pub(super) struct Delete {
    group: GroupId,
    force: bool,
}

impl Action for Delete {
    const PATH: &'static str = group_page::DELETE;
    const TITLE: &'static str = "Delete group";
    const TARGET: &'static [&'static str] = &[GROUP];
    const IS_DESTRUCTIVE: bool = true;

    fn back(params: &Params) -> Url {
        group_page::back(params, DETAIL)
    }

    fn parse(params: &Params) -> Result<Self, Error> {
        Ok(Self { group: group_page::id(params)?, force: params.optional(FORCE)?.unwrap_or(false) })
    }

    fn name(&self) -> String {
        self.group.to_string()
    }

    fn command(&self) -> String {
        shell::command(
            "group delete",
            &[self.group.as_str()],
            self.force.then_some(("--force", None)).as_slice(),
        )
    }

    async fn dry_run(&self, request: &Request) -> Result<Markup, Error> {
        let (effects, is_active) = match group_page::load(request).await? {
            AnyGroup::Consumer(group) => consumer_effects(&group),
            AnyGroup::Queue(group) => queue_effects(&group),
        };
        Ok(html! {
            (effects)
            @if self.force {
                p {
                    strong { "The deletion is forced. " }
                    "Members lose their partitions, and workers their leases. Clients that keep running recreate the group."
                }
                (ui::hidden(FORCE, "true"))
            } @else if is_active {
                p {
                    strong { "The group is active, so the deletion will be refused. " } "Stop its clients, or "
                    a href=(group_page::url(Self::PATH, &self.group).with(FORCE, true)) { "force the deletion" } "."
                }
            }
        })
    }

    async fn run(&self, request: &Request) -> Result<Outcome, Error> {
        request.broker.delete_group(&request.context, self.group.clone(), self.force).await?;
        let message = format!("Deleted group {}", self.group);
        Ok(Outcome { message, warnings: Vec::new(), next: Url::new(group_page::LIST) })
    }
}

/// Also returns whether the group is active.
fn consumer_effects(group: &Group) -> (Markup, bool) {
    let offsets = group.positions.iter().filter(|position| position.committed.is_some()).count();
    let effects = html! {
        p { "The group and its committed offsets are deleted. This cannot be undone." }
        (ui::properties(html! {
            (ui::property("Members", group.member_count))
            (ui::property("Committed offsets", offsets))
            (ui::property("Lag", consumer::total_lag(&group.positions)))
        }))
    };
    (effects, group.member_count > 0)
}

/// Also returns whether the group is active.
fn queue_effects(group: &QueueGroup) -> (Markup, bool) {
    let depths: Vec<_> =
        group.partitions.iter().filter_map(|stats| Some(stats.summary.as_ref().ok()?.depth)).collect();
    let is_partial = depths.len() < group.partitions.len();
    let (workers, in_flight) =
        (group.status().members, depths.iter().map(|depth| depth.acquired).sum::<u64>());
    let effects = html! {
        p {
            "The group's policy and delivery state are deleted, and its unsettled records no longer delay retention. "
            "This cannot be undone."
        }
        (ui::properties(html! {
            (ui::property("Workers", workers))
            (ui::property("Unsettled records", partial::count(depths.iter().map(|depth| depth.total()).sum(), is_partial)))
            (ui::property("In flight", partial::count(in_flight, is_partial)))
        }))
    };
    (effects, workers > 0 || in_flight > 0)
}
