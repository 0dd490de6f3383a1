//! Watches the source files of an application for `--reload`.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use notify::{
    Config, Event, EventKindMask, PollWatcher, RecommendedWatcher, RecursiveMode, Watcher,
};
use rustix::io::Errno;
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};
use tokio::time::{Instant, timeout_at};

use super::interpreter::{NODE_EXTENSIONS, node_file};
use crate::commands::Failure;

/// How long the files must stay unchanged before a restart. Editors and Git write in several steps.
const QUIET_TIME: Duration = Duration::from_millis(100);
/// The interval at which the files are compared if the system does not report changes.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Reports changes to the source files below the current directory.
pub(super) struct SourceWatcher {
    watcher: Box<dyn Watcher>,
    events: UnboundedReceiver<notify::Result<Event>>,
    roots: Vec<PathBuf>,
    /// The symbolic link through which each linked source file is imported.
    links: BTreeMap<PathBuf, PathBuf>,
    extensions: &'static [&'static str],
    /// The last change that has not been reported, and the time at which it is due.
    pending: Option<(PathBuf, Instant)>,
}

impl SourceWatcher {
    pub(super) fn start(application: &str, polls: bool) -> Result<SourceWatcher, Failure> {
        // kqueue needs a descriptor for each file, and macOS allows only 256 by default.
        let polls = polls || cfg!(target_os = "macos");
        let started = match SourceWatcher::try_start(application, polls) {
            Err(error) if !polls && is_system_limit(&error) => {
                tracing::warn!(
                    %error,
                    "--reload polls the files, because the system has no watch left; on Linux, \
                     raise fs.inotify.max_user_instances or fs.inotify.max_user_watches"
                );
                SourceWatcher::try_start(application, true)
            }
            started => started,
        };
        started
            .map_err(|error| Failure::System(format!("--reload cannot watch the files: {error}")))
    }

    fn try_start(application: &str, polls: bool) -> notify::Result<SourceWatcher> {
        let mut roots = vec![fs::canonicalize(".")?];
        let file = node_file(application).map(fs::canonicalize).transpose()?;
        let directory = file.as_deref().and_then(Path::parent);
        let extensions: &[&str] = if file.is_some() { &NODE_EXTENSIONS } else { &[".py"] };
        // The file can be outside the current directory, or in an ignored one.
        roots.extend(directory.map(Path::to_owned));
        let (sender, events) = unbounded_channel();
        let config = Config::default().with_event_kinds(EventKindMask::CORE);
        let handler = move |event| drop(sender.send(event));
        let watcher: Box<dyn Watcher> = if polls {
            Box::new(PollWatcher::new(handler, config.with_poll_interval(POLL_INTERVAL))?)
        } else {
            Box::new(RecommendedWatcher::new(handler, config)?)
        };
        let mut sources = SourceWatcher {
            watcher,
            events,
            roots: Vec::new(),
            links: BTreeMap::new(),
            extensions,
            pending: None,
        };
        for root in roots {
            sources.add_root(root)?;
        }
        Ok(sources)
    }

    /// Waits for a change, and returns the path of a changed file. This method is cancel safe.
    pub(super) async fn next(&mut self) -> PathBuf {
        loop {
            let event = match &self.pending {
                Some((_, due)) => timeout_at(*due, self.events.recv()).await.ok().flatten(),
                None => self.events.recv().await,
            };
            if let Some(event) = event {
                if let Err(error) = event.and_then(|event| self.on_event(event)) {
                    tracing::warn!(%error, "--reload may miss changes");
                }
            } else if let Some((path, _)) = self.pending.take() {
                return path;
            } else {
                tracing::warn!("--reload has stopped watching the files");
                return std::future::pending().await;
            }
        }
    }

    fn on_event(&mut self, event: Event) -> notify::Result<()> {
        if event.need_rescan() {
            self.pending = Some((self.roots[0].clone(), Instant::now() + QUIET_TIME));
        }
        for path in event.paths {
            if let Some(link) = self.links.get(&path) {
                remove_bytecode(link);
                self.pending = Some((link.clone(), Instant::now() + QUIET_TIME));
            }
            let is_below = |root: &PathBuf| {
                let mut parents = path.ancestors().skip(1).take_while(|parent| parent != root);
                path.starts_with(root) && !parents.any(is_ignored)
            };
            if !self.roots.iter().any(is_below) {
                continue;
            }
            let is_new = event.kind.is_create() || is_rename(event.kind);
            let has_changed = if is_new { self.add_entry(&path)? } else { self.is_source(&path) };
            if has_changed {
                remove_bytecode(&path);
                self.pending = Some((path, Instant::now() + QUIET_TIME));
            }
        }
        Ok(())
    }

