//! The metrics of one export, which can be split at any data point.

use super::convert;
use crate::exporter::Batch;
use bytes::Bytes;
use opentelemetry_proto::tonic::collector::metrics::v1::ExportMetricsServiceRequest;
use opentelemetry_proto::tonic::metrics::v1::metric::Data;
use opentelemetry_proto::tonic::metrics::v1::{Gauge, Histogram, Metric, ResourceMetrics, ScopeMetrics, Sum};
use opentelemetry_proto::tonic::resource::v1::Resource;
use prost::Message as _;
use std::ops::Range;

pub(super) struct Snapshot {
    pub resource: Resource,
    pub metrics: Vec<Metric>,
}

impl Batch for Snapshot {
    fn count(&self) -> usize {
        self.metrics.iter().map(point_count).sum()
    }

    fn encode(&self, items: Range<usize>) -> impl Future<Output = Result<Bytes, String>> + Send {
        let (mut metrics, mut first) = (Vec::new(), 0);
        for metric in &self.metrics {
            let count = point_count(metric);
            let points = items.start.saturating_sub(first)..items.end.saturating_sub(first).min(count);
            if !points.is_empty() {
                metrics.push(slice(metric, points));
            }
            first += count;
        }
        let scope = ScopeMetrics { scope: Some(convert::scope()), metrics, schema_url: String::new() };
        let resource = Some(self.resource.clone());
        let resource_metrics =
            vec![ResourceMetrics { resource, scope_metrics: vec![scope], schema_url: String::new() }];
        std::future::ready(Ok(ExportMetricsServiceRequest { resource_metrics }.encode_to_vec().into()))
    }
}

/// Other types of metrics count as one indivisible item.
fn point_count(metric: &Metric) -> usize {
    match &metric.data {
        Some(Data::Gauge(gauge)) => gauge.data_points.len(),
        Some(Data::Sum(sum)) => sum.data_points.len(),
        Some(Data::Histogram(histogram)) => histogram.data_points.len(),
        _ => 1,
    }
}

fn slice(metric: &Metric, points: Range<usize>) -> Metric {
    let data = metric.data.as_ref().map(|data| match data {
        Data::Gauge(gauge) => Data::Gauge(Gauge { data_points: gauge.data_points[points].to_vec() }),
        Data::Sum(sum) => Data::Sum(Sum { data_points: sum.data_points[points].to_vec(), ..*sum }),
        Data::Histogram(histogram) => {
            Data::Histogram(Histogram { data_points: histogram.data_points[points].to_vec(), ..*histogram })
        }
        other => other.clone(),
    });
    Metric {
        name: metric.name.clone(),
        description: metric.description.clone(),
        unit: metric.unit.clone(),
        metadata: metric.metadata.clone(),
        data,
    }
}
