//! Runs jobs while every certificate and both authorities are replaced, in the order of
//! docs/servers/security.md, and then restarts the servers in turn.

use std::cell::Cell;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use pinfold_client::{Acl, Client, CreateMode, Options, Perms, Tls};
use pinfold_recipes::TaskQueue;
use pinfold_testkit::ServerProcess;
use pinfold_testkit::certificates::{Authority, write};
use tokio::time::{sleep, timeout};
use xtask::build::languages::Program;

use super::LANGUAGES;
use super::job::NewJob;
use super::ledger::Ledger;
use super::supervisor::work_command;
use crate::cluster::{Cluster, Config};
use crate::harness::SERVING_TIMEOUT;

const ROOT: &str = "/fleet";
const SUBMITTER: &str = "submitter";
/// The delay between two rounds of the jobs that run throughout the scenario.
const ROUND_DELAY: Duration = Duration::from_millis(50);

/// One generation of the authorities.
struct Authorities {
    servers: Authority,
    clients: Authority,
}

impl Authorities {
    fn new(generation: &str) -> Authorities {
        let new = |role| Authority::new(&format!("{generation} {role}"));
        Authorities { servers: new("servers"), clients: new("clients") }
    }

    /// Writes the certificate and the key of the servers and of each client to separate files.
    fn issue(&self, dir: &Path) {
        let clients = LANGUAGES.into_iter().chain([SUBMITTER]).map(|name| (name, &self.clients));
        for (name, authority) in clients.chain([("server", &self.servers)]) {
            let issued = authority.issue(name);
            write(dir, &format!("{name}.crt"), &issued.certificate);
            write(dir, &format!("{name}.key"), &issued.key);
        }
    }
}

/// Replaces the contents of both trust stores.
fn trust(dir: &Path, generations: &[&Authorities]) {
    let servers: String = generations.iter().map(|it| it.servers.pem.as_str()).collect();
    let clients: String = generations.iter().map(|it| it.clients.pem.as_str()).collect();
    write(dir, "servers-ca.pem", &servers);
    write(dir, "clients-ca.pem", &clients);
}

/// Runs the scenario. Fails if a job fails, or if a worker exits or stops running jobs.
pub(super) async fn run(pinfold: &Path, programs: &[Program], dir: &Path) -> Result<()> {
    let (old, new) = (Authorities::new("old"), Authorities::new("new"));
    trust(dir, &[&old]);
    old.issue(dir);
    let config = Config { size: 3, settings: &settings(dir), is_faulty: false };
    let mut cluster = Cluster::on_loopback(pinfold, dir, config).await?;
    let hosts = cluster.hosts(cluster.ids());
    let client = connect(dir, &hosts).await?;
    // The ports also accept plaintext, but only a certificate gives access to the queue.
    let names = LANGUAGES.into_iter().chain([SUBMITTER]);
    let acl = Vec::from_iter(names.map(|name| Acl::new(Perms::ALL, "x509", format!("CN={name}"))));
    client.create(ROOT, "", CreateMode::Persistent, &acl).await?;
    Ledger::create(&dir.join("ledger"))?;
    let start = |program| start_worker(pinfold, program, dir, &hosts);
    let mut workers = programs.iter().map(start).collect::<Result<Vec<_>>>()?;
    let (queue, jobs) = (TaskQueue::new(client.clone(), ROOT), Cell::new(0));
    let round = async || run_jobs(&queue).await.map(|count| jobs.set(jobs.get() + count));
    round().await?;

    let is_done = Cell::new(false);
    let work = async {
        while !is_done.get() {
            round().await?;
            sleep(ROUND_DELAY).await;
        }
        anyhow::Ok(())
    };
    let rotate = async {
        trust(dir, &[&old, &new]);
        round().await?;
        new.issue(dir);
        round().await?;
        trust(dir, &[&new]);
        round().await?;
        for id in cluster.ids() {
            connect(dir, cluster.address(id)).await.context("the server has not reloaded")?;
        }
        for id in cluster.ids() {
            cluster.stop([id]);
            cluster.start(id)?;
            cluster.wait_serving(cluster.ids()).await?;
            round().await.with_context(|| format!("after the restart of server {id}"))?;
        }
        is_done.set(true);
        anyhow::Ok(())
    };
    tokio::try_join!(work, rotate)?;

    for (worker, language) in workers.iter_mut().zip(LANGUAGES) {
        ensure!(worker.try_wait()?.is_none(), "the worker has exited; see {language}.log");
    }
    ensure!(client.state().is_connected(), "the submitter has lost its session");
    for path in ["tasks", "results", "results/t-0000000000"].map(|it| format!("{ROOT}/{it}")) {
        ensure!(client.get_acl(&path).await?.0 == acl, "{path} lacks the queue's ACL");
    }
    println!("{} jobs succeeded at their first attempt", jobs.get());
    Ok(())
}

fn settings(dir: &Path) -> String {
    let dir = dir.display();
    format!(
        "client.portUnification=true\nclient.certReload=true\n\
         ssl.keyStore.location={dir}/server.crt\nssl.trustStore.location={dir}/clients-ca.pem\n\
         sslQuorum=true\nsslQuorumReloadCertFiles=true\n\
         ssl.quorum.keyStore.location={dir}/server.crt\n\
         ssl.quorum.trustStore.location={dir}/servers-ca.pem\n"
    )
}

async fn connect(dir: &Path, hosts: &str) -> Result<Client> {
    let tls = Tls {
        ca_file: Some(dir.join("servers-ca.pem")),
        cert_file: Some(dir.join(format!("{SUBMITTER}.crt"))),
        key_file: Some(dir.join(format!("{SUBMITTER}.key"))),
        ..Tls::default()
    };
    let options =
        Options { tls: Some(tls), session_timeout: SERVING_TIMEOUT, ..Options::new(hosts) };
    Ok(Client::connect(options).await?)
}

fn start_worker(
    pinfold: &Path,
    program: &Program,
    dir: &Path,
    hosts: &str,
) -> Result<ServerProcess> {
    let name = program.language;
    let mut command = work_command(pinfold, program, dir, name);
    command.args(["--hosts", hosts, "--processes=2", "--session-timeout=30s"]);
    command.env("PINFOLD_TLS_CA", "servers-ca.pem");
    command.env("PINFOLD_TLS_CERT", format!("{name}.crt"));
    command.env("PINFOLD_TLS_KEY", format!("{name}.key"));
    ServerProcess::spawn(&mut command, "", &dir.join(format!("{name}.log")))
}

/// Runs one job in each language, and returns their number.
async fn run_jobs(queue: &TaskQueue) -> Result<usize> {
    let jobs = LANGUAGES.map(NewJob::brief).map(|job| (job.payload, job.options));
    let run = async {
        for (job, language) in queue.submit_batch_with(jobs.into()).await?.iter().zip(LANGUAGES) {
            let finished = queue.result(job).await?;
            ensure!(finished.result.is_ok() && finished.attempt == 1, "{language}: {finished:?}");
        }
        Ok(LANGUAGES.len())
    };
    timeout(SERVING_TIMEOUT, run).await.context("a worker has stopped running jobs")?
}
