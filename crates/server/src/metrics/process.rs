//! What the operating system says of this process, under the names that every Prometheus client uses. Read when the
//! page is asked for, so it costs nothing in between.

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Unit;
use rustix::process::{Resource, getrlimit};
use rustix::time::{ClockId, clock_gettime};
use std::fmt::Error;
use std::time::Duration;

/// This process.
#[derive(Debug)]
pub struct Process {
    /// When it started, by the wall clock, since 1970.
    started: Duration,
}

impl Process {
    /// One that started so many milliseconds after 1970.
    pub fn new(started_ms: i64) -> Self {
        Self { started: Duration::from_millis(started_ms.max(0).unsigned_abs()) }
    }
}

impl Collector for Process {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), Error> {
        let mut show = |name: &str, help: &str, unit: Option<&Unit>, metric: &dyn EncodeMetric| {
            metric.encode(encoder.encode_descriptor(name, help, unit, metric.metric_type())?)
        };
        let cpu = clock_gettime(ClockId::ProcessCPUTime);
        let cpu = Duration::new(cpu.tv_sec.max(0).unsigned_abs(), cpu.tv_nsec.max(0) as u32);
        let (seconds, bytes) = (Unit::Seconds, Unit::Bytes);
        let cpu = ConstCounter::new(cpu.as_secs_f64());
        show("process_cpu", "CPU time of all threads", Some(&seconds), &cpu)?;
        let started = ConstGauge::new(self.started.as_secs_f64());
        show("process_start_time", "Start time of the process as Unix time", Some(&seconds), &started)?;
        let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
        let memory = [
            ("process_resident_memory", "Resident memory, including mapped files", "VmRSS:"),
            ("process_virtual_memory", "Virtual memory size", "VmSize:"),
        ];
        for (name, help, line) in memory {
            if let Some(size) = size(&status, line) {
                show(name, help, Some(&bytes), &ConstGauge::new(size))?;
            }
        }
        if let Ok(open) = std::fs::read_dir("/proc/self/fd") {
            // Reading them is one of them.
            let open = open.count().saturating_sub(1) as u64;
            show("process_open_fds", "Open file descriptors", None, &ConstGauge::new(open))?;
        }
        if let Some(most) = getrlimit(Resource::Nofile).current {
            show("process_max_fds", "Maximum number of open file descriptors", None, &ConstGauge::new(most))?;
        }
        Ok(())
    }
}

/// Bytes in a line of `/proc/self/status`, which says `VmRSS:    1234 kB`.
pub(crate) fn size(status: &str, line: &str) -> Option<u64> {
    let rest = status.lines().find_map(|text| text.strip_prefix(line))?;
    let kibibytes: u64 = rest.trim().strip_suffix("kB")?.trim().parse().ok()?;
    kibibytes.checked_mul(1024)
}

#[cfg(test)]
mod tests {
    use super::*;
    use prometheus_client::registry::Registry;

    #[test]
    fn the_page_has_the_names_that_dashboards_of_processes_ask_for() {
        let mut registry = Registry::default();
        registry.register_collector(Box::new(Process::new(1_700_000_000_000)));
        let mut page = String::new();
        prometheus_client::encoding::text::encode(&mut page, &registry).unwrap();
        let value = |name: &str| {
            let line = page.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
            line.unwrap_or_else(|| panic!("no {name}\n{page}")).parse::<f64>().unwrap()
        };
        assert!((value("process_start_time_seconds") - 1_700_000_000.0).abs() < 1e-3);
        assert!(value("process_cpu_seconds_total") > 0.0);
        assert!(value("process_resident_memory_bytes") > 100_000.0);
        assert!(value("process_virtual_memory_bytes") >= value("process_resident_memory_bytes"));
        assert!(value("process_open_fds") >= 3.0);
        assert!(value("process_max_fds") >= value("process_open_fds"));
    }

    #[test]
    fn sizes_are_read_in_bytes() {
        assert_eq!(size("VmSize:\t  12 kB\nVmRSS:\t    7 kB\n", "VmRSS:"), Some(7168));
        assert_eq!(size("VmSize:\t  12 kB\n", "VmRSS:"), None);
    }
}
