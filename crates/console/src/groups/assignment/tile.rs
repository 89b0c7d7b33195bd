//! One partition in the picture. Its state is shown by its border, pattern and symbol as well as its color.

use crate::groups::consumer::Partition;
use crate::ui;
use flotilla_types::plural::counted;
use maud::{Markup, html};

/// Beyond this many tiles on a card, only those of moving partitions are drawn.
const TILES_SHOWN: usize = 1024;
/// A full bar stands for at least this many records, so that a group that keeps up does not appear to be behind.
const SCALE_MIN: u64 = 100;
/// The percentage of the bar that any lag fills.
const BAR_MIN: u64 = 8;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum State {
    Owned,
    Revoking,
    Awaited,
    Unassigned,
}

impl State {
    fn class(self) -> &'static str {
        match self {
            Self::Owned => "owned",
            Self::Revoking => "revoking",
            Self::Awaited => "awaited",
            Self::Unassigned => "unassigned",
        }
    }
}

pub(super) struct Tile<'a> {
    pub partition: Partition<'a>,
    pub state: State,
}

/// `most` is the group's largest lag in a partition.
pub(super) fn legend(most: u64) -> Markup {
    let states = [
        (State::Owned, "Owned"),
        (State::Revoking, "Being revoked"),
        (State::Awaited, "Awaited"),
        (State::Unassigned, "Unassigned"),
    ];
    html! {
        div.tile-legend.detail aria-hidden="true" {
            @for (state, label) in states { span { span class={ "tile-key " (state.class()) } {} (label) } }
            span { span.tile-key.lag-key {} "Lag, up to " (ui::number(most.max(SCALE_MIN))) " records" }
        }
    }
}

pub(super) fn by_topic(tiles: &[Tile<'_>], most: u64) -> Markup {
    let (first, rest) = tiles.split_at(tiles.len().min(TILES_SHOWN));
    let moving = rest.iter().filter(|tile| tile.partition.is_moving()).take(TILES_SHOWN);
    let shown: Vec<&Tile<'_>> = first.iter().chain(moving).collect();
    html! {
        @for run in shown.chunk_by(|a, b| a.partition.position.topic == b.partition.position.topic) {
            @let topic = run[0].partition.position.topic.as_str();
            div.tiles data-key=(topic) {
                h4 { (topic) }
                @for tile in run { (render(tile, most)) }
            }
        }
        @if shown.len() < tiles.len() { p.detail { "The Partitions tab has " (tiles.len() - shown.len()) " more." } }
    }
}

fn render(tile: &Tile<'_>, most: u64) -> Markup {
    let Tile { partition, state } = tile;
    let (number, lag) = (partition.position.partition.get(), partition.position.lag);
    let records = lag.map_or_else(|| "unknown".to_owned(), |lag| counted(ui::number(lag), "record"));
    let description = format!("{}: {}, lag {records}", partition.name(), partition.ownership());
    let percent =
        lag.filter(|lag| *lag > 0).map(|lag| (lag.saturating_mul(100) / most.max(SCALE_MIN)).max(BAR_MIN));
    html! {
        span class={ "tile " (state.class()) } data-key=(number) role="img" title=(description) {
            b { (number) }
            @if let Some(lag) = lag { small { "lag " (abbreviated(lag)) } } @else { em { "?" } }
            @if let Some(percent) = percent { svg { rect width={ (percent) "%" } height="100%" {} } }
        }
    }
}

fn abbreviated(count: u64) -> String {
    match count {
        0..10_000 => count.to_string(),
        10_000..10_000_000 => format!("{}k", count / 1_000),
        _ => format!("{}M", count / 1_000_000),
    }
}
