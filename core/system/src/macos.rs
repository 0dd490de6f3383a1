//! The implementation for macOS, which calls libproc and sysctl. Both are part of libSystem.

#![allow(unsafe_code, reason = "the safe wrappers need libclang to build, or link to frameworks")]

use std::ffi::{CStr, CString, c_char, c_int, c_void};
use std::mem::MaybeUninit;
use std::os::fd::{AsRawFd, BorrowedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::time::Duration;
use std::{io, ptr};

use rustix::process::{Pid, getpid};

use crate::ProcessUsage;
use crate::posix::cpu_time;

/// On macOS, `CLOCK_MONOTONIC` is a different clock that keeps running while the machine sleeps.
pub(crate) const INSTANT_CLOCK: libc::clockid_t = libc::CLOCK_UPTIME_RAW;
/// This clock has the rate of [`INSTANT_CLOCK`], so their difference is the time spent asleep.
pub(crate) const CONTINUOUS_CLOCK: libc::clockid_t = libc::CLOCK_MONOTONIC_RAW;

// The `libc` crate lacks these items of <netinet/tcp.h>, <sys/proc_info.h> and <libproc.h>.
const TCP_RXT_CONNDROPTIME: c_int = 0x80;
const PROC_ALL_PIDS: u32 = 1;
const PROC_PPID_ONLY: u32 = 6;
/// Skips processes that only watch the file for changes, as Finder does.
const PROC_LISTPIDSPATH_EXCLUDE_EVTONLY: u32 = 2;
unsafe extern "C" {
    fn proc_listpidspath(
        kind: u32,
        argument: u32,
        path: *const c_char,
        flags: u32,
        buffer: *mut c_void,
        size: c_int,
    ) -> c_int;
}

/// Returns the resources that the current process uses.
pub fn usage() -> Option<ProcessUsage> {
    // SAFETY: This flavor returns a `proc_taskinfo`.
    let task: libc::proc_taskinfo = unsafe { process_info(getpid(), libc::PROC_PIDTASKINFO) }?;
    Some(ProcessUsage {
        cpu_time: cpu_time(),
        resident_bytes: task.pti_resident_size,
        virtual_bytes: task.pti_virtual_size,
        threads: task.pti_threadnum.try_into().ok()?,
    })
}

/// Returns the footprint of a process in bytes, which Activity Monitor shows as its memory. The
/// footprint includes compressed pages, and excludes unmodified pages of mapped files.
pub fn private_memory(process: Pid) -> Option<u64> {
    let mut usage = MaybeUninit::<libc::rusage_info_v0>::uninit();
    let id = process.as_raw_pid();
    let buffer = usage.as_mut_ptr().cast();
    // SAFETY: This flavor writes a whole `rusage_info_v0` if the call succeeds. Despite its
    // declared type, the last argument points directly to that struct.
    unsafe {
        let status = libc::proc_pid_rusage(id, libc::RUSAGE_INFO_V0, buffer);
        (status == 0).then(|| usage.assume_init().ri_phys_footprint)
    }
}

/// Returns [`private_memory`], because macOS charges a shared page to only one process.
pub fn proportional_memory(process: Pid) -> Option<u64> {
    private_memory(process)
}

/// Returns [`private_memory`], because the footprint includes the process's shared memory.
pub fn unreclaimable_memory(process: Pid) -> Option<u64> {
    private_memory(process)
}

/// Returns 0, because [`private_memory`] includes the process's shared memory.
pub fn shared_memory(_process: Pid) -> u64 {
    0
}

/// Returns the physical memory of the machine, in bytes.
pub fn machine_memory() -> Option<u64> {
    sysctl(c"hw.memsize")
}

/// Returns the memory that programs can still use without swapping, in bytes.
pub fn available_memory() -> Option<u64> {
    let percent = sysctl(c"kern.memorystatus_level")?;
    Some(machine_memory()? / 100 * percent)
}

/// Returns `None`, because macOS has no containers.
pub fn container_memory() -> Option<u64> {
    None
}

/// Returns `None`, because macOS has no containers.
pub fn container_usage() -> Option<u64> {
    None
}

/// A container with a memory limit, which macOS does not have.
#[derive(Debug)]
pub enum AbsentContainer {}

pub use AbsentContainer as Container;

impl AbsentContainer {
    /// Returns `None`.
    pub fn find() -> Option<Container> {
        None
    }

    /// Returns the limit in bytes.
    pub fn limit(&self) -> u64 {
        match *self {}
    }

    /// Returns the bytes of shared memory that count against the limit.
    pub fn shared_memory(&self) -> u64 {
        match *self {}
    }
}

/// Returns the children of a process.
pub fn children(parent: Pid) -> Vec<Pid> {
    processes(PROC_PPID_ONLY, parent.as_raw_pid().cast_unsigned())
}

/// Returns the ID of every process, together with the ID of its parent.
pub(crate) fn parents() -> Vec<(Pid, Pid)> {
    let with_parent = |id| {
        // SAFETY: This flavor returns a `proc_bsdshortinfo`. Unlike the long form, it is also
        // available for the processes of other users.
        let info: libc::proc_bsdshortinfo =
            unsafe { process_info(id, libc::PROC_PIDT_SHORTBSDINFO) }?;
        Some((id, Pid::from_raw(info.pbsi_ppid.cast_signed())?))
    };
    processes(PROC_ALL_PIDS, 0).into_iter().filter_map(with_parent).collect()
}

/// Returns the time at which a process started, in an unspecified unit. The value distinguishes the
/// process from a later one with the same ID.
pub fn start_time(process: Pid) -> Option<u64> {
    // SAFETY: This flavor returns a `proc_bsdinfo`.
    let info: libc::proc_bsdinfo = unsafe { process_info(process, libc::PROC_PIDTBSDINFO) }?;
    Some(info.pbi_start_tvsec * 1_000_000 + info.pbi_start_tvusec)
}

/// Returns a process that has one of the files open. The paths must be canonical.
pub fn find_process_using(files: &[&Path]) -> Option<Pid> {
    files.iter().find_map(|file| {
        let path = CString::new(file.as_os_str().as_bytes()).ok()?;
        let flags = PROC_LISTPIDSPATH_EXCLUDE_EVTONLY;
        // SAFETY: `path` is a C string, and `list_ids` passes a buffer of `size` bytes.
        let users = list_ids(|buffer, size| unsafe {
            proc_listpidspath(PROC_ALL_PIDS, 0, path.as_ptr(), flags, buffer, size)
        });
        users.first().copied()
    })
}

/// Makes a TCP connection fail if sent data remains unacknowledged for `timeout`, which is rounded
/// up to whole seconds.
///
/// # Errors
///
/// Fails if `socket` is not a TCP socket.
pub fn set_ack_timeout(socket: BorrowedFd<'_>, timeout: Duration) -> io::Result<()> {
    let seconds = c_int::try_from(timeout.as_millis().div_ceil(1_000)).unwrap_or(c_int::MAX);
    let value = (&raw const seconds).cast();
    let size = size_of_val(&seconds) as libc::socklen_t;
    // SAFETY: `value` points to `size` bytes.
    let status = unsafe {
        libc::setsockopt(socket.as_raw_fd(), libc::IPPROTO_TCP, TCP_RXT_CONNDROPTIME, value, size)
    };
    if status == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

fn processes(kind: u32, argument: u32) -> Vec<Pid> {
    // SAFETY: `list_ids` passes a buffer of `size` bytes.
    list_ids(|buffer, size| unsafe { libc::proc_listpids(kind, argument, buffer, size) })
}

/// Calls a function that fills a buffer with process IDs and returns the number of bytes written.
fn list_ids(fill: impl Fn(*mut c_void, c_int) -> c_int) -> Vec<Pid> {
    let mut ids: Vec<libc::pid_t> = vec![0; 1_024];
    loop {
        let size = c_int::try_from(size_of_val(ids.as_slice())).unwrap_or(c_int::MAX);
        let written = usize::try_from(fill(ids.as_mut_ptr().cast(), size)).unwrap_or(0);
        let count = written / size_of::<libc::pid_t>();
        if count < ids.len() {
            return ids[..count].iter().copied().filter_map(Pid::from_raw).collect();
        }
        // A full buffer may have cut the list short.
        ids.resize(2 * ids.len(), 0);
    }
}

/// Returns one of the structs that describe a process.
///
/// # Safety
///
/// `T` must be the struct that belongs to `flavor`.
unsafe fn process_info<T>(process: Pid, flavor: c_int) -> Option<T> {
    let mut info = MaybeUninit::<T>::uninit();
    let buffer = info.as_mut_ptr().cast();
    let size = c_int::try_from(size_of::<T>()).ok()?;
    // SAFETY: The call writes at most `size` bytes, and returns how many it has written.
    unsafe {
        let written = libc::proc_pidinfo(process.as_raw_pid(), flavor, 0, buffer, size);
        (written == size).then(|| info.assume_init())
    }
}

/// Reads an unsigned kernel variable of 32 or 64 bits.
fn sysctl(name: &CStr) -> Option<u64> {
    let mut bytes = [0; 8];
    let buffer = bytes.as_mut_ptr().cast();
    let mut size = bytes.len();
    // SAFETY: `name` is a C string, and the call writes at most `size` bytes.
    let status =
        unsafe { libc::sysctlbyname(name.as_ptr(), buffer, &raw mut size, ptr::null_mut(), 0) };
    // Every Mac is little-endian, so a shorter value fills the low bytes.
    (status == 0).then_some(u64::from_le_bytes(bytes))
}