    fn add_root(&mut self, root: PathBuf) -> notify::Result<bool> {
        self.roots.push(root.clone());
        self.add_directory(&root)
    }

    /// Watches what is below or behind `path`. Returns `true` if it is or contains a source file.
    fn add_entry(&mut self, path: &Path) -> notify::Result<bool> {
        match fs::symlink_metadata(path) {
            Ok(found) if found.is_dir() => Ok(!is_ignored(path) && self.add_directory(path)?),
            Ok(found) if found.is_symlink() => self.add_link(path),
            _ => Ok(self.is_source(path)),
        }
    }

    /// Watches the target of a symbolic link, whose changes are not reported for the link.
    fn add_link(&mut self, link: &Path) -> notify::Result<bool> {
        let Ok(target) = fs::canonicalize(link) else { return Ok(false) };
        if !target.is_dir() {
            // Editors replace a file, which would end a watch on the file itself.
            if let Some(parent) = target.parent().filter(|_| self.is_source(link)) {
                self.watcher.watch(parent, RecursiveMode::NonRecursive)?;
                self.links.insert(target, link.to_owned());
            }
            return Ok(self.is_source(link));
        }
        // A link to an enclosing directory or to data could lead to a tree of any size.
        let overlaps = |root: &PathBuf| target.starts_with(root) || root.starts_with(&target);
        let mut entries = fs::read_dir(&target).into_iter().flatten().flatten();
        let is_followed = !is_ignored(link)
            && !self.roots.iter().any(overlaps)
            && entries.any(|entry| self.is_source(&entry.path()));
        Ok(is_followed && self.add_root(target)?)
    }

    /// Watches a directory and those below it. Returns `true` if they contain a source file.
    ///
    /// A recursive watch would spend the system's limited watches on ignored directories too.
    fn add_directory(&mut self, directory: &Path) -> notify::Result<bool> {
        // The watch comes first, so that a file is either listed or reported.
        if let Err(error) = self.watcher.watch(directory, RecursiveMode::NonRecursive)
            // A directory may be unreadable, or deleted again by now.
            && fs::read_dir(directory).is_ok()
        {
            return Err(error);
        }
        let mut has_source = false;
        for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
            has_source |= self.add_entry(&entry.path())?;
        }
        Ok(has_source)
    }

    fn is_source(&self, file: &Path) -> bool {
        let name = file.file_name().unwrap_or_default().to_string_lossy();
        !name.starts_with('.') && self.extensions.iter().any(|extension| name.ends_with(extension))
    }
}

fn is_system_limit(error: &notify::Error) -> bool {
    match &error.kind {
        notify::ErrorKind::MaxFilesWatch => true,
        notify::ErrorKind::Io(error) => Errno::from_io_error(error) == Some(Errno::MFILE),
        _ => false,
    }
}

fn is_rename(kind: notify::EventKind) -> bool {
    matches!(kind, notify::EventKind::Modify(notify::event::ModifyKind::Name(_)))
}

/// Returns `true` for a directory that is hidden or holds dependencies or caches.
fn is_ignored(directory: &Path) -> bool {
    let name = directory.file_name().unwrap_or_default().to_string_lossy();
    name.starts_with('.')
        || ["node_modules", "site-packages", "__pycache__"].contains(&&*name)
        || directory.join("pyvenv.cfg").exists()
}

/// Deletes the compiled form of a Python file. Python only compares the size and the second of the
/// last change, so it can miss a quick edit.
fn remove_bytecode(file: &Path) {
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    let Some(prefix) = name.strip_suffix("py") else { return };
    for entry in fs::read_dir(file.with_file_name("__pycache__")).into_iter().flatten().flatten() {
        if entry.file_name().to_string_lossy().starts_with(prefix) {
            // If the cache is read-only, Python cannot have written it after the previous edit.
            let _ = fs::remove_file(entry.path());
        }
    }
}
