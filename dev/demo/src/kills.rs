//! Kills the leading master, a busy worker and the server, and measures each recovery.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use crate::application::Application;
use crate::counts;

/// The demo fails if a recovery takes longer than this.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum time to wait for the master to assign a job to the paused worker.
const ASSIGNMENT_TIMEOUT: Duration = Duration::from_secs(3);
/// The worker that gets killed.
const WORKER: &str = "worker-python";

/// The killed processes and the duration of each recovery.
#[derive(Debug, Clone, Default, serde::Serialize)]
pub(crate) struct Kills {
    pub(crate) master: String,
    pub(crate) successor: String,
    pub(crate) master_gap_ms: u64,
    pub(crate) worker: &'static str,
    /// Number of jobs that were assigned to the worker when it was killed.
    #[serde(rename = "worker_in_hand")]
    pub(crate) worker_jobs: usize,
    pub(crate) worker_gap_ms: u64,
    pub(crate) server_gap_ms: u64,
}

/// Kills each process after the application has recovered from the previous kill.
///
/// More jobs are submitted between the kills, so that every kill happens under load.
pub(crate) async fn run(application: &mut Application) -> Result<Kills> {
    let mut kills = Kills { worker: WORKER, ..Kills::default() };
    kill_master(application, &mut kills).await?;
    kill_worker(application, &mut kills).await?;
    kill_server(application, &mut kills).await?;
    Ok(kills)
}

async fn kill_master(application: &mut Application, kills: &mut Kills) -> Result<()> {
    kills.master = std::mem::take(&mut application.master);
    application.processes.kill(&kills.master)?;
    let killed = Instant::now();
    application.progress.log(&format!("kill -9 {}, the leading master", kills.master));
    application.submitter.submit(20);
    while application.master.is_empty() {
        ensure!(killed.elapsed() < RECOVERY_TIMEOUT, "no new master after {RECOVERY_TIMEOUT:?}");
        application.update().await?;
    }
    kills.successor = application.master.clone();
    kills.master_gap_ms = application.elected.saturating_duration_since(killed).as_millis() as u64;
    Ok(())
}

async fn kill_worker(application: &mut Application, kills: &mut Kills) -> Result<()> {
    // Pause the worker first, so that it cannot finish its assigned jobs before the kill.
    application.processes.pause(WORKER)?;
    application.submitter.submit(10);
    let paused = Instant::now();
    while paused.elapsed() < ASSIGNMENT_TIMEOUT && kills.worker_jobs == 0 {
        kills.worker_jobs = counts::assigned(&application.client, WORKER).await?;
        application.update().await?;
    }
    application.processes.kill(WORKER)?;
    let killed = Instant::now();
    application.progress.log(&format!("kill -9 {WORKER}, which has {} jobs", kills.worker_jobs));
    while counts::assigned(&application.client, WORKER).await? > 0 {
        ensure!(killed.elapsed() < RECOVERY_TIMEOUT, "the jobs of {WORKER} were not reassigned");
        application.update().await?;
    }
    kills.worker_gap_ms = killed.elapsed().as_millis() as u64;
    application.progress.log(&format!("its jobs were reclaimed after {:.1?}", killed.elapsed()));
    Ok(())
}

async fn kill_server(application: &mut Application, kills: &mut Kills) -> Result<()> {
    // Submit the remaining jobs during the kill, to show that none is lost or duplicated.
    application.submitter.submit(100);
    application.update().await?;
    let (done, killed) = (application.counts.done, Instant::now());
    application.progress.log("kill -9 the server; restarting it on the same data");
    application.server.restart()?;
    application.update().await?;
    while application.counts.done <= done && !application.is_idle() {
        ensure!(killed.elapsed() < RECOVERY_TIMEOUT, "work did not resume after the restart");
        application.update().await?;
    }
    kills.server_gap_ms = killed.elapsed().as_millis() as u64;
    application.progress.log(&format!("work resumed {:.1?} after the kill", killed.elapsed()));
    Ok(())
}
