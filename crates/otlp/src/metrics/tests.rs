//! A collector gets rounds until the end; one that hangs or refuses costs a bounded time.

#![expect(clippy::disallowed_methods, reason = "tests time what they wait for, and serve by themselves")]

use super::*;
use flotilla_types::time::SystemClock;
use opentelemetry_proto::tonic::collector::metrics::v1::ExportMetricsServiceResponse;
use opentelemetry_proto::tonic::collector::metrics::v1::metrics_service_server::{
    MetricsService, MetricsServiceServer,
};
use opentelemetry_proto::tonic::metrics::v1::metric::Data;
use opentelemetry_proto::tonic::metrics::v1::number_data_point::Value;
use prometheus_client::metrics::counter::Counter;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::net::TcpListener;
use tonic::{Request, Response, Status};

#[derive(Debug, Default)]
struct Seen {
    taken: AtomicU64,
    failed: AtomicU64,
}

impl Counts for Seen {
    fn taken(&self) {
        self.taken.fetch_add(1, Ordering::Relaxed);
    }
    fn failed(&self) {
        self.failed.fetch_add(1, Ordering::Relaxed);
    }
}

fn counted(seen: &Seen) -> (u64, u64) {
    (seen.taken.load(Ordering::Relaxed), seen.failed.load(Ordering::Relaxed))
}

async fn bound() -> (TcpListener, String) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    (listener, endpoint)
}

fn collector(endpoint: &str) -> Collector {
    Collector::new(endpoint, &Service::new("test", "7"), Arc::new(SystemClock::new())).unwrap()
}

/// Keeps what it gets and refuses as many points of each.
#[derive(Clone, Default)]
struct Keeps {
    got: Arc<Mutex<Vec<ExportMetricsServiceRequest>>>,
    refuses: i64,
}

#[tonic::async_trait]
impl MetricsService for Keeps {
    async fn export(
        &self,
        request: Request<ExportMetricsServiceRequest>,
    ) -> Result<Response<ExportMetricsServiceResponse>, Status> {
        self.got.lock().unwrap().push(request.into_inner());
        let refused = ExportMetricsPartialSuccess {
            rejected_data_points: self.refuses,
            error_message: "not these".to_owned(),
        };
        Ok(Response::new(ExportMetricsServiceResponse { partial_success: Some(refused) }))
    }
}

async fn serve(keeps: Keeps) -> String {
    let (listener, endpoint) = bound().await;
    let incoming = tonic::transport::server::TcpIncoming::from(listener);
    let service = MetricsServiceServer::new(keeps);
    tokio::spawn(tonic::transport::Server::builder().add_service(service).serve_with_incoming(incoming));
    endpoint
}

#[tokio::test]
async fn rounds_come_until_the_end_and_then_once_more() {
    let keeps = Keeps::default();
    let endpoint = serve(keeps.clone()).await;
    let (seen, counter) = (Arc::new(Seen::default()), Counter::<u64>::default());
    let mut registry = Registry::default();
    registry.register("it", "It", counter.clone());
    let enough = async {
        while keeps.got.lock().unwrap().len() < 3 {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        counter.inc_by(5);
    };
    let every = Duration::from_millis(10);
    collector(&endpoint).run(Arc::new(registry), every, seen.clone(), enough).await;
    let got = keeps.got.lock().unwrap();
    let (taken, failed) = counted(&seen);
    // One may have been on its way when the end came.
    assert!(got.len() as u64 - taken <= 1 && failed == 0, "{taken} of {}", got.len());
    let last = &got.last().unwrap().resource_metrics[0];
    let Some(Data::Sum(sum)) = &last.scope_metrics[0].metrics[0].data else { panic!("{last:?}") };
    assert_eq!(sum.data_points[0].value, Some(Value::AsDouble(5.0)), "the last word");
    let resource = last.resource.as_ref().unwrap();
    let about: Vec<_> = resource.attributes.iter().map(|attribute| attribute.key.as_str()).collect();
    assert!(about.contains(&"service.name") && about.contains(&"service.instance.id"), "{about:?}");
}

#[tokio::test]
async fn points_that_are_refused_are_a_round_that_failed() {
    let endpoint = serve(Keeps { refuses: 2, ..Keeps::default() }).await;
    let refused = collector(&endpoint).export(&Registry::default()).await.unwrap_err();
    assert!(refused.contains("2 data points") && refused.contains("not these"), "{refused}");
}

/// The library writes a help text as it is; one of two lines is no page.
#[tokio::test]
async fn a_line_that_is_not_understood_is_named_and_is_a_round_that_failed() {
    let keeps = Keeps::default();
    let endpoint = serve(keeps.clone()).await;
    let mut registry = Registry::default();
    registry.register("it", "Of two\nlines", Counter::<u64>::default());
    let why = collector(&endpoint).export(&registry).await.unwrap_err();
    assert!(why.contains("line 2 ") && why.contains("lines."), "{why}");
    let seen = Arc::new(Seen::default());
    let closing = std::future::ready(());
    collector(&endpoint).run(Arc::new(registry), CALL_MAX, seen.clone(), closing).await;
    assert_eq!((counted(&seen), keeps.got.lock().unwrap().len()), ((0, 1), 0));
}

/// A collector that takes connections and never says a word; also one that does not run.
#[tokio::test]
async fn a_collector_that_hangs_or_is_gone_costs_a_bounded_time() {
    let (listener, hanging) = bound().await;
    let (gone, refused) = bound().await;
    drop(gone);
    let every = Duration::from_millis(50);
    for (endpoint, least) in [(hanging, 0), (refused, 2)] {
        let seen = Arc::new(Seen::default());
        let closing = tokio::time::sleep(every * 6);
        let ended = collector(&endpoint).run(Arc::default(), every, seen.clone(), closing);
        tokio::time::timeout(every * 6 + LAST_MAX + Duration::from_secs(1), ended)
            .await
            .expect("the end is bounded in time");
        let (taken, failed) = counted(&seen);
        assert!(taken == 0 && failed > least, "{endpoint}: {taken} taken, {failed} failed");
    }
    let (_, hanging) = (&listener, format!("http://{}", listener.local_addr().unwrap()));
    let why = collector(&hanging).export(&Registry::default()).await.unwrap_err();
    assert!(why.contains("no response within"), "{why}");
}
