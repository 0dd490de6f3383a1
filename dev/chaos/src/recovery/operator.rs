//! Carries out the steps of a sequence on a site.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use xtask::{files, step};

use super::backups::{Folder, Reached};
use super::live_clients::{LiveClients, Restore};
use super::plan::{Source, Step};
use crate::site::ledger::Position;
use crate::site::{Hosts, Site, member_line};

/// A site, and the backups and copies that its operator has made.
pub(super) struct Operator {
    site: Site,
    reconfig_enabled: bool,
    folders: BTreeMap<usize, Folder>,
    /// The history that the saved copy of each host belongs to.
    copies: BTreeMap<usize, usize>,
    /// The last write of each host at the time when it was last killed.
    killed_at: BTreeMap<usize, Position>,
    clients: LiveClients,
}

impl Operator {
    pub(super) fn new(site: Site, reconfig_enabled: bool) -> Operator {
        let (folders, copies, killed_at, clients) = Default::default();
        Operator { site, reconfig_enabled, folders, copies, killed_at, clients }
    }

    /// Carries out `step`, and then checks the whole site.
    pub(super) async fn perform(&mut self, step: &Step) -> Result<()> {
        match *step {
            Step::BackUp { host, folder } => {
                let stored = self.stored(host);
                let (site, folder) = self.folder(folder);
                folder.back_up(site, host, stored)?;
            }
            Step::InterruptBackup { host, folder, delay_ms } => {
                let (stored, delay) = (self.stored(host), Duration::from_millis(delay_ms));
                let (site, folder) = self.folder(folder);
                folder.interrupt_backup(site, host, stored, delay).await?;
            }
            Step::SwapArguments { host, folder } => {
                let (site, folder) = self.folder(folder);
                folder.swap_arguments(site, host)?;
            }
            Step::Kill(host) => self.kill(host)?,
            Step::Start(host) => self.start([host]).await?,
            Step::KillMajority { spared } => {
                let killed = self.kill_all_but(spared)?;
                self.site.expect_outage("a majority is down").await?;
                self.start(killed).await?;
            }
            Step::Wipe(host) => self.wipe(host).await?,
            Step::SaveCopy(host) => self.save_copy(host).await?,
            Step::RollBackLeader => self.roll_back_leader().await?,
            Step::PutBackCopy(host) => self.put_back_copy(host).await?,
            Step::EditOneFile(host) => {
                self.kill(host)?;
                // No such host exists, and no other file lists it.
                self.site.configure(host, &(&self.site.members | &Hosts::from([100 + host])))?;
                self.site.start(host).await?;
            }
            Step::ChangeMembers(ref next) => self.change_members(next).await?,
            Step::Rebuild { source, host, ref members, is_first } => {
                let reached = self.create_data_dir(source, host).await?;
                self.site.ledger().record_restore(reached);
                self.site.members.clone_from(members);
                self.start_around(host, is_first).await?;
            }
        }
        self.site.check().await?;
        let restore = match step {
            Step::Rebuild { source: Source::Import(_), .. } => Some(Restore::WithoutPasswords),
            Step::Rebuild { .. } => Some(Restore::WithPasswords),
            _ => None,
        };
        self.clients.advance(&mut self.site, restore).await
    }

    fn folder(&mut self, number: usize) -> (&Site, &mut Folder) {
        let new = || Folder::new(self.site.path(&format!("backup-{number}")));
        (&self.site, self.folders.entry(number).or_insert_with(new))
    }

    /// Returns the position that the disk of `host` must contain.
    fn stored(&self, host: usize) -> Position {
        if self.site.cluster.is_running(host) {
            self.site.ledger().last_write(host)
        } else {
            self.killed_at[&host]
        }
    }

    /// Kills the server of `host`, if it is running.
    fn kill(&mut self, host: usize) -> Result<()> {
        self.killed_at.insert(host, self.stored(host));
        self.site.cluster.kill(host)
    }

