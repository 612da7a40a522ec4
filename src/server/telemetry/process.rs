//! The resources that this process uses.

use std::fs;
use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};

use super::exposition::Exposition;

/// Returns `None` on a system without `/proc`.
pub fn resident_bytes() -> Option<u64> {
    status_number("VmRSS:").map(|kibibytes| kibibytes << 10)
}

fn status_number(name: &str) -> Option<u64> {
    let status = fs::read_to_string("/proc/self/status").ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix(name))?;
    line.split_whitespace().next()?.parse().ok()
}

/// Adds the process metrics that all Prometheus clients have.
pub(super) fn add_process(exposition: &mut Exposition) {
    let cpu_time = Duration::try_from(clock_gettime(ClockId::ProcessCPUTime)).unwrap_or_default();
    exposition.add("process_cpu_seconds_total", &[], cpu_time.as_secs_f64());
    if let Ok(files) = fs::read_dir("/proc/self/fd") {
        exposition.add("process_open_fds", &[], files.count());
    }
    if let Some(bytes) = resident_bytes() {
        exposition.add("process_resident_memory_bytes", &[], bytes);
    }
    if let Some(threads) = status_number("Threads:") {
        exposition.add("process_threads", &[], threads);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::telemetry::metrics::DESCRIPTIONS;

    #[test]
    fn a_process_reports_its_resources() {
        let mut exposition = Exposition::default();
        add_process(&mut exposition);
        let text = exposition.text(DESCRIPTIONS);
        let samples: Vec<_> = text.lines().filter(|line| !line.starts_with('#')).collect();
        assert_eq!(samples.len(), 4, "{text}");
        assert!(samples.iter().all(|sample| !sample.ends_with(" 0")), "{text}");
    }
}
