//! Resolves a host name for each new connection. One name may have an address per node, including removed nodes that
//! still accept connections, so the caller chooses which address is tried first.

use futures::future::BoxFuture;
use hyper_util::client::legacy::connect::dns::Name;
use std::io;
use std::net::SocketAddr;
use std::task::{Context, Poll};
use tower::Service;

/// The system's resolver, with its addresses rotated.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Resolver {
    /// How many addresses move from the start of the list to its end.
    pub(crate) rotation: usize,
}

impl Resolver {
    fn order(self, mut addresses: Vec<SocketAddr>) -> Vec<SocketAddr> {
        let first = self.rotation.checked_rem(addresses.len()).unwrap_or(0);
        addresses.rotate_left(first);
        addresses
    }
}

impl Service<Name> for Resolver {
    type Response = std::vec::IntoIter<SocketAddr>;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Self::Response>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, name: Name) -> Self::Future {
        let (resolver, host) = (*self, name.as_str().to_owned());
        Box::pin(async move {
            // The connector sets the port.
            let addresses: Vec<SocketAddr> = tokio::net::lookup_host((host, 0_u16)).await?.collect();
            Ok(resolver.order(addresses).into_iter())
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_address_is_tried_first_in_turn() {
        let addresses: Vec<_> = (1..=3_u8).map(|host| SocketAddr::from(([127, 0, 0, host], 0))).collect();
        for (rotation, expected) in [(0, [0, 1, 2]), (1, [1, 2, 0]), (5, [2, 0, 1])] {
            let resolver = Resolver { rotation };
            assert_eq!(resolver.order(addresses.clone()), expected.map(|index: usize| addresses[index]));
            assert!(resolver.order(Vec::new()).is_empty());
        }
    }
}