    fn kill_all_but(&mut self, spared: usize) -> Result<Hosts> {
        let killed = &self.site.running() - &Hosts::from([spared]);
        killed.iter().try_for_each(|host| self.kill(*host))?;
        Ok(killed)
    }

    /// Starts the servers of `hosts` with files that list the current members.
    async fn start(&mut self, hosts: impl IntoIterator<Item = usize>) -> Result<()> {
        for host in hosts {
            self.site.configure(host, &self.site.members)?;
            self.site.start(host).await?;
        }
        Ok(())
    }

    async fn wipe(&mut self, host: usize) -> Result<()> {
        self.site.lose_disks(&Hosts::from([host]))?;
        self.start([host]).await
    }

    fn copy_path(&self, host: usize) -> PathBuf {
        self.site.path(&format!("copy-{host}"))
    }

    /// Copies the data directory of `host`. A running server is killed for the time of the copy.
    async fn save_copy(&mut self, host: usize) -> Result<()> {
        let was_running = self.site.cluster.is_running(host);
        self.kill(host)?;
        replace_dir(&self.site.cluster.data_dir(host), &self.copy_path(host))?;
        self.copies.insert(host, self.site.ledger().end().history);
        self.start(was_running.then_some(host)).await
    }

    async fn put_back_copy(&mut self, host: usize) -> Result<()> {
        self.kill(host)?;
        // An old copy votes with its old log until a leader contacts it. That is safe only once a
        // majority of the other members has every write that this host has forgotten.
        self.site.wait_for_writes(&self.site.running()).await?;
        replace_dir(&self.copy_path(host), &self.site.cluster.data_dir(host))?;
        self.start([host]).await?;
        if self.copies[&host] != self.site.ledger().end().history {
            self.site.expect_log(host, &["another ensemble"]).await?;
            self.site.wait_not_serving(host).await?;
            self.wipe(host).await?;
        }
        Ok(())
    }

    async fn roll_back_leader(&mut self) -> Result<()> {
        let leader = self.site.cluster.leader().await?;
        let followers = self.kill_all_but(leader)?;
        // Meanwhile, the leader appends its client's next write to its log.
        self.site.expect_outage("all followers are down").await?;
        self.kill(leader)?;
        self.save_copy(leader).await?;
        self.start(followers.clone()).await?;
        self.site.wait_for_writes(&followers).await?;
        self.start([leader]).await?;
        self.site.check().await?;
        self.put_back_copy(leader).await
    }

    async fn change_members(&mut self, next: &Hosts) -> Result<()> {
        let old = std::mem::replace(&mut self.site.members, next.clone());
        let added = next - &old;
        if let Some(&standalone) = old.first().filter(|_| old.len() == 1) {
            self.site.cluster.stop([standalone]);
            return self.start_around(standalone, true).await;
        }
        if self.reconfig_enabled {
            for &host in &added {
                self.site.configure(host, &(&old | next))?;
                self.site.start(host).await?;
            }
            self.site.wait_for_writes(&added).await?;
            let lines: Vec<String> = next.iter().map(|host| member_line(*host)).collect();
            let (lines, hosts) = (lines.join(","), self.site.cluster.hosts(&old & next));
            // The command fails if leadership moves while it is waiting, so it is repeated.
            let reconfig = |site: &Site| {
                let mut command = site.pinfold(&["reconfig", "--auth", "digest:super:admin"]);
                step::output(command.args(["--members", &lines, "--hosts", &hosts]))
            };
            self.site.wait_until("the reconfiguration", reconfig).await?;
        } else {
            self.start(added).await?;
            for host in &old & next {
                self.site.cluster.stop([host]);
                self.start([host]).await?;
                self.site.wait_for_writes(&Hosts::from([host])).await?;
            }
        }
        self.site.check().await?;
        self.site.lose_disks(&(&old - next))
    }

