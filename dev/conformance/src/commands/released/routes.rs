//! Checks that the admin server still serves the released routes with the same status codes.

use std::process::Stdio;

use anyhow::Result;
use pinfold_testkit::{ServerProcess, free_port, http};
use xtask::build::workspace;

use super::{Comparison, list};

const LIST: &str = "routes.txt";

/// The only route of the metrics port. All other routes belong to the admin port.
const METRICS: &str = "/metrics";

pub(super) fn prepare() -> Result<Comparison> {
    let binary = workspace::server_binary()?;
    Ok(Box::new(move |release| {
        let (data, admin_port, metrics_port) = (tempfile::tempdir()?, free_port(), free_port());
        let settings = [
            "admin.enableServer=true".to_owned(),
            format!("admin.serverPort={admin_port}"),
            "metricsProvider.className=\
             org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider"
                .to_owned(),
            "metricsProvider.httpHost=127.0.0.1".to_owned(),
            format!("metricsProvider.httpPort={metrics_port}"),
        ];
        let arguments = settings.map(|setting| format!("-D{setting}").into());
        let mut server =
            ServerProcess::pinfold_with(&binary, data.path(), 0, &arguments, Stdio::null())?;
        server.wait_until(|server| server.ask("isro").is_some_and(|reply| reply == "rw"))?;
        list::broken(LIST, release, |path, claim| {
            let port = if path == METRICS { metrics_port } else { admin_port };
            http::get(&format!("127.0.0.1:{port}"), path).is_ok_and(|response| {
                // Like ZooKeeper, the server reports an unknown command with status 200.
                claim == format!("returns {}", response.status)
                    && !response.text().contains("Unknown command")
            })
        })
    }))
}
