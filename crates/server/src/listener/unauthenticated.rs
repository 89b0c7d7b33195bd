//! Limits the unauthenticated connections from each IP address, so that one host cannot exhaust the connection limit.

use parking_lot::Mutex;
use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// The number of unauthenticated connections per address.
#[derive(Debug)]
pub(super) struct AddressLimit {
    max: u32,
    counts: Mutex<HashMap<IpAddr, u32>>,
}

/// Counts a connection against its address until it authenticates or closes.
#[derive(Debug)]
pub(super) struct Unauthenticated {
    address: IpAddr,
    limit: Arc<AddressLimit>,
    is_released: AtomicBool,
}

impl AddressLimit {
    /// A `max` of 0 disables the limit.
    pub fn new(max: u32) -> Arc<Self> {
        Arc::new(Self { max: if max == 0 { u32::MAX } else { max }, counts: Mutex::default() })
    }

    /// Returns `None` if the address is at its limit.
    pub fn acquire(self: &Arc<Self>, address: IpAddr) -> Option<Unauthenticated> {
        let address = address.to_canonical();
        let mut counts = self.counts.lock();
        let count = counts.entry(address).or_default();
        if *count >= self.max {
            return None;
        }
        *count += 1;
        Some(Unauthenticated { address, limit: Arc::clone(self), is_released: AtomicBool::new(false) })
    }
}

impl Unauthenticated {
    pub fn is_released(&self) -> bool {
        self.is_released.load(Ordering::Relaxed)
    }

    /// Stops counting the connection. Idempotent.
    pub fn release(&self) {
        if self.is_released.swap(true, Ordering::Relaxed) {
            return;
        }
        let mut counts = self.limit.counts.lock();
        if let Some(count) = counts.get_mut(&self.address) {
            *count -= 1;
            if *count == 0 {
                counts.remove(&self.address);
            }
        }
    }
}

impl Drop for Unauthenticated {
    fn drop(&mut self) {
        self.release();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_count_until_they_authenticate_or_close() {
        let limit = AddressLimit::new(2);
        let [near, far] = ["127.0.0.1", "10.0.0.1"].map(|address| address.parse::<IpAddr>().unwrap());
        let (one, two) =
            (limit.acquire(near).unwrap(), limit.acquire("::ffff:127.0.0.1".parse().unwrap()).unwrap());
        assert!(limit.acquire(near).is_none() && limit.acquire(far).is_some());
        one.release();
        let three = limit.acquire(near).unwrap();
        assert!(limit.acquire(near).is_none());
        drop((one, two));
        assert!(limit.acquire(near).is_some(), "a connection is released only once");
        drop(three);
        assert!(limit.counts.lock().is_empty());
    }
}
