//! The first tab of a group, which depends on its type.

use super::assignment;
use crate::error::Error;
use crate::group_page::{self, DETAIL};
use crate::queues;
use crate::request::Request;
use crate::response::Response;
use flotilla_broker::AnyGroup;

pub(super) async fn show(request: &Request) -> Result<Response, Error> {
    let page = match group_page::load(request).await? {
        AnyGroup::Consumer(group) => {
            group_page::consumer_page(request, &group, DETAIL, assignment::body(request, &group)?)
        }
        AnyGroup::Queue(group) => {
            let body = queues::body(request, &group).await?;
            group_page::queue_page(request, &group, DETAIL, body)
        }
    };
    Ok(page.into())
}
