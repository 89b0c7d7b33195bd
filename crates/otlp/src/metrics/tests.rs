//! A collector gets rounds until the end. `exporter::tests` covers collectors that fail.

#![expect(clippy::disallowed_methods, reason = "tests time what they wait for, and serve by themselves")]

use super::*;
use flotilla_types::time::SystemClock;
use opentelemetry_proto::tonic::collector::metrics::v1::metrics_service_server::{
    MetricsService, MetricsServiceServer,
};
use opentelemetry_proto::tonic::collector::metrics::v1::{
    ExportMetricsServiceRequest, ExportMetricsServiceResponse,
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
    Collector::new(&Config::new(endpoint), &Service::new("test", "7"), Arc::new(SystemClock::new())).unwrap()
}

/// Keeps what it gets.
#[derive(Clone, Default)]
struct Keeps {
    got: Arc<Mutex<Vec<ExportMetricsServiceRequest>>>,
}

#[tonic::async_trait]
impl MetricsService for Keeps {
    async fn export(
        &self,
        request: Request<ExportMetricsServiceRequest>,
    ) -> Result<Response<ExportMetricsServiceResponse>, Status> {
        self.got.lock().unwrap().push(request.into_inner());
        Ok(Response::new(ExportMetricsServiceResponse { partial_success: None }))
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

/// The library writes a help text as it is; one of two lines is no page.
#[tokio::test]
async fn a_line_that_is_not_understood_is_named_and_is_a_round_that_failed() {
    let keeps = Keeps::default();
    let endpoint = serve(keeps.clone()).await;
    let mut registry = Registry::default();
    registry.register("it", "Of two\nlines", Counter::<u64>::default());
    let why = shown(&registry, Times { started: 0, told: 0, now: 0 }).unwrap_err();
    assert!(why.contains("line 2 ") && why.contains("lines."), "{why}");
    let seen = Arc::new(Seen::default());
    let closing = std::future::ready(());
    collector(&endpoint).run(Arc::new(registry), LAST_MAX, seen.clone(), closing).await;
    assert_eq!((counted(&seen), keeps.got.lock().unwrap().len()), ((0, 1), 0));
}
