//! Connections on which nobody has said yet who calls: at most so many from one address, so that one machine cannot
//! take the places of all others.

use parking_lot::Mutex;
use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// How many there are from each address.
#[derive(Debug)]
pub(super) struct Newcomers {
    most: u32,
    from: Mutex<HashMap<IpAddr, u32>>,
}

/// A connection that counts until it ends, or until a caller is known. All requests of the connection have it.
#[derive(Debug)]
pub struct Newcomer {
    address: IpAddr,
    all: Arc<Newcomers>,
    is_known: AtomicBool,
}

impl Newcomers {
    /// At most so many from one address; 0 = any number.
    pub fn new(most: u32) -> Arc<Self> {
        Arc::new(Self { most: if most == 0 { u32::MAX } else { most }, from: Mutex::default() })
    }

    /// Counts one more, if there is room for it.
    pub fn enter(self: &Arc<Self>, address: IpAddr) -> Option<Arc<Newcomer>> {
        let address = address.to_canonical();
        let mut from = self.from.lock();
        let count = from.entry(address).or_default();
        if *count >= self.most {
            return None;
        }
        *count += 1;
        Some(Arc::new(Newcomer { address, all: Arc::clone(self), is_known: AtomicBool::new(false) }))
    }
}

impl Newcomer {
    /// A call has said who makes it: the connection counts no more.
    pub fn becomes_known(&self) {
        if self.is_known.swap(true, Ordering::Relaxed) {
            return;
        }
        let mut from = self.all.from.lock();
        if let Some(count) = from.get_mut(&self.address) {
            *count -= 1;
            if *count == 0 {
                from.remove(&self.address);
            }
        }
    }
}

impl Drop for Newcomer {
    fn drop(&mut self) {
        self.becomes_known();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_has_so_many_until_they_are_known_or_gone() {
        let all = Newcomers::new(2);
        let [near, far] = ["127.0.0.1", "10.0.0.1"].map(|address| address.parse::<IpAddr>().unwrap());
        let (one, two) = (all.enter(near).unwrap(), all.enter("::ffff:127.0.0.1".parse().unwrap()).unwrap());
        assert!(all.enter(near).is_none() && all.enter(far).is_some());
        one.becomes_known();
        let three = all.enter(near).unwrap();
        assert!(all.enter(near).is_none());
        drop((one, two));
        assert!(all.enter(near).is_some(), "one that was known does not leave twice");
        drop(three);
        assert!(all.from.lock().is_empty());
    }
}
