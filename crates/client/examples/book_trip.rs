//! A saga that books a trip in three steps and cancels them if one cannot be completed: `book_trip ENDPOINTS`.
//!
//! A worker can crash between any two steps, so each completed step is saved and the next attempt resumes
//! booking or cancelling from there. The steps are idempotent because they are keyed by trip.

use flotilla_client::queue::{HandlerError, LeasedRecord};
use flotilla_client::{Client, Options};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

const STEPS: [&str; 3] = ["flight", "hotel", "car"];

/// The saved progress of a trip.
#[derive(Clone, Debug, Default)]
struct Trip {
    booked: Vec<&'static str>,
    is_cancelled: bool,
}

/// Simulates the booking services and a database table of trips.
#[derive(Debug, Default)]
pub struct Agency {
    trips: Mutex<BTreeMap<String, Trip>>,
    /// The current bookings, by trip and step.
    pub bookings: Mutex<BTreeSet<(String, &'static str)>>,
    /// A step that is sold out for every trip.
    sold_out: Option<&'static str>,
    /// The number of upcoming calls that fail with a simulated outage.
    pub outages: Mutex<u32>,
}

impl Agency {
    /// Creates an agency at which the step `sold_out`, if any, cannot be booked.
    pub fn new(sold_out: Option<&'static str>) -> Self {
        Self { sold_out, ..Self::default() }
    }

    /// Simulates a remote call that can fail with a transient error.
    async fn call(&self) -> std::io::Result<()> {
        tokio::task::yield_now().await; // simulates network latency
        let mut outages = self.outages.lock();
        let is_down = *outages > 0;
        *outages = outages.saturating_sub(1);
        if is_down { Err(std::io::Error::other("the service is unavailable")) } else { Ok(()) }
    }

    /// Returns false if the step is sold out.
    async fn book(&self, trip: &str, step: &'static str) -> std::io::Result<bool> {
        self.call().await?;
        let is_available = self.sold_out != Some(step);
        if is_available {
            self.bookings.lock().insert((trip.to_owned(), step));
        }
        Ok(is_available)
    }

    async fn cancel(&self, trip: &str, step: &'static str) -> std::io::Result<()> {
        self.call().await?;
        self.bookings.lock().remove(&(trip.to_owned(), step));
        Ok(())
    }
}

/// Books the remaining steps of a trip, or cancels all of them if one is sold out.
pub async fn book(agency: Arc<Agency>, record: LeasedRecord) -> Result<(), HandlerError> {
    let name = String::from_utf8_lossy(record.value.as_deref().unwrap_or_default()).into_owned();
    let mut trip = agency.trips.lock().get(&name).cloned().unwrap_or_default();
    let save = |trip: &Trip| drop(agency.trips.lock().insert(name.clone(), trip.clone()));
    for step in STEPS {
        if trip.is_cancelled || trip.booked.contains(&step) {
            continue; // already booked, or the trip is cancelled
        }
        if agency.book(&name, step).await? {
            trip.booked.push(step);
        } else {
            trip.is_cancelled = true;
        }
        save(&trip);
    }
    // Compensate in reverse order. Cancelling a step twice is harmless.
    while trip.is_cancelled
        && let Some(step) = trip.booked.last().copied()
    {
        agency.cancel(&name, step).await?;
        trip.booked.pop();
        save(&trip);
    }
    Ok(())
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let endpoints = std::env::args().nth(1).ok_or("usage: book_trip ENDPOINTS")?;
    let client = Client::connect(endpoints.split(','), Options::default()).await?;
    let agency = Arc::new(Agency::new(None));
    let mut worker = client.queue("travel").topics(["trips"]).start()?;
    let interrupted = async { drop(tokio::signal::ctrl_c().await) };
    let trips = Arc::clone(&agency);
    worker.run_until(interrupted, move |trip| book(Arc::clone(&trips), trip)).await?;
    worker.close().await?;
    println!("booked {:?}", agency.bookings.lock());
    Ok(())
}
