//! The web console: HTML pages that a node renders by calling the broker with the user's permissions.
//!
//! The server passes each request to [`Console::respond`], together with a [`Transport`]. Start reading at `exchange`.
//! `sections` lists the routes, `action` implements all changes to the cluster, and `ui` has the components.
//!
//! The console runs no task and no timer between requests.
//!
//! Rendering on the node needs no second service and no JavaScript toolchain, and keeps 64-bit numbers exact. Pages work
//! without the script. In `maud`, text and markup are different types, so composing components never disables escaping.

mod access;
mod action;
mod archive;
mod assets;
mod audit;
mod cancel_move;
mod catalog;
mod cookies;
mod dead_letters;
mod error;
mod exchange;
mod group_page;
mod groups;
mod listing;
mod node_page;
mod nodes;
mod overview;
mod pages;
mod params;
mod partial;
mod queues;
mod record_view;
mod records;
mod request;
mod response;
mod route;
mod schemas;
mod sections;
mod state;
mod store;
mod subject_page;
mod topic_page;
mod topics;
mod trace_link;
mod traces;
mod transactions;
mod transport;
mod ui;
mod url;
mod wire;

pub use error::Error;
pub use records::export::record_fields;
pub use route::Route;
pub use sections::routes;
pub use state::{Console, Settings};
pub use transport::Transport;
pub use url::HOME;
