//! Watches the source files of an application for `--reload`.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use notify::{Config, Event, EventKindMask, RecommendedWatcher, RecursiveMode, Watcher};
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};
use tokio::time::{Instant, timeout_at};

use super::interpreter::{NODE_EXTENSIONS, node_file};
use crate::commands::Failure;

/// How long the files must stay unchanged before a restart. Editors and Git write in several steps.
const QUIET_TIME: Duration = Duration::from_millis(100);
/// Whether one watch covers a whole tree. Elsewhere, each directory uses one of a limited number of
/// watches, so ignored directories must not get one.
const WATCHES_TREES: bool = cfg!(target_os = "macos");

/// Reports changes to the source files below the current directory.
pub(super) struct SourceWatcher {
    watcher: RecommendedWatcher,
    events: UnboundedReceiver<notify::Result<Event>>,
    roots: Vec<PathBuf>,
    extensions: &'static [&'static str],
    /// The last change that has not been reported, and the time at which it is due.
    pending: Option<(PathBuf, Instant)>,
}

impl SourceWatcher {
    pub(super) fn start(application: &str) -> Result<SourceWatcher, Failure> {
        SourceWatcher::try_start(application)
            .map_err(|error| Failure::System(format!("--reload cannot watch the files: {error}")))
    }

    fn try_start(application: &str) -> notify::Result<SourceWatcher> {
        let mut roots = vec![fs::canonicalize(".")?];
        let file = node_file(application).map(fs::canonicalize).transpose()?;
        let directory = file.as_deref().and_then(Path::parent);
        let extensions: &[&str] = if file.is_some() { &NODE_EXTENSIONS } else { &[".py"] };
        // The file can be outside the current directory, or in an ignored one.
        roots.extend(directory.map(Path::to_owned));
        let (sender, events) = unbounded_channel();
        let config = Config::default().with_event_kinds(EventKindMask::CORE);
        let watcher = RecommendedWatcher::new(move |event| drop(sender.send(event)), config)?;
        let mut sources = SourceWatcher { watcher, events, roots, extensions, pending: None };
        for root in sources.roots.clone() {
            match WATCHES_TREES {
                true => sources.watcher.watch(&root, RecursiveMode::Recursive)?,
                false => drop(sources.add_directory(&root)?),
            }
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
            let is_below = |root: &PathBuf| {
                let mut parents = path.ancestors().skip(1).take_while(|it| it != root);
                path.starts_with(root) && !parents.any(is_ignored)
            };
            if !self.roots.iter().any(is_below) {
                continue;
            }
            let is_new = event.kind.is_create() || is_rename(event.kind);
            let has_changed = match is_new && path.is_dir() {
                true => !is_ignored(&path) && self.add_directory(&path)?,
                false => self.is_source(&path),
            };
            if has_changed {
                remove_bytecode(&path);
                self.pending = Some((path, Instant::now() + QUIET_TIME));
            }
        }
        Ok(())
    }

    /// Watches a directory and those below it. Returns `true` if they contain a source file.
    fn add_directory(&mut self, directory: &Path) -> notify::Result<bool> {
        // The watch comes first, so that a file is either listed or reported.
        if !WATCHES_TREES
            && let Err(error) = self.watcher.watch(directory, RecursiveMode::NonRecursive)
            // A directory may be unreadable, or deleted again by now.
            && fs::read_dir(directory).is_ok()
        {
            return Err(error);
        }
        let mut has_source = false;
        for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
            let path = entry.path();
            has_source |= match entry.file_type().is_ok_and(|kind| kind.is_dir()) {
                true => !is_ignored(&path) && self.add_directory(&path)?,
                false => self.is_source(&path),
            };
        }
        Ok(has_source)
    }

    fn is_source(&self, file: &Path) -> bool {
        let name = file.file_name().unwrap_or_default().to_string_lossy();
        !name.starts_with('.') && self.extensions.iter().any(|extension| name.ends_with(extension))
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
