//! The metrics of the server's disks and certificates, which are sampled in the background.

use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use pinfold_system::internal::lock;

use crate::admin::process::directory_size;
use crate::peers::Connector;
use crate::security::tls::TlsServer;
use crate::shared::Shared;
use crate::statistics::exposition::{Exposition, Family};

const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

const FREE: Family = Family("pinfold_disk_free_bytes", "Space that the server can still use.");
const SIZE: Family = Family("pinfold_disk_size_bytes", "Size of the file system.");
const LOG: Family = Family("pinfold_log_size_bytes", "Size of the log's files.");
const EXPIRY: Family = Family(
    "pinfold_certificate_expiry_timestamp_seconds",
    "Time at which a certificate in the chain of a port expires.",
);

/// The TLS endpoints that [`Shared`] does not hold.
pub(crate) struct Certificates {
    pub(crate) admin: Option<Arc<TlsServer>>,
    pub(crate) peers: Connector,
}

/// The latest value of one series.
struct Measurement {
    family: Family,
    labels: Vec<(&'static str, String)>,
    value: u64,
}

pub(super) struct ResourceMetrics {
    shared: Arc<Shared>,
    certificates: Certificates,
    samples: Mutex<Vec<Measurement>>,
}

impl ResourceMetrics {
    pub(super) fn new(shared: Arc<Shared>, certificates: Certificates) -> ResourceMetrics {
        ResourceMetrics { shared, certificates, samples: Mutex::default() }
    }

    /// Takes samples until the future is dropped. While a disk hangs, the last ones remain.
    pub(super) async fn sample(self: &Arc<Self>) {
        loop {
            let metrics = self.clone();
            if let Ok(samples) = self.shared.environment.offload(move || metrics.measure()).await {
                *lock(&self.samples) = samples;
            }
            tokio::time::sleep(SAMPLE_INTERVAL).await;
        }
    }

    pub(super) fn export(&self, exposition: &mut Exposition) {
        for Measurement { family, labels, value } in &*lock(&self.samples) {
            let labels: Vec<_> = labels.iter().map(|(name, value)| (*name, &**value)).collect();
            exposition.gauge(*family, &labels, value);
        }
    }

    fn measure(&self) -> Vec<Measurement> {
        let config = &self.shared.config;
        let log_bytes = directory_size(&config.log_segment_dir());
        let mut samples = vec![Measurement { family: LOG, labels: Vec::new(), value: log_bytes }];
        samples.extend(measure_disk("data", &config.data_dir));
        samples.extend(config.storage.log_dir.iter().flat_map(|path| measure_disk("log", path)));
        let ports = [
            ("client", self.shared.security.tls.as_ref()),
            ("peer", self.certificates.peers.tls()),
            ("admin", self.certificates.admin.as_deref()),
        ];
        for (port, tls) in ports {
            for (position, expiry) in (1..).zip(tls.map(TlsServer::expiries).unwrap_or_default()) {
                let labels = vec![("port", port.to_owned()), ("position", format!("{position}"))];
                samples.push(Measurement { family: EXPIRY, labels, value: expiry.as_secs() });
            }
        }
        samples
    }
}

/// Measures the file system of `path`. Returns nothing if the directory does not exist yet.
fn measure_disk(directory: &str, path: &Path) -> Vec<Measurement> {
    let Ok(disk) = rustix::fs::statvfs(path) else { return Vec::new() };
    let sample = |family, blocks: u64| Measurement {
        family,
        labels: vec![("directory", directory.to_owned())],
        value: blocks.saturating_mul(disk.f_frsize),
    };
    vec![sample(FREE, disk.f_bavail), sample(SIZE, disk.f_blocks)]
}
