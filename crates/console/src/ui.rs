//! The page layout and the components that pages are built from. They render data and never load it.

pub(crate) mod chart;
mod code;
mod command;
mod form;
mod frame;
mod icon;
mod live;
mod navigation;
mod notice;
mod number;
mod page;
mod panel;
mod properties;
mod segments;
mod stat;
mod status;
mod table;
mod text;
mod toolbar;

pub(crate) use code::{code, json, protobuf};
pub(crate) use command::command;
pub(crate) use form::{disclosure, field, form, hidden, link_button, submit};
pub(crate) use frame::{Frame, Section};
pub(crate) use icon::Icon;
pub(crate) use live::live;
pub(crate) use navigation::{pagination, tabs};
pub(crate) use notice::{empty, error, notice};
pub(crate) use number::number;
pub(crate) use page::Page;
pub(crate) use panel::{columns, panel};
pub(crate) use properties::{properties, property};
pub(crate) use segments::segments;
pub(crate) use stat::{stat, stats};
pub(crate) use status::{Tone, badge, meter, tag};
pub(crate) use table::{Column, table};
pub(crate) use text::{missing, plain, text, time};
pub(crate) use toolbar::{search, select, toolbar};

#[cfg(test)]
mod tests;
