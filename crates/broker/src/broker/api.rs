//! Everything that a protocol or the server may call, with the permissions that each call requires and the component
//! that handles it.
//!
//! A request is authorized before its resources are looked up, so that a denial does not reveal whether they exist. Lists
//! contain only what the caller may describe. Quotas are charged here too. Requests between nodes are in `dispatch`, and
//! were authorized by the node that received them from the client.

/// Declares requests that one component handles. Each takes the caller's context as its first argument.
macro_rules! handled_by {
    ($component:ident: $(
        $(#[$doc:meta])* $call:ident($($argument:ident: $type:ty),*) -> $response:ty, needs $needs:expr;
    )*) => {$(
        $(#[$doc])*
        #[crate::boxed]
        pub async fn $call(&self, context: &$crate::context::Context, $($argument: $type),*) -> $response {
            self.core.permit(context, $needs)?;
            self.$component.$call(context, $($argument),*).await
        }
    )*};
}

/// Authorizes an administrative request, calls the component, and writes the outcome to the audit log.
/// `check` is awaited after the authorization, and may reject the request.
macro_rules! audited {
    (
        $broker:ident, $component:ident, $call:ident($context:ident $(, $argument:ident)*), needs $needs:expr
            $(, about $about:expr)? $(, dry_run $dry_run:expr)? $(, check $check:expr)?
    ) => {{
        let entry = $crate::broker::audit::Entry::new($context, stringify!($call), $needs);
        $(let entry = entry.map(|entry| entry.about($about));)?
        $(let entry = entry.map(|entry| entry.dry_run($dry_run));)?
        let permitted = $broker.core.permit($context, $needs);
        $(let permitted = match permitted {
            Ok(()) => $broker.core.counted($check.await),
            Err(denied) => Err(denied.into()),
        };)?
        let result = match permitted {
            Ok(()) => $broker.$component.$call($context $(, $argument)*).await,
            Err(denied) => Err(denied.into()),
        };
        if let Some(entry) = entry {
            entry.log($context, result.as_ref().err());
        }
        result
    }};
}

/// Like `handled_by`, for requests that appear in the audit log.
macro_rules! administered_by {
    ($component:ident: $(
        $(#[$doc:meta])* $call:ident($($argument:ident: $type:ty),*) -> $response:ty, needs $needs:expr
            $(, about $about:expr)? $(, dry_run $dry_run:expr)?;
    )*) => {$(
        $(#[$doc])*
        #[crate::boxed]
        pub async fn $call(&self, context: &$crate::context::Context, $($argument: $type),*) -> $response {
            audited!(self, $component, $call(context $(, $argument)*),
                needs $needs $(, about $about)? $(, dry_run $dry_run)?)
        }
    )*};
}

/// Declares paginated requests that list only the resources that the caller may describe. `or` names a method that may
/// still accept an item, after it has removed the parts that the caller may not see.
macro_rules! listed_by {
    ($component:ident: $(
        $(#[$doc:meta])* $call:ident($list:ty) -> Result<$page:ty, $error:ty>,
            $items:ident by $name:ident as $resource:ident $(, or $reduce:ident)?;
    )*) => {$(
        $(#[$doc])*
        #[crate::boxed]
        pub async fn $call(&self, context: &$crate::context::Context, mut list: $list) -> Result<$page, $error> {
            if self.core.sees_all(context) {
                return self.$component.$call(context, list).await;
            }
            self.core.permit_list(context)?;
            loop {
                let mut page = self.$component.$call(context, list.clone()).await?;
                page.$items.retain_mut(|item| {
                    let resource = flotilla_types::Resource::$resource(item.$name.as_str());
                    self.core.may(context, flotilla_types::Operation::Describe, &resource)
                        $(|| self.$reduce(context, item))?
                });
                if page.next_page_token.is_empty() {
                    return Ok(page);
                }
                // The token must not reveal a hidden name, so the next page starts after the last visible item.
                if let Some(last) = page.$items.last() {
                    page.next_page_token = last.$name.to_string();
                    return Ok(page);
                }
                list.page_token = page.next_page_token;
            }
        }
    )*};
}

mod access;
mod archive;
mod browse;
mod cluster;
mod compaction;
mod gateway;
mod groups;
mod kafka;
mod kafka_access;
mod kafka_cluster;
mod kafka_consumers;
mod kafka_groups;
mod kafka_share_groups;
mod kafka_topics;
mod kafka_transactions;
mod monitor;
mod node;
mod owners;
mod queues;
mod readiness;
mod record_warnings;
mod records;
mod repair;
mod schedules;
mod schemas;
mod traces;
mod transactions;
mod warnings;

pub use groups::{AnyGroup, GroupList, GroupType, ListedGroup};
pub use kafka::{CoordinatorKey, KafkaMetadata};
pub use kafka_access::PasswordLogin;
pub use kafka_cluster::{LocalReplicas, Quorum, QuorumReplica};
pub use kafka_share_groups::ShareGroup;
pub use kafka_topics::TopicEdit;
pub(super) use record_warnings::KnownGroups;
pub use records::Fetched;
pub use warnings::TopicUsage;
