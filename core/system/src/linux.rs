//! The implementation for Linux, which reads `/proc` and `/sys`.

use std::os::fd::BorrowedFd;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::str::FromStr;
use std::time::Duration;
use std::{fs, io};

use rustix::process::Pid;

use crate::ProcessUsage;
pub use crate::cgroup::{Container, container_memory, container_usage};
use crate::posix::cpu_time;

pub(crate) const INSTANT_CLOCK: libc::clockid_t = libc::CLOCK_MONOTONIC;
pub(crate) const CONTINUOUS_CLOCK: libc::clockid_t = libc::CLOCK_BOOTTIME;
/// The type that statfs(2) reports for tmpfs.
const TMPFS_MAGIC: rustix::fs::FsWord = 0x0102_1994;

/// Returns the resources that the current process uses.
pub fn usage() -> Option<ProcessUsage> {
    let status = read_lossy("/proc/self/status")?;
    Some(ProcessUsage {
        cpu_time: cpu_time(),
        resident_bytes: number(&status, "VmRSS:")? * 1_024,
        virtual_bytes: number(&status, "VmSize:")? * 1_024,
        threads: number(&status, "Threads:")?,
    })
}

/// Returns the resident memory of a process in bytes, without mapped files and shared memory.
pub fn private_memory(process: Pid) -> Option<u64> {
    let status = read_lossy(format!("/proc/{process}/status"))?;
    // gVisor only reports the total.
    Some(number(&status, "RssAnon:").or_else(|| number(&status, "VmRSS:"))? * 1_024)
}

/// Like [`private_memory`], but includes the shared memory and the files on tmpfs that the process
/// has mapped.
pub fn unreclaimable_memory(process: Pid) -> Option<u64> {
    let status = read_lossy(format!("/proc/{process}/status"))?;
    let private = number(&status, "RssAnon:").or_else(|| number(&status, "VmRSS:"))?;
    Some((private + number(&status, "RssShmem:").unwrap_or(0)) * 1_024)
}

/// Estimates the shared memory and the files on tmpfs that a process has mapped or has open, in
/// bytes. This function is slow.
pub fn shared_memory(process: Pid) -> u64 {
    let mapped = read_size(&format!("/proc/{process}/smaps_rollup"), "Pss_Shmem:").unwrap_or(0);
    let open = fs::read_dir(format!("/proc/{process}/fd")).into_iter().flatten().flatten();
    let size = |entry: fs::DirEntry| {
        let path = entry.path();
        let target = fs::read_link(&path).ok()?;
        let is_in_memory = target.starts_with("/")
            && rustix::fs::statfs(&path).is_ok_and(|filesystem| filesystem.f_type == TMPFS_MAGIC);
        Some(fs::metadata(is_in_memory.then_some(path)?).ok()?.blocks() * 512)
    };
    // A mapped file is often open too.
    mapped.max(open.filter_map(size).sum())
}

/// Like [`private_memory`], but divides each page among the forked processes that share it, so the
/// results for several processes can be added up. This function is slower.
pub fn proportional_memory(process: Pid) -> Option<u64> {
    read_size(&format!("/proc/{process}/smaps_rollup"), "Pss_Anon:")
        .or_else(|| private_memory(process))
}

/// Returns the physical memory of the machine, in bytes.
pub fn machine_memory() -> Option<u64> {
    read_size("/proc/meminfo", "MemTotal:")
}

/// Returns the memory that programs can still use without swapping, in bytes.
pub fn available_memory() -> Option<u64> {
    read_size("/proc/meminfo", "MemAvailable:")
}

/// Returns the children of a process. The list can be incomplete while one of them exits.
pub fn children(parent: Pid) -> Vec<Pid> {
    let mut children = Vec::new();
    for thread in fs::read_dir(format!("/proc/{parent}/task")).into_iter().flatten().flatten() {
        let listed = read_lossy(thread.path().join("children")).unwrap_or_default();
        children.extend(listed.split_whitespace().filter_map(parse_id));
    }
    children
}

/// Returns the ID of every process, together with the ID of its parent.
pub(crate) fn parents() -> Vec<(Pid, Pid)> {
    processes().filter_map(|id| Some((id, Pid::from_raw(stat_field(id, 4)?)?))).collect()
}

/// Returns the time at which a process started, in an unspecified unit. The value distinguishes the
/// process from a later one with the same ID.
pub fn start_time(process: Pid) -> Option<u64> {
    stat_field(process, 22)
}

/// Returns the field of `/proc/ID/stat` that has this number in proc_pid_stat(5).
fn stat_field<T: FromStr>(process: Pid, number: usize) -> Option<T> {
    let stat = read_lossy(format!("/proc/{process}/stat"))?;
    // The second field is the command name, which may contain spaces and parentheses.
    let (_, rest) = stat.rsplit_once(')')?;
    rest.split_whitespace().nth(number - 3)?.parse().ok()
}

/// Returns a process that has one of the files open. The paths must be canonical.
pub fn find_process_using(files: &[&Path]) -> Option<Pid> {
    processes().find(|id| {
        let open = fs::read_dir(format!("/proc/{id}/fd")).into_iter().flatten().flatten();
        open.filter_map(|entry| fs::read_link(entry.path()).ok())
            .any(|path| files.contains(&path.as_path()))
    })
}

/// Makes a TCP connection fail if sent data remains unacknowledged for `timeout`.
///
/// # Errors
///
/// Fails if `socket` is not a TCP socket.
pub fn set_ack_timeout(socket: BorrowedFd<'_>, timeout: Duration) -> io::Result<()> {
    let milliseconds = i32::try_from(timeout.as_millis()).unwrap_or(i32::MAX);
    Ok(rustix::net::sockopt::set_tcp_user_timeout(socket, milliseconds.cast_unsigned())?)
}

fn processes() -> impl Iterator<Item = Pid> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    entries.filter_map(|entry| parse_id(entry.file_name().to_str()?))
}

fn parse_id(text: &str) -> Option<Pid> {
    Pid::from_raw(text.parse().ok()?)
}

/// Reads a line such as `MemTotal: 1024 kB`, and returns the value in bytes.
fn read_size(path: &str, key: &str) -> Option<u64> {
    Some(number(&read_lossy(path)?, key)? * 1_024)
}

/// Returns the number that follows `key` at the start of a line.
pub(crate) fn number(text: &str, key: &str) -> Option<u64> {
    let value = text.lines().find_map(|line| line.strip_prefix(key))?;
    value.split_whitespace().next()?.parse().ok()
}

/// Reads a file that may contain the name of a process, which need not be UTF-8.
pub(crate) fn read_lossy(path: impl AsRef<Path>) -> Option<String> {
    Some(String::from_utf8_lossy(&fs::read(path).ok()?).into_owned())
}
