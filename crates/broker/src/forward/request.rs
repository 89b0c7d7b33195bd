//! A request between nodes, and the component that handles it.

use super::{Attempt, Leader, PeerError, Peers, RequestError, Retry, Wire, retry};
use crate::context::Context;
use flotilla_types::NodeId;
use futures::TryFutureExt;
use futures::future::BoxFuture;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::time::Duration;

/// The response to `R`, or the error of its component.
pub(crate) type ResultOf<R> =
    Result<<R as Request>::Response, <<R as Request>::Component as Component>::Error>;

/// A request that a node can send to any node. Usually implemented with `declare_request!`.
pub(crate) trait Request: Serialize + DeserializeOwned + Send + Sync + 'static {
    type Component: Component;
    type Response: Serialize + DeserializeOwned + Send + 'static;
    const WIRE: Wire;

    /// Runs on the receiving node. The future is boxed because a handler may send further requests to its own node.
    /// `time_left` reaches a remote handler only with [`Wire::transaction`].
    fn handle(self, component: &Self::Component, time_left: Duration) -> BoxFuture<'_, ResultOf<Self>>;

    /// A large field that is sent after the JSON instead of in it.
    fn payload(&self) -> &[u8] {
        &[]
    }

    /// Restores the field of [`Request::payload`].
    fn set_payload(&mut self, _payload: bytes::Bytes) {}

    /// Overrides the name of the receiver's span, which is otherwise derived from the wire name.
    fn span_name(&self, _component: &Self::Component) -> Option<String> {
        None
    }

    /// Overridden by a request that goes to another kind of leader than the other requests of its component.
    fn peer_error(error: PeerError) -> <Self::Component as Component>::Error {
        RequestError::from_peer(error)
    }
}

/// A request that is addressed to the leader of a shard, wherever that is.
pub(crate) trait LeaderRequest: Request + Clone {
    type Leader: Leader<Self::Component>;

    fn leader(&self) -> Self::Leader;

    /// What to do after an attempt with an unknown outcome.
    fn retry(&self) -> Retry;

    /// Sends one attempt. An override can check the leader first, or wait for a long poll.
    fn attempt(self, attempt: Attempt<'_, Self>) -> BoxFuture<'_, ResultOf<Self>> {
        attempt.send(self, Duration::ZERO)
    }

    /// For [`Retry::InDoubt`]: the response, if the error of a retry proves that an earlier attempt succeeded.
    fn recover(&self, _error: &<Self::Component as Component>::Error) -> Option<Self::Response> {
        None
    }
}

/// A part of the broker that sends and handles requests. A request to the own node is handled without serialization.
pub(crate) trait Component: Sized + Send + Sync + 'static {
    type Error: RequestError;

    fn peers(&self) -> &Peers;

    /// Sends a request to its leader, and retries by the request's rule for up to `forward_timeout`.
    fn call<R>(&self, request: R) -> BoxFuture<'_, Result<R::Response, Self::Error>>
    where
        R: LeaderRequest<Component = Self>,
    {
        retry::call(self, None, request)
    }

    /// Like [`Component::call`], but also bounded by the client's deadline.
    fn call_for<'a, R>(
        &'a self,
        context: &'a Context,
        request: R,
    ) -> BoxFuture<'a, Result<R::Response, Self::Error>>
    where
        R: LeaderRequest<Component = Self>,
    {
        retry::call(self, Some(context), request)
    }

    /// Sends a request to one node, once.
    fn send<R>(&self, node: NodeId, request: R) -> BoxFuture<'_, Result<R::Response, Self::Error>>
    where
        R: Request<Component = Self>,
    {
        self.send_within(node, request, self.peers().timeout)
    }

    /// Like [`Component::send`], with another timeout for a remote node.
    fn send_within<R>(
        &self,
        node: NodeId,
        request: R,
        timeout: Duration,
    ) -> BoxFuture<'_, Result<R::Response, Self::Error>>
    where
        R: Request<Component = Self>,
    {
        let peers = self.peers();
        if node == peers.node {
            return request.handle(self, timeout);
        }
        Box::pin(peers.send(node, &request, timeout).map_err(R::peer_error))
    }
}

/// Declares a request: implements [`Request`] and, given `leader` and `retry`, [`LeaderRequest`].
///
/// Start with `struct Name { fields }` to define the type too, or with `type Name;` for an existing one. A third
/// parameter of `handle` receives the sender's remaining time. `payload` names a `Bytes` field that serde skips.
macro_rules! declare_request {
    (
        $(#[$doc:meta])*
        struct $name:ident { $($(#[$attribute:meta])* $field:ident: $field_type:ty),* $(,)? }
        $($rest:tt)*
    ) => {
        $(#[$doc])*
        #[derive(Clone, Debug, serde::Serialize, serde::Deserialize)]
        pub(crate) struct $name {
            $($(#[$attribute])* pub $field: $field_type),*
        }

        $crate::forward::declare_request! { type $name; $($rest)* }
    };
    (
        type $name:ty;
        wire: $wire:expr,
        $(payload: $payload:ident,)?
        $(
            leader: $leader_type:ty = |$leader_of:pat_param| $leader:expr,
            retry: |$retry_of:pat_param| $retry:expr,
        )?
        handle: |$request:pat_param, $component:ident: &$component_type:ty $(, $time_left:ident)?|
            -> $response:ty $body:block
    ) => {
        impl $crate::forward::Request for $name {
            type Component = $component_type;
            type Response = $response;
            const WIRE: $crate::forward::Wire = $wire;

            $(
                fn payload(&self) -> &[u8] {
                    &self.$payload
                }

                fn set_payload(&mut self, payload: bytes::Bytes) {
                    self.$payload = payload;
                }
            )?

            fn handle(
                self,
                $component: &$component_type,
                remaining: std::time::Duration,
            ) -> futures::future::BoxFuture<'_, $crate::forward::ResultOf<Self>> {
                let _ = remaining;
                $(let $time_left = remaining;)?
                let $request = self;
                Box::pin(async move { $body })
            }
        }

        $(impl $crate::forward::LeaderRequest for $name {
            type Leader = $leader_type;

            fn leader(&self) -> $leader_type {
                let $leader_of = self;
                $leader
            }

            fn retry(&self) -> $crate::forward::Retry {
                let $retry_of = self;
                $retry
            }
        })?
    };
}
pub(crate) use declare_request;
