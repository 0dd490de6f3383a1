//! Runs the servers of an ensemble inside the test process.

use pinfold_server::Config;
use pinfold_server::embedded::Server;
use pinfold_testkit::free_port;
use tempfile::TempDir;

/// Returns the configurations for an ensemble of `count` servers. Each one includes `settings`.
pub(crate) fn configurations(dir: &TempDir, count: usize, settings: &str) -> Vec<Config> {
    let line =
        |id: usize| format!("server.{id}=127.0.0.1:{}:0;127.0.0.1:{}\n", free_port(), free_port());
    let lines: String = (1..=count).map(line).collect();
    let config = |id: usize| {
        let data = dir.path().join(id.to_string());
        std::fs::create_dir_all(&data).unwrap();
        std::fs::write(data.join("myid"), id.to_string()).unwrap();
        let data_dir = data.display();
        let text = format!("dataDir={data_dir}\ntickTime=500\n{settings}{lines}");
        Config::parse(&text, "test").unwrap()
    };
    (1..=count).map(config).collect()
}

pub(crate) async fn start(config: &Config) -> Server {
    let config = config.clone();
    let start = || Server::builder().config(config).start().unwrap();
    tokio::task::spawn_blocking(start).await.unwrap()
}

pub(crate) async fn stop(server: Server) {
    tokio::task::spawn_blocking(|| server.stop().unwrap()).await.unwrap();
}