    /// Stops all servers and replaces their disks. Only `host` gets data, from `source`. Returns
    /// the position that the command has stated.
    async fn create_data_dir(&mut self, source: Source, host: usize) -> Result<Position> {
        let (data, saved) = (self.site.cluster.data_dir(host), self.site.path("saved"));
        let mut choice = None;
        let folder = match source {
            Source::Backup { folder } => folder,
            Source::EarlierBackup { folder, choice: earlier } => {
                choice = Some(earlier);
                folder
            }
            Source::Survivor(member) => {
                self.catch_up(member).await?;
                self.lose_majority(member).await?;
                let stored = self.keep_only(member, &saved)?;
                return reach(self.site.pinfold(&["restore"]).args([&saved, &data]), stored);
            }
            Source::Import(member) => {
                self.catch_up(member).await?;
                let (stored, exported) = (self.keep_only(member, &saved)?, saved.join("exported"));
                let convert = |name: &str, data: &Path| {
                    let mut command = self.site.pinfold(&[name, "--zookeeper"]);
                    command.arg(&exported).arg("--data-dir").arg(data);
                    command
                };
                step::output(&mut convert("export", &saved))?;
                return reach(&mut convert("import", &data), stored);
            }
        };
        self.site.lose_disks(&self.site.members.clone())?;
        let (site, folder) = self.folder(folder);
        folder.restore(site, &data, choice)
    }

    /// Starts `member` if it is stopped, and waits until it has caught up.
    async fn catch_up(&mut self, member: usize) -> Result<()> {
        self.start((!self.site.cluster.is_running(member)).then_some(member)).await?;
        self.site.wait_for_writes(&Hosts::from([member])).await
    }

    /// Restarts all members but `survivor` with empty disks. The ensemble must stay down.
    async fn lose_majority(&mut self, survivor: usize) -> Result<()> {
        let lost = &self.site.members - &Hosts::from([survivor]);
        if lost.is_empty() {
            return Ok(());
        }
        self.site.lose_disks(&lost)?;
        // A survivor that is still the leader would simply refill the empty servers.
        self.site.wait_not_serving(survivor).await?;
        self.start(lost).await?;
        self.site.expect_outage("a majority has lost its disks").await
    }

    /// Kills and wipes all servers, after copying the data of `member` to `saved`. Returns the
    /// position that this data must contain.
    fn keep_only(&mut self, member: usize, saved: &Path) -> Result<Position> {
        self.kill(member)?;
        replace_dir(&self.site.cluster.data_dir(member), saved)?;
        self.site.lose_disks(&self.site.members.clone())?;
        Ok(self.stored(member))
    }

    /// Starts all members, of which only `host` has data. No write may be acknowledged until a
    /// majority that includes `host` is running, and such a majority must be enough.
    async fn start_around(&mut self, host: usize, is_first: bool) -> Result<()> {
        let empty: Vec<usize> =
            self.site.members.iter().copied().filter(|id| *id != host).collect();
        if empty.is_empty() {
            return self.start([host]).await;
        }
        if !is_first {
            self.start(empty).await?;
            self.site.expect_outage("only empty servers are running").await?;
            return self.start([host]).await;
        }
        self.start([host]).await?;
        self.site.expect_outage("it is the only running server of several").await?;
        let (needed, late) = empty.split_at(self.site.members.len() / 2);
        self.start(needed.iter().copied()).await?;
        self.site.wait_for_writes(&self.site.running()).await?;
        self.start(late.iter().copied()).await
    }
}

/// Runs a command that creates a data directory from one that contains `stored`. Returns the
/// position that the command has stated.
fn reach(command: &mut Command, stored: Position) -> Result<Position> {
    let (zxid, floor) = (Reached::by(command)?.zxid, stored.zxid);
    ensure!(zxid >= floor, "the command reached {zxid:#x}, but its source acknowledged {floor:#x}");
    Ok(Position { zxid, ..stored })
}

/// Replaces the directory `to`, which need not exist, with a copy of `from`.
fn replace_dir(from: &Path, to: &Path) -> Result<()> {
    files::remove_dir(to)?;
    step::run(Command::new("cp").arg("-a").args([from, to]))
}
