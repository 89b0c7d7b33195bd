//! Windows in front of a modeled disk.

#![expect(clippy::disallowed_methods, reason = "the model runs on the paused clock")]

use super::*;
use futures::FutureExt;
use futures::future::join_all;
use std::cell::RefCell;
use tokio::time::{Instant, sleep, sleep_until, timeout};

const KIB: usize = 1 << 10;
const MIB: usize = 1 << 20;

fn window() -> Arc<Window> {
    Window::new(BTreeSet::new(), Metrics::default())
}

/// Three leaders share a disk that writes in arrival order. Each has producers for 64 MiB.
#[tokio::test(start_paused = true)]
async fn a_disk_stays_busy_and_its_queue_short() {
    const MEASURED: Duration = Duration::from_secs(5);
    let ms = Duration::from_millis;
    // The bandwidth per second, the latency without a backlog, the size of a batch, and the longest commit.
    for (bandwidth, base, bytes, longest) in [
        (10 * MIB, ms(2), 16 * KIB, ms(200)),
        (10 * MIB, ms(2), MIB, ms(400)),
        (MIB, ms(2), 64 * KIB, ms(600)),
        (40 * MIB, ms(800), 256 * KIB, ms(1000)),
        (500 * MIB, ms(2), MIB, ms(200)),
    ] {
        // The window grows once per commit time.
        let (start, warm_up) = (Instant::now(), Duration::from_secs(10) + 100 * base);
        let (free_at, commits) = (RefCell::new(start), RefCell::new(Vec::new()));
        let now = || Monotonic(start.elapsed());
        let produce = async |(leader, window): (usize, Arc<Window>)| {
            loop {
                let ticket = match window.try_enter(TopicId(1), bytes) {
                    Some(ticket) => ticket,
                    None => window.enter(TopicId(1), bytes).await,
                };
                let (proposed, transfer) = (now(), Duration::from_secs_f64(bytes as f64 / bandwidth as f64));
                let written = Instant::now().max(*free_at.borrow()) + transfer;
                *free_at.borrow_mut() = written;
                sleep_until(written + base).await;
                ticket.record_commit((proposed, now()), |_| Some(base));
                if start.elapsed() > warm_up {
                    commits.borrow_mut().push((leader, now().since(proposed)));
                }
            }
        };
        let producers = (0..3).flat_map(|leader| vec![(leader, window()); (64 * MIB / bytes).min(128)]);
        assert!(timeout(warm_up + MEASURED, join_all(producers.map(produce))).await.is_err());
        let (commits, case) = (commits.take(), format!("{} MiB/s, {base:?}, {bytes} bytes", bandwidth / MIB));
        let utilization = (commits.len() * bytes) as f64 / (bandwidth as f64 * MEASURED.as_secs_f64());
        assert!(utilization > 0.9, "{case}: {utilization}");
        let slowest = commits.iter().map(|(_, time)| *time).max().unwrap();
        assert!(slowest <= longest, "{case}: {slowest:?}");
        for leader in 0..3 {
            let own = commits.iter().filter(|(of, _)| *of == leader).count();
            assert!(
                own * 6 > commits.len(),
                "{case}: leader {leader} has {own} of {} commits",
                commits.len()
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn only_small_batches_of_other_topics_pass_a_waiting_one() {
    let window = window();
    let first = window.try_enter(TopicId(1), 2 * MIB).unwrap();
    let [mut second, mut third] = [MIB, KIB].map(|bytes| Box::pin(window.enter(TopicId(1), bytes)));
    assert!((&mut second).now_or_never().is_none() && (&mut third).now_or_never().is_none());
    for (number, bytes, passes) in [(1, KIB, false), (2, MIB, false), (2, KIB, true)] {
        assert_eq!(
            window.try_enter(TopicId(number), bytes).is_some(),
            passes,
            "topic {number}, {bytes} bytes"
        );
    }
    drop(first);
    assert!((&mut third).now_or_never().is_none(), "the second batch fills the window");
    // It is cancelled after it was granted.
    drop(second);
    drop(third.now_or_never().unwrap());
    let state = window.state.lock();
    assert_eq!((state.used, state.spare_used, state.waiting_topics.len()), (0, 0, 0));
    assert_eq!(window.metrics.produce_waiting_batches.get(), 0);
}

#[tokio::test(start_paused = true)]
async fn batches_that_never_complete_stop_counting() {
    let window = window();
    let stalled = window.try_enter(TopicId(1), 2 * MIB).unwrap();
    let _next = timeout(2 * STALL_MIN, window.enter(TopicId(2), MIB)).await.expect("a place in the window");
    drop(stalled);
    assert_eq!(window.state.lock().used, MIB);
}

#[tokio::test(start_paused = true)]
async fn an_unused_window_returns_to_its_initial_size() {
    for limit in [MIN_BYTES, 64 * MIB] {
        let (window, start) = (window(), Instant::now());
        window.state.lock().limit = limit;
        for _ in 0..50 {
            let (ticket, proposed) = (window.try_enter(TopicId(1), KIB).unwrap(), Monotonic(start.elapsed()));
            sleep(ROUND_MIN).await;
            ticket.record_commit((proposed, Monotonic(start.elapsed())), |_| Some(Duration::ZERO));
        }
        assert_eq!(window.state.lock().limit, INITIAL_BYTES);
    }
}
