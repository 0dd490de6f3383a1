//! `cargo x chaos ensemble`: runs a local ensemble for manual experiments.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, bail};
use xtask::build::server::ServerArgs;
use xtask::scenario::Interrupted;

use crate::cluster::{Cluster, Config};

/// Run an ensemble on the loopback interface until Ctrl-C
///
/// Prints the client address and the log file of each server. The files of server N are N/zoo.cfg,
/// N/data and N/server.log.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Number of servers
    #[arg(default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=9))]
    servers: u8,
    /// Keep the files in this directory; a later run resumes from them on new ports [default: a
    /// temporary directory]
    #[arg(long)]
    folder: Option<PathBuf>,
    /// Add a line such as tickTime=500 to every zoo.cfg; can be repeated
    #[arg(long = "set", value_name = "KEY=VALUE")]
    settings: Vec<String>,
    #[command(flatten)]
    server: ServerArgs,
}

/// Runs the ensemble until the process is interrupted. Fails if all servers exit first.
pub(crate) fn run(args: &Args) -> Result<()> {
    let program = args.server.program()?;
    let settings: String = args.settings.iter().map(|line| format!("{line}\n")).collect();
    let config = Config { size: args.servers.into(), settings: &settings, is_faulty: false };
    let result = xtask::scenario::run(args.folder.as_deref(), async |dir| {
        let mut cluster = Cluster::on_loopback(&program, dir, config).await?;
        for id in cluster.ids() {
            let mode = cluster.mode(id).unwrap_or_else(|| "not serving".to_owned());
            let log = cluster.dir(id).join("server.log");
            println!("server {id}: {} ({mode}), log {}", cluster.address(id), log.display());
        }
        println!("connection string: {}", cluster.hosts(cluster.ids()));
        println!("press Ctrl-C to stop the servers");
        for _ in cluster.ids() {
            let (id, reason) = loop {
                match cluster.take_exit() {
                    Some(exit) => break exit,
                    None => tokio::time::sleep(Duration::from_millis(200)).await,
                }
            };
            println!("server {id} exited: {reason}");
        }
        bail!("all servers have exited")
    });
    result.or_else(|error| if error.is::<Interrupted>() { Ok(()) } else { Err(error) })
}
