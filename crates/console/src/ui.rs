//! The page layout and the components that pages are built from. They render data and never load it.

pub(crate) mod chart;
mod command;
mod form;
mod frame;
mod icon;
mod live;
mod notice;
mod number;
mod page;
mod panel;
mod segments;
mod stat;
mod status;
mod table;
mod text;

pub(crate) use command::command;
pub(crate) use form::{field, form, hidden, link_button, submit};
pub(crate) use frame::{Frame, Section};
pub(crate) use icon::Icon;
pub(crate) use live::live;
pub(crate) use notice::{empty, error, notice};
pub(crate) use number::number;
pub(crate) use page::Page;
pub(crate) use panel::panel;
pub(crate) use segments::segments;
pub(crate) use stat::{stat, stats};
pub(crate) use status::{Tone, badge, meter, tag};
pub(crate) use table::{Column, table};
pub(crate) use text::{missing, plain, text};

#[cfg(test)]
mod tests;
