//! Runs `backup` and `restore`, and checks that they either refuse or keep their promises.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde::{Deserialize, Deserializer, de};
use xtask::{files, step};

use crate::site::Site;
use crate::site::ledger::Position;

/// The exit status of a command that has refused its arguments.
const REFUSED: i32 = 2;
/// The exit status of a backup that has copied a stopped or cut-off member.
const STALE: i32 = 3;

/// The point that `restore` or `import` says it has reached.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub(super) struct Reached {
    #[serde(deserialize_with = "hexadecimal")]
    pub(super) zxid: i64,
    znodes: usize,
    range: Option<u64>,
    index: Option<u64>,
    time: Option<String>,
}

impl Reached {
    /// Runs a `restore` or `import` command that must succeed, and returns its summary.
    pub(super) fn by(command: &mut Command) -> Result<Reached> {
        let summary = step::output(command.arg("--json"))?;
        serde_json::from_str(&summary).with_context(|| format!("invalid summary {summary}"))
    }

    fn is_later_than(&self, other: &Reached) -> bool {
        // Without the zone, the texts sort by time even if their fractions differ in length.
        let text = |point: &Reached| Some(point.time.as_ref()?.trim_end_matches('Z').to_owned());
        text(self) > text(other)
    }

    /// Returns the options of `restore` that select this point, by time if possible and requested.
    fn options(&self, by_time: bool) -> Vec<String> {
        let point = match self.time.as_ref().filter(|_| by_time) {
            Some(time) => Some(format!("--before={time}")),
            None => self.index.map(|index| format!("--at={index}")),
        };
        self.range.map(|range| format!("--range={range}")).into_iter().chain(point).collect()
    }
}

fn hexadecimal<'de, D: Deserializer<'de>>(deserializer: D) -> Result<i64, D::Error> {
    let text = String::deserialize(deserializer)?;
    i64::from_str_radix(text.trim_start_matches("0x"), 16).map_err(de::Error::custom)
}

/// A state that could once be restored from a folder, and must stay restorable.
#[derive(Debug)]
struct Point {
    reached: Reached,
    position: Position,
}

/// A backup folder, which may not exist yet.
#[derive(Debug)]
pub(super) struct Folder {
    path: PathBuf,
    /// The latest state of the folder after each backup that changed it, oldest first.
    points: Vec<Point>,
}

impl Folder {
    pub(super) fn new(path: PathBuf) -> Folder {
        Folder { path, points: Vec::new() }
    }

    /// Backs up `host`, whose disk must contain `stored`.
    ///
    /// The command may refuse the folder of an earlier ensemble. It may also refuse a stopped
    /// member, whose last records the next leader may have overwritten. If it copies such a member,
    /// it may report the backup as stale.
    pub(super) fn back_up(&mut self, site: &Site, host: usize, stored: Position) -> Result<()> {
        let output = self.backup_command(site, host).output()?;
        let is_stopped_member = !site.cluster.is_running(host) && site.members.len() > 1;
        let is_stale = is_stopped_member && output.status.code() == Some(STALE);
        if !output.status.success() && !is_stale {
            let last = self.points.last().map(|point| point.position.history);
            let may_refuse = last
                .is_some_and(|history| history != stored.history || !site.cluster.is_running(host));
            let message = String::from_utf8_lossy(&output.stderr);
            ensure!(may_refuse && output.status.code() == Some(REFUSED), "backup: {message}");
            return self.check_points(site);
        }
        self.check_points(site)?;
        let zxid = self.record_latest(site, stored).context("backup has reported a copy")?;
        let floor = stored.zxid;
        ensure!(zxid >= floor, "the backup ends at {zxid:#x}, before the acknowledged {floor:#x}");
        step::output(site.pinfold(&["backup", "--verify"]).arg(&self.path)).map(drop)
    }

    /// Starts a backup of `host` and kills it after `delay`.
    pub(super) async fn interrupt_backup(
        &mut self,
        site: &Site,
        host: usize,
        stored: Position,
        delay: Duration,
    ) -> Result<()> {
        let mut command = self.backup_command(site, host);
        let mut child = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
        tokio::time::sleep(delay).await;
        child.kill()?;
        let has_succeeded = matches!(child.wait()?.code(), Some(0 | STALE));
        self.check_points(site)?;
        if has_succeeded || !self.points.is_empty() || self.restore_copy(site, &[]).is_ok() {
            self.record_latest(site, stored)?;
        }
        Ok(())
    }

