//! Admission to the stages, and the rule for slow clients.

use super::*;

const MIB: usize = 1 << 20;

fn full() -> (ReadMemory, Vec<Reservation>) {
    let memory = ReadMemory::new(16 * MIB, Metrics::default());
    let held = std::iter::from_fn(|| memory.try_reserve(Stage::Response, MIB)).collect();
    (memory, held)
}

#[tokio::test(start_paused = true)]
async fn a_full_stage_admits_small_responses_and_one_large_buffer() {
    let (memory, mut held) = full();
    for (stage, bytes, if_full, is_admitted) in [
        (Stage::Response, MIB, IfFull::Wait, false),
        (Stage::Response, SMALL_BYTES, IfFull::Wait, true),
        (Stage::Response, SMALL_BYTES, IfFull::Fail, false),
        (Stage::Response, 64 * MIB, IfFull::Fail, true),
        (Stage::Response, 2 * MIB, IfFull::Wait, false),
        (Stage::Stored, 64 * MIB, IfFull::Wait, true),
        (Stage::Stored, MIB, IfFull::Wait, true),
        (Stage::Stored, 64 * MIB, IfFull::Exceed, true),
    ] {
        let result = memory.reserve(stage, bytes, if_full).await;
        assert_eq!(result.is_ok(), is_admitted, "{stage:?} {bytes} {if_full:?}");
        held.extend(result);
    }
    drop(held);
    assert!(memory.0.lanes.iter().flatten().all(|lane| lane.used.load(SeqCst) == 0 && lane.gauge.get() == 0));
}

#[tokio::test(start_paused = true)]
async fn large_responses_share_the_size_of_the_largest_record() {
    let memory = ReadMemory::new(128 * MIB, Metrics::default());
    let held = [10 * MIB; 9].map(|bytes| memory.try_reserve(Stage::Response, bytes));
    assert_eq!(held.iter().flatten().count(), 6);
}

#[tokio::test(start_paused = true)]
async fn only_a_stalled_transfer_loses_its_memory_and_only_to_a_waiting_reader() {
    for (bytes, every_seconds, is_aborted) in
        [(0, 1, true), (1000, 1, true), (MIB / 4, 1, false), (2 * MIB, 8, false)]
    {
        let ((memory, mut held), transfer, mut body) = (full(), Transfer::default(), Bytes::from("body"));
        held.remove(0).attach([&mut body]);
        transfer.queue(60 * MIB);
        assert!(timeout(Duration::from_secs(60), memory.await_stall(&transfer)).await.is_err());
        let sending = async {
            for _ in 0..40 / every_seconds {
                tokio::time::sleep(Duration::from_secs(every_seconds)).await;
                transfer.advance(bytes);
            }
        };
        let holding = async {
            tokio::select! { () = memory.await_stall(&transfer) => {}, () = sending => {} }
            drop(body);
        };
        let waiting =
            timeout(Duration::from_secs(30), async { while memory.await_capacity(MIB).await.is_err() {} });
        assert_eq!(tokio::join!(waiting, holding).0.is_ok(), is_aborted);
    }
}

#[tokio::test(start_paused = true)]
async fn slow_work_is_cancelled_only_while_readers_wait() {
    let (memory, _held) = full();
    let work = || memory.limit_wait(Duration::from_secs(1), tokio::time::sleep(Duration::from_secs(2)));
    assert_eq!(work().await, Ok(()));
    let (result, _) = tokio::join!(work(), memory.reserve(Stage::Response, MIB, IfFull::Wait));
    assert_eq!(result, Err(memory.exhausted()));
}

#[tokio::test(start_paused = true)]
async fn the_work_of_a_cancelled_request_keeps_its_memory() {
    let (memory, mut held) = full();
    let work = Arc::new(held.remove(0)).during(|| memory.try_reserve(Stage::Response, MIB));
    assert!(work().is_none());
    assert!(memory.try_reserve(Stage::Response, MIB).is_some());
}
