//! The examples of handlers that may be called again, called again.

#[path = "../examples/book_trip.rs"]
#[allow(dead_code, reason = "its main is not called here")]
mod book_trip;
#[path = "../examples/charge_once.rs"]
#[allow(dead_code, reason = "its main is not called here")]
mod charge_once;

use crate::mock::queue::State;
use crate::mock::{Mock, TOPIC};
use crate::queue::{connect, fill};
use flotilla_client::{ProducerOptions, Record};
use flotilla_proto::v1::settle_request::Outcome;
use flotilla_testkit::eventually;
use std::sync::Arc;

fn done(mock: &Mock) -> usize {
    mock.with_queue(|q| q.with(Outcome::Ack).len())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_order_that_comes_again_is_charged_once() {
    let mock = Mock::start(1, 1);
    let client = connect(&mock).await;
    fill(&mock, &client, 0..11).await;
    let ledger = Arc::new(charge_once::Ledger::default());
    let charges = Arc::clone(&ledger);
    let mut worker = client.queue("billing").topics([TOPIC]).start().unwrap();
    let running = tokio::spawn(async move {
        worker.run(move |order| charge_once::charge(Arc::clone(&charges), order)).await
    });
    eventually("all orders are charged", || done(&mock) == 11).await;
    assert_eq!(ledger.total(), 55);
    // As if each worker had died before its ack.
    mock.with_queue(|q| q.entries.values_mut().for_each(|entry| entry.state = State::Available));
    eventually("all orders have come again", || done(&mock) == 22).await;
    assert_eq!(ledger.total(), 55);
    running.abort();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_trip_is_booked_as_a_whole_or_not_at_all() {
    for sold_out in [None, Some("car")] {
        let mock = Mock::start(1, 1);
        let client = connect(&mock).await;
        drop(
            client.producer(ProducerOptions::default()).send(TOPIC, Record::new("Oslo")).await.unwrap().await,
        );
        let agency = Arc::new(book_trip::Agency::new(sold_out));
        *agency.outages.lock() = 2;
        let trips = Arc::clone(&agency);
        let mut worker = client.queue("travel").topics([TOPIC]).start().unwrap();
        let running =
            tokio::spawn(
                async move { worker.run(move |trip| book_trip::book(Arc::clone(&trips), trip)).await },
            );
        eventually("the trip is done", || done(&mock) == 1).await;
        let bookings = agency.bookings.lock().len();
        assert_eq!(bookings, if sold_out.is_none() { 3 } else { 0 });
        assert_eq!(mock.with_queue(|q| q.with(Outcome::Retry).len()), 2, "each outage cost an attempt");
        running.abort();
    }
}
