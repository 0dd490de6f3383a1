//! Information about the process from the operating system, for `envi` and the metrics.

use std::fmt::Write as _;
use std::path::Path;

use super::four_letter::version;

/// Formats the output of `envi`, which describes the process and the host. ZooKeeper's
/// Java-specific lines are omitted.
pub(super) fn environment() -> String {
    let system = rustix::system::uname();
    let architecture = match std::env::consts::ARCH {
        "x86_64" => "amd64",
        other => other,
    };
    let variable = |name| std::env::var(name).unwrap_or_default();
    let directory = std::env::current_dir().unwrap_or_default();
    let mut text = format!(
        "Environment:\nzookeeper.version={}\nhost.name={}\nos.name={}\n\
         os.arch={architecture}\nos.version={}\nuser.name={}\nuser.home={}\nuser.dir={}\n",
        version(),
        system.nodename().to_string_lossy(),
        system.sysname().to_string_lossy(),
        system.release().to_string_lossy(),
        variable("USER"),
        variable("HOME"),
        directory.display(),
    );
    let memory = [
        ("free", pinfold_system::available_memory()),
        ("max", pinfold_system::machine_memory()),
        ("total", pinfold_system::usage().map(|usage| usage.resident_bytes)),
    ];
    for (name, bytes) in memory {
        if let Some(bytes) = bytes {
            let _ = writeln!(text, "os.memory.{name}={}MB", bytes >> 20);
        }
    }
    text
}

/// Returns the name, type and value of each process metric. These are the JVM metrics of ZooKeeper
/// that have an equivalent in Pinfold. We report memory use as JVM heap so that existing alerts
/// keep working.
pub(super) fn metrics() -> impl Iterator<Item = (&'static str, &'static str, f64)> {
    let usage = pinfold_system::usage();
    let resident = usage.map(|usage| usage.resident_bytes as f64);
    let cap = pinfold_system::process_memory_limit();
    let metrics = [
        ("process_cpu_seconds_total", "counter", usage.map(|usage| usage.cpu_time.as_secs_f64())),
        ("process_max_fds", "gauge", max_open_files().map(|count| count as f64)),
        ("process_open_fds", "gauge", open_files().map(|count| count as f64)),
        ("process_resident_memory_bytes", "gauge", resident),
        ("process_virtual_memory_bytes", "gauge", usage.map(|usage| usage.virtual_bytes as f64)),
        ("jvm_memory_bytes_max", "gauge", cap.map(|bytes| bytes as f64)),
        ("jvm_memory_bytes_used", "gauge", resident),
        ("jvm_threads_current", "gauge", usage.map(|usage| usage.threads as f64)),
    ];
    metrics.into_iter().filter_map(|(name, kind, value)| Some((name, kind, value?)))
}

/// Returns the number of open file descriptors, or `None` if the system does not report it.
pub(super) fn open_files() -> Option<u64> {
    // The count includes the descriptor used to list the directory, so subtract one.
    let count = std::fs::read_dir("/dev/fd").ok()?.count() as u64;
    Some(count.saturating_sub(1))
}

/// Returns the limit on open file descriptors, or `None` if there is no limit.
pub(super) fn max_open_files() -> Option<u64> {
    rustix::process::getrlimit(rustix::process::Resource::Nofile).current
}

/// Returns the total size of the files in a directory and its subdirectories, in bytes.
pub(super) fn directory_size(directory: &Path) -> u64 {
    let Ok(entries) = std::fs::read_dir(directory) else { return 0 };
    let size = |entry: std::fs::DirEntry| match entry.metadata() {
        Ok(metadata) if metadata.is_dir() => directory_size(&entry.path()),
        Ok(metadata) => metadata.len(),
        // An old snapshot may be deleted while the directory is being listed.
        Err(_) => 0,
    };
    entries.flatten().map(size).sum()
}