    /// Passes this folder and the data directory of `host` to `backup` and `restore` in every order
    /// that is wrong. Each command must fail and change nothing.
    pub(super) fn swap_arguments(&self, site: &Site, host: usize) -> Result<()> {
        let (folder, data) = (&self.path, &site.cluster.data_dir(host));
        let mut unchanged = vec![folder];
        unchanged.extend((!site.cluster.is_running(host)).then_some(data));
        let read = || unchanged.iter().map(|dir| read_files(dir)).collect::<Result<Vec<_>>>();
        let before = read()?;
        for (name, from, to) in
            [("backup", folder, data), ("restore", folder, data), ("restore", data, folder)]
        {
            let output = site.pinfold(&[name]).args([from, to]).output()?;
            ensure!(!output.status.success(), "`{name} {from:?} {to:?}` exited with status 0");
            ensure!(read()? == before, "`{name} {from:?} {to:?}` failed, but changed files");
        }
        Ok(())
    }

    /// Restores the latest state into the directory `data`, or the earlier one that `choice`
    /// selects. Returns the position that the command has stated.
    pub(super) fn restore(
        &self,
        site: &Site,
        data: &Path,
        choice: Option<usize>,
    ) -> Result<Position> {
        let latest = self.points.last().context("the folder has no backup")?;
        let (point, options) = match choice {
            None => (latest, Vec::new()),
            Some(choice) => {
                let point = &self.points[choice / 2 % self.points.len()];
                (point, point.reached.options(choice % 2 == 1))
            }
        };
        let reached =
            Reached::by(site.pinfold(&["restore"]).arg(&self.path).arg(data).args(&options))?;
        let is_by_time = options.iter().any(|option| option.starts_with("--before"));
        ensure!(
            reached == point.reached
                || is_by_time && self.fits_time(site, &reached, &point.reached),
            "restore {options:?} reached {reached:x?} instead of {:x?}",
            point.reached
        );
        Ok(Position { zxid: reached.zxid, ..point.position })
    }

    /// Returns `true` if a restore by the time of `wanted` may end at `reached`.
    ///
    /// Several records can have the same time, so it may go further. Timestamps can also be out of
    /// order, so it may end earlier, before a record that has a later time.
    fn fits_time(&self, site: &Site, reached: &Reached, wanted: &Reached) -> bool {
        let (Some(first), Some(last)) = (reached.index, wanted.index) else { return false };
        let is_later = |index| {
            let options = Reached { index: Some(index), ..wanted.clone() }.options(false);
            self.restore_copy(site, &options).is_ok_and(|(other, _)| other.is_later_than(wanted))
        };
        !reached.is_later_than(wanted) && (first >= last || (first + 1..last).any(is_later))
    }

    fn backup_command(&self, site: &Site, host: usize) -> Command {
        let mut command = site.pinfold(&["backup"]);
        command.arg(site.cluster.data_dir(host)).arg(&self.path);
        command
    }

    /// Restores the folder into a scratch directory, and returns that directory.
    fn restore_copy(&self, site: &Site, options: &[String]) -> Result<(Reached, PathBuf)> {
        let scratch = site.path("scratch");
        files::remove_dir(&scratch)?;
        let mut command = site.pinfold(&["restore"]);
        Ok((Reached::by(command.arg(&self.path).arg(&scratch).args(options))?, scratch))
    }

    /// Restores the latest state, checks its znodes if it is a new point, and returns its zxid.
    fn record_latest(&mut self, site: &Site, source: Position) -> Result<i64> {
        let (reached, scratch) = self.restore_copy(site, &[])?;
        let position = Position { zxid: reached.zxid, ..source };
        if self.points.last().is_none_or(|point| point.reached != reached) {
            let required = site.ledger().requirements(position);
            required.check(&site.stored_entries(&scratch)?).context("the restored backup")?;
            self.points.push(Point { reached, position });
        }
        Ok(position.zxid)
    }

    /// Checks that every earlier point can still be restored, with the same result.
    fn check_points(&self, site: &Site) -> Result<()> {
        for Point { reached: earlier, .. } in &self.points {
            let restored = self.restore_copy(site, &earlier.options(false));
            let (reached, _) = restored.context("the backup has lost an earlier point")?;
            ensure!(reached == *earlier, "the point {earlier:x?} has become {reached:x?}");
        }
        Ok(())
    }
}

/// Returns the contents of all files under `dir`, except for lock files.
fn read_files(dir: &Path) -> Result<BTreeMap<PathBuf, Vec<u8>>> {
    let mut files = BTreeMap::new();
    for entry in fs::read_dir(dir).with_context(|| format!("cannot list {dir:?}"))? {
        let path = entry?.path();
        if path.is_dir() {
            files.extend(read_files(&path)?);
        } else if path.extension().is_none_or(|extension| extension != "lock") {
            files.insert(path.clone(), fs::read(path)?);
        }
    }
    Ok(files)
}
