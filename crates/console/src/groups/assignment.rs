//! The picture of a consumer group's assignment: a card for each member, with a tile for each partition.
//!
//! A partition that is moving has a tile on the cards of both its current and its next owner.

mod tile;

use super::consumer::{self, Partition, member_name};
use crate::error::Error;
use crate::group_page::{self, DETAIL, GROUP, LAG};
use crate::listing::{Listing, SortKey};
use crate::request::Request;
use crate::ui::{self, Tone};
use flotilla_broker::groups::{Group, Member, MemberState};
use flotilla_types::plural::counted;
use flotilla_types::{TimestampMs, shell};
use maud::{Markup, html};
use std::collections::BTreeMap;
use tile::{State, Tile};

const SHOW: &str = "show";
const BLOCKERS_SHOWN: usize = 5;
/// With more partitions, tiles are small and show the lag only as a bar.
const LARGE_TILES_MAX: usize = 96;

struct Card<'a> {
    /// `None` for the unassigned partitions.
    member: Option<&'a Member>,
    tiles: Vec<Tile<'a>>,
}

impl Card<'_> {
    fn count(&self, state: State) -> usize {
        self.tiles.iter().filter(|tile| tile.state == state).count()
    }

    /// Includes a member that has not received its new assignment yet.
    fn is_revoking(&self) -> bool {
        self.count(State::Revoking) > 0
            || self.member.is_some_and(|member| member.state == MemberState::Unrevoked)
    }

    fn is_waiting(&self) -> bool {
        self.count(State::Awaited) > 0
    }

    fn search_text(&self) -> String {
        let mut words: Vec<String> = self.tiles.iter().map(|tile| tile.partition.name()).collect();
        words.extend(
            self.member.map(|member| format!("{} {} {}", member.id, member_name(member), origin(member))),
        );
        words.join(" ")
    }
}

pub(super) fn body(request: &Request, group: &Group) -> Result<Markup, Error> {
    let keys: [SortKey<Card<'_>>; 1] =
        [("name", |a, b| a.member.map(member_name).cmp(&b.member.map(member_name)))];
    let listing = Listing::new(request, &keys)?;
    let shows_all = request.params.choice(SHOW, &[("all", true), ("rebalancing", false)])?;
    let (cards, now) = (cards(group), request.clock.wall());
    let matching = cards.iter().filter(|card| {
        (shows_all || card.is_revoking() || card.is_waiting()) && listing.matches(|| card.search_text())
    });
    let (shown, pagination) = listing.page(matching.collect());
    let most = group.positions.iter().filter_map(|position| position.lag).max().unwrap_or(0);
    let picture = html! {
        (blockers(group, &cards, now))
        @if cards.is_empty() {
            (ui::empty("No members", "The group has neither members nor committed offsets."))
        } @else if shown.is_empty() {
            (ui::empty("No matching members", html! { a href=(group_page::url(DETAIL, &group.id)) { "Show all members" } }))
        } @else {
            (tile::legend(most))
            ul.members.dense[group.positions.len() > LARGE_TILES_MAX] {
                @for card in shown { (render_card(group, card, most, now)) }
            }
        }
    };
    let command = shell::command("group describe", &[group.id.as_str()], &[("--members", None)]);
    let panel = ui::panel("Assignment", picture)
        .note(format!(
            "Epoch {} · {} assignor · coordinator on node {}",
            group.group_epoch, group.assignor, group.coordinator
        ))
        .actions(listing.filter("Members to show", SHOW, &[("all", "All"), ("rebalancing", "Rebalancing")]))
        .footer(html! { (ui::command(&command)) (pagination) });
    Ok(html! {
        (ui::live("summary", consumer::summary(group)))
        (listing.search(DETAIL, "Search members and partitions", &[GROUP, SHOW]))
        (ui::live("assignment", html! { (panel) }))
    })
}

fn cards<'a>(group: &'a Group) -> Vec<Card<'a>> {
    let mut cards: BTreeMap<_, _> = group
        .members
        .iter()
        .map(|member| (Some(&member.id), Card { member: Some(member), tiles: Vec::new() }))
        .collect();
    for partition in consumer::partitions(group) {
        let mut add = |member: Option<&'a Member>, state: State| {
            let card =
                cards.entry(member.map(|member| &member.id)).or_insert(Card { member, tiles: Vec::new() });
            card.tiles.push(Tile { partition, state });
        };
        let Partition { owner, target, .. } = partition;
        if !partition.is_moving() {
            add(owner, if owner.is_some() { State::Owned } else { State::Unassigned });
            continue;
        }
        for (member, state) in [(owner, State::Revoking), (target, State::Awaited)] {
            if member.is_some() {
                add(member, state);
            }
        }
    }
    cards.into_values().collect()
}

/// The members that the rebalance waits for, on any page. Those with the oldest heartbeat are first.
fn blockers(group: &Group, cards: &[Card<'_>], now: TimestampMs) -> Markup {
    let mut members: Vec<&Member> =
        cards.iter().filter(|card| card.is_revoking()).filter_map(|card| card.member).collect();
    if members.is_empty() {
        return Markup::default();
    }
    members.sort_by_key(|member| member.last_heartbeat);
    let title = format!("Waiting for {} to revoke partitions", counted(members.len(), "member"));
    let body = html! {
        @for member in members.iter().take(BLOCKERS_SHOWN) {
            p {
                a href=(group_page::url(DETAIL, &group.id).with("q", &member.id)) { (member_name(member)) }
                (heartbeat(member, now))
            }
        }
        @if members.len() > BLOCKERS_SHOWN { p { "and " (members.len() - BLOCKERS_SHOWN) " more" } }
    };
    ui::notice(Tone::Warning, &title, body)
}

fn render_card(group: &Group, card: &Card<'_>, most: u64, now: TimestampMs) -> Markup {
    let held: Vec<_> = card
        .tiles
        .iter()
        .filter(|tile| tile.state != State::Awaited)
        .map(|tile| tile.partition.position)
        .collect();
    let (name, key) =
        card.member.map_or(("Unassigned", "unassigned"), |member| (member_name(member), member.id.as_str()));
    html! {
        li.member.blocking[card.is_revoking()] data-key=(key) {
            header {
                h3 { a href=(group_page::url(LAG, &group.id).with("q", key)) title=(key) { (name) } }
                @if card.is_revoking() { (ui::badge(Tone::Warning, "Revoking")) }
                @else if card.is_waiting() { (ui::badge(Tone::Info, "Waiting")) }
                @else if card.tiles.is_empty() { (ui::badge(Tone::Neutral, "Standby")) }
            }
            p.detail { (counted(ui::number(held.len() as u64), "partition")) " · lag " (consumer::total_lag(held)) }
            (tile::by_topic(&card.tiles, most))
            footer.detail {
                @if let Some(member) = card.member { (ui::text(&origin(member))) (heartbeat(member, now)) }
                @else { "No member reads these partitions." }
            }
        }
    }
}

fn origin(member: &Member) -> String {
    let parts = [member.client_id.as_str(), member.peer.as_str(), member.rack.as_str()];
    parts.into_iter().filter(|part| !part.is_empty()).collect::<Vec<_>>().join(" · ")
}

fn heartbeat(member: &Member, now: TimestampMs) -> Markup {
    html! { @if let Some(time) = member.last_heartbeat { " · heartbeat " (group_page::interval(time, now)) " ago" } }
}
