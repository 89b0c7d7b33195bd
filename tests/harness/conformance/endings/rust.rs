//! The endings of an application that uses the Rust library.

use super::{INPUT, JOBS, RECORDS, REFUSED, REFUSED_LIMIT};
use flotilla_client::{
    Client, ConsumedRecord, Error, GroupConsumer, Producer, ProducerOptions, Record, Result,
};
use flotilla_testkit::{PROGRESS, until};
use flotilla_types::{Compression, Reason};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;

/// The offset of the record during which a consumer stops.
const LAST: u64 = 2;

/// Runs an ending with the group or topic `name`.
pub(super) async fn run(client: &Client, ending: &str, name: &str) -> Result<()> {
    let producer =
        client.producer(ProducerOptions { compression: Compression::None, ..ProducerOptions::default() });
    match ending {
        "failed_send_in_handler" => work(client, name, Arc::new(producer)).await,
        "refused_without_close" => {
            send_refused(&producer).await?;
            producer.try_flush().await
        }
        "sent_without_close" => {
            for _ in 0..200 {
                drop(producer.send(name, Record::new("v")).await?);
            }
            producer.try_flush().await
        }
        _ => {
            let builder = client.group(name).topics([INPUT]).auto_commit(Some(Duration::from_secs(3600)));
            consume(builder.start()?, &producer, ending).await
        }
    }
}

async fn send_refused(producer: &Producer) -> Result<()> {
    producer.send(REFUSED, Record::new(vec![0; 2 * REFUSED_LIMIT as usize])).await.map(drop)
}

/// Polls two records at a time, until all are processed or `process` fails.
async fn process_all(
    consumer: &mut GroupConsumer,
    mut process: impl AsyncFnMut(ConsumedRecord) -> Result<()>,
) -> Result<()> {
    let mut left = RECORDS;
    while left > 0 {
        for record in consumer.poll_up_to(2, PROGRESS).await? {
            process(record).await?;
            left -= 1;
        }
    }
    Ok(())
}

async fn consume(mut consumer: GroupConsumer, producer: &Producer, ending: &str) -> Result<()> {
    let fail = async |record: ConsumedRecord| match record.offset.get() {
        LAST => Err(Error::fatal(Reason::InvalidRecord, "planned failure")),
        _ => Ok(()),
    };
    match ending {
        "exception" => {
            let processed = process_all(&mut consumer, fail).await;
            return processed.and(consumer.close().await);
        }
        "caught_exception" => assert!(process_all(&mut consumer, fail).await.is_err()),
        "exit_without_close" => {
            assert!(process_all(&mut consumer, fail).await.is_err());
            return Ok(());
        }
        "interrupt" | "close_on_sigterm" => {
            let signal = Notify::new();
            let process = async |record: ConsumedRecord| {
                if record.offset.get() == LAST {
                    signal.notify_one();
                    std::future::pending::<()>().await;
                }
                Ok(())
            };
            tokio::select! {
                processed = process_all(&mut consumer, process) => panic!("not interrupted: {processed:?}"),
                () = signal.notified() => {}
            }
        }
        "commit_and_close" => {
            process_all(&mut consumer, async |_| Ok(())).await?;
            consumer.commit().await?;
        }
        "break" => while consumer.next().await?.offset.get() < LAST {},
        "poll_once" => assert_eq!(consumer.poll(PROGRESS).await?.len(), RECORDS),
        "failed_result_then_close" | "failed_result_then_commit" => {
            process_all(&mut consumer, async |_| send_refused(producer).await)
                .await
                .expect("sends are buffered");
            if ending == "failed_result_then_commit" {
                assert_eq!(
                    consumer.commit().await.map_err(|error| error.reason()),
                    Err(Some(Reason::BatchTooLarge))
                );
            }
        }
        _ => panic!("unknown ending {ending}"),
    }
    consumer.close().await
}

async fn work(client: &Client, group: &str, producer: Arc<Producer>) -> Result<()> {
    let mut worker = client.queue(group).topics([JOBS]).start()?;
    let handle = worker.handle();
    let settled = until("a settlement", async || match handle.settlements().total() {
        0 => Err("none"),
        _ => Ok(()),
    });
    let handler = move |_| {
        let producer = Arc::clone(&producer);
        async move {
            send_refused(&producer).await.expect("the send is buffered");
            Ok(())
        }
    };
    worker.run_until(settled, handler).await?;
    worker.close().await
}
