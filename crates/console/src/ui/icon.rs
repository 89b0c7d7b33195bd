//! Line icons on a 16 by 16 grid. They are decorative: adjacent text or a title carries the meaning.

use maud::{Markup, Render, html};

#[derive(Clone, Copy)]
pub(crate) enum Icon {
    Overview,
    Topics,
    Queues,
    Schedules,
    Schemas,
    Catalog,
    Transactions,
    Groups,
    DeadLetters,
    Traces,
    Nodes,
    Archive,
    Access,
    Search,
    Neutral,
    Info,
    Good,
    Warning,
    Danger,
    Empty,
    Copy,
    Check,
    Close,
    Pause,
    Play,
    User,
    SignOut,
    Keyboard,
    Monitor,
    Sun,
    Moon,
}

impl Icon {
    fn path(self) -> &'static str {
        match self {
            Self::Overview => "M2 2h4.5v6H2zM9.5 2H14v3H9.5zM2 11h4.5v3H2zM9.5 8H14v6H9.5z",
            Self::Topics => "M8 2l6 3-6 3-6-3zM2 8l6 3 6-3M2 11l6 3 6-3",
            Self::Queues => "M2 4h2.5v8H2zM6.5 4H9v8H6.5zM11 8h3.5M12.5 6l2 2-2 2",
            Self::Schedules => "M2 8a6 6 0 1 0 12 0A6 6 0 1 0 2 8M8 4.8V8l2.2 1.4",
            Self::Schemas => {
                "M6 2.5C2 2.5 5.5 8 2 8c3.5 0 0 5.5 4 5.5M10 2.5c4 0 .5 5.5 4 5.5-3.5 0 0 5.5-4 5.5"
            }
            Self::Catalog => "M8 4Q5.5 2.5 2 3v9.5q3.5-.5 6 1 2.5-1.5 6-1V3q-3.5-.5-6 1v9.5",
            Self::Transactions => "M2.5 5h11M11 2.5L13.5 5 11 7.5M13.5 11h-11M5 8.5L2.5 11 5 13.5",
            Self::Groups => {
                "M3.7 5.3a2.3 2.3 0 1 0 4.6 0 2.3 2.3 0 1 0-4.6 0M1.5 13c1-4 8-4 9 0M11 3.2a2.3 2.3 0 0 1 0 4.2M12.3 10.3q1.8.8 2.2 2.7"
            }
            Self::DeadLetters => "M14 7.5V3H2v9h6M2 3.5l6 4.5 6-4.5M10.5 10l3.5 3.5M14 10l-3.5 3.5",
            Self::Traces => "M2 3h12M4 6.3h5M6.5 9.7h5M10 13h4",
            Self::Nodes => "M2 2.5h12v4.3H2zM2 9.2h12v4.3H2zM4.5 4.7h.1M4.5 11.3h.1",
            Self::Archive => "M2 2.5h12v3H2zM3 5.5v8h10v-8M6.5 8.5h3",
            Self::Access => "M3 7h10v7H3zM5 7V5a3 3 0 0 1 6 0v2M8 10v1",
            Self::Search => "M2.5 7a4.5 4.5 0 1 0 9 0 4.5 4.5 0 1 0-9 0M10.3 10.3L14 14",
            Self::Neutral => "M2 8a6 6 0 1 0 12 0A6 6 0 1 0 2 8M5.5 8h5",
            Self::Info => "M2 8a6 6 0 1 0 12 0A6 6 0 1 0 2 8M8 7.8v3M8 5.2v.1",
            Self::Good => "M2 8a6 6 0 1 0 12 0A6 6 0 1 0 2 8M5.5 8.2l1.8 1.8 3.2-3.7",
            Self::Warning => "M8 2l6.5 11.5h-13zM8 6.5v2.4M8 11.2v.1",
            Self::Danger => "M5.5 2h5L14 5.5v5L10.5 14h-5L2 10.5v-5zM6 6l4 4M10 6l-4 4",
            Self::Empty => "M2 9l2-6h8l2 6v4H2zM2 9h3.5l1 1.5h3l1-1.5H14",
            Self::Copy => "M5.5 5.5h8v8h-8zM2.5 10.5v-8h8",
            Self::Check => "M3 8.5L6.5 12 13 4.5",
            Self::Close => "M4 4l8 8M12 4l-8 8",
            Self::Pause => "M6 4v8M10 4v8",
            Self::Play => "M5 3.5v9L12 8z",
            Self::User => "M5.5 5a2.5 2.5 0 1 0 5 0 2.5 2.5 0 1 0-5 0M3 13.5c1-4.5 9-4.5 10 0",
            Self::SignOut => "M6 2.5H2.5v11H6M6.5 8H14M11 5l3 3-3 3",
            Self::Keyboard => "M1.5 3.5h13v9h-13zM5 6.5h.1M8 6.5h.1M11 6.5h.1M5.5 9.7h5",
            Self::Monitor => "M2 3h12v8H2zM8 11v2.5M5.5 13.5h5",
            Self::Sun => {
                "M5.5 8a2.5 2.5 0 1 0 5 0 2.5 2.5 0 1 0-5 0M8 1.5v1M8 13.5v1M1.5 8h1M13.5 8h1\
                 M3.4 3.4l.7.7M11.9 11.9l.7.7M3.4 12.6l.7-.7M11.9 4.1l.7-.7"
            }
            Self::Moon => "M13.5 9.5a5.8 5.8 0 1 1-7-7 5.2 5.2 0 0 0 7 7z",
        }
    }
}

impl Render for Icon {
    fn render(&self) -> Markup {
        html! { svg.icon viewBox="0 0 16 16" aria-hidden="true" { path d=(self.path()) {} } }
    }
}
