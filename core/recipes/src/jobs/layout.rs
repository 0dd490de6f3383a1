//! The znode paths of a task queue, and the parser for those paths.
//!
//! ```text
//! <root>/master/c-<guid>-<seq>   ephemeral sequential: master candidates; the lowest one leads
//! <root>/workers/<id>            ephemeral: the capacity and abilities of a live worker
//! <root>/tasks/t-<seq>           persistent sequential: a waiting job
//! <root>/assign/<id>             persistent: the record of which jobs the worker has started
//! <root>/assign/<id>/t-<seq>     persistent: a job assigned to a worker, including its payload
//! <root>/results/t-<seq>         persistent: the result of a completed job
//! <root>/dead/t-<seq>            persistent: a dead letter, including the failure reason
//! <root>/progress/t-<seq>        persistent: the latest progress; deleted when the job finishes
//! <root>/keys/<key>              persistent: maps an idempotence key to its job
//! <root>/keys/<key>/m-<guid>     ephemeral: guards a pending write to the key
//! <root>/submitters/m-<guid>     ephemeral: its version counts a submitter's applied requests
//! <root>/receipts/t-<seq>/<name> persistent: a job that this one has submitted with `submit_once`
//! <root>/outbox/receipts/<period>/<second>/<rest>
//!                                persistent: an outbox row that has been submitted, by its ID
//! <root>/outbox/id               persistent: the random ID to which the outbox tables are bound
//! <root>/outbox/relays/<table>   persistent: the election among the relays of an outbox
//! <root>/schedules/<name>        persistent: a schedule; the first one creates the parent
//! <root>/retired/<name>          persistent: the state of a schedule that is no longer declared
//! <root>/limits/<period>-<key>   persistent: a limit key's recent starts, under a parent that the
//!                                first one creates
//! <root>/paused                  persistent: pauses the queue while it exists
//! <root>/functions/paused-<name> persistent: pauses one task while it exists
//! <root>/functions/limit-<name>  persistent: the limit on one task
//! <root>/aliases                 persistent: the former names of an App's tasks
//! <root>/retention               persistent: how long each App keeps the records of its tasks
//! <root>/versions/<digest>       persistent: what one version of an App declares
//! <root>/versions/<digest>/m-<guid>
//!                                ephemeral: a running worker of that version
//! <root>/resting/<id>            persistent: pauses one worker while it exists
//! <root>/keep-ids                persistent: makes replays keep IDs once there is a workflow
//! ```
//! A job keeps its name as it moves. At any zxid, it is under exactly one of `tasks`, `assign`,
//! `results` and `dead`. A stored queue can also have the unused znodes `scout` and `standby`, so
//! these names are reserved.
//!
//! A job can be assigned several times, and each assignment recreates its znode. If every such
//! znode started at version 0, a version check could not tell two assignments apart. Each job
//! record therefore counts its `assignments`, and the znode starts at a version that is derived
//! from that count. The server then rejects an operation that was meant for one of the previous
//! assignments, even if the same worker holds the job again.

pub(crate) mod acl;
mod creator;
pub(crate) mod identity;
pub(crate) mod listing;
pub(crate) mod names;

use std::sync::Arc;

use percent_encoding::percent_decode_str;
use pinfold_client::ErrorCode::{NoAuth, NoNode};
use pinfold_client::{Client, Error};

use self::acl::QueueAcl;
pub(crate) use self::creator::Creator;
use crate::base::SyncBoxFuture;
use crate::jobs::record::JobId;
use crate::jobs::record::row_id::RowId;
use crate::jobs::record::task_control::Setting;

/// Builds the znode paths of one task queue.
#[derive(Clone, Debug)]
pub(crate) struct Layout {
    /// The root path without a trailing slash. Empty if the root is `/`.
    root: Arc<str>,
    acl: Arc<QueueAcl>,
    /// See [`Layout::for_outcome`].
    is_for_outcome: bool,
}

/// The role of a znode under the queue's root.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum QueueNode {
    Worker(String),
    Job(JobId),
    /// The parent znode of a worker's assignments.
    Assignments(String),
    Assignment(String, JobId),
    Result(JobId),
    Dead(JobId),
    Progress(JobId),
    Paused,
    /// The marker znode that pauses a worker.
    PausedWorker(String),
    /// The pause marker or the limit of the task with this name.
    Control(String),
}

impl Layout {
    pub(crate) fn new(root: &str) -> Layout {
        Layout {
            root: root.trim_end_matches('/').into(),
            acl: Arc::default(),
            is_for_outcome: false,
        }
    }

    /// Returns the root as a valid ZooKeeper path.
    pub(crate) fn root(&self) -> &str {
        if self.root.is_empty() { "/" } else { &self.root }
    }

    /// Appends `names` to the root. Every job needs several paths, and this allocates only once.
    fn path(&self, names: &[&str]) -> String {
        let length = names.iter().map(|name| 1 + name.len()).sum::<usize>();
        let mut path = String::with_capacity(self.root.len() + length);
        path.push_str(&self.root);
        for name in names {
            path.push('/');
            path.push_str(name);
        }
        path
    }

    /// Returns the part of `path` below the root's child `parent`.
    fn strip_parent<'a>(&self, path: &'a str, parent: &str) -> Option<&'a str> {
        path.strip_prefix(&*self.root)?.strip_prefix('/')?.strip_prefix(parent)?.strip_prefix('/')
    }

    pub(crate) fn master(&self) -> String {
        self.path(&[names::MASTER])
    }

    pub(crate) fn workers(&self) -> String {
        self.path(&[names::WORKERS])
    }

    pub(crate) fn worker(&self, worker: &str) -> String {
        self.path(&[names::WORKERS, worker])
    }

    pub(crate) fn jobs(&self) -> String {
        self.path(&[names::JOBS])
    }

    pub(crate) fn job(&self, job: &JobId) -> String {
        self.path(&[names::JOBS, job.as_str()])
    }

    pub(crate) fn assign(&self) -> String {
        self.path(&[names::ASSIGN])
    }

    pub(crate) fn assignments(&self, worker: &str) -> String {
        self.path(&[names::ASSIGN, worker])
    }

    pub(crate) fn assignment(&self, worker: &str, job: &JobId) -> String {
        self.path(&[names::ASSIGN, worker, job.as_str()])
    }

    pub(crate) fn results(&self) -> String {
        self.path(&[names::RESULTS])
    }

    pub(crate) fn result(&self, job: &JobId) -> String {
        self.path(&[names::RESULTS, job.as_str()])
    }

    pub(crate) fn dead(&self) -> String {
        self.path(&[names::DEAD])
    }

    pub(crate) fn dead_letter(&self, job: &JobId) -> String {
        self.path(&[names::DEAD, job.as_str()])
    }

    pub(crate) fn progress(&self) -> String {
        self.path(&[names::PROGRESS])
    }

    pub(crate) fn progress_of(&self, job: &JobId) -> String {
        self.path(&[names::PROGRESS, job.as_str()])
    }

    pub(crate) fn keys(&self) -> String {
        self.path(&[names::KEYS])
    }

    /// Returns the path of an idempotence key.
    pub(crate) fn key(&self, key: &str) -> String {
        append_key(self.path(&[names::KEYS, ""]), key)
    }

    pub(crate) fn submitters(&self) -> String {
        self.path(&[names::SUBMITTERS])
    }

    pub(crate) fn receipts(&self) -> String {
        self.path(&[names::RECEIPTS])
    }

    pub(crate) fn receipts_of(&self, job: &JobId) -> String {
        self.path(&[names::RECEIPTS, job.as_str()])
    }

    /// Returns the path of a receipt, whose name starts with the ID of the submitting job.
    pub(crate) fn receipt(&self, name: &str) -> String {
        self.path(&[names::RECEIPTS, name])
    }

    /// Returns the job whose receipts are stored under `path`.
    pub(crate) fn parse_receipts_path(&self, path: &str) -> Option<JobId> {
        JobId::parse(self.strip_parent(path, names::RECEIPTS)?)
    }

    /// Returns the name of the receipt at `path`.
    pub(crate) fn parse_receipt_path<'a>(&self, path: &'a str) -> Option<&'a str> {
        self.strip_parent(path, names::RECEIPTS).filter(|name| name.contains('/'))
    }

    pub(crate) fn outbox(&self) -> String {
        self.path(&[names::OUTBOX])
    }

    pub(crate) fn outbox_id(&self) -> String {
        self.path(&[names::OUTBOX, "id"])
    }

    pub(crate) fn row_receipts(&self) -> String {
        self.path(&[names::OUTBOX, "receipts"])
    }

    pub(crate) fn row_receipt(&self, id: &RowId) -> String {
        let [period, second, rest] = id.parts();
        self.path(&[names::OUTBOX, "receipts", period, second, rest])
    }

    pub(crate) fn relays(&self, table: &str) -> String {
        append_key(self.path(&[names::OUTBOX, "relays", ""]), table)
    }

    pub(crate) fn retired(&self) -> String {
        self.path(&[names::RETIRED])
    }

    pub(crate) fn retired_schedule(&self, name: &str) -> String {
        self.path(&[names::RETIRED, name])
    }

    pub(crate) fn limits(&self) -> String {
        self.path(&[names::LIMITS])
    }

    /// Returns the path of the recent starts that count against a limit key for one period.
    pub(crate) fn window(&self, key: &str, period_ms: u64) -> String {
        append_key(format!("{}/{}/{period_ms}-", self.root, names::LIMITS), key)
    }

    /// Returns the limit key whose recent starts are stored at `path`.
    pub(crate) fn parse_window_path(&self, path: &str) -> Option<String> {
        parse_key(self.strip_parent(path, names::LIMITS)?.split_once('-')?.1)
    }

    pub(crate) fn controls(&self) -> String {
        self.path(&[names::CONTROLS])
    }

    /// Returns the path of a setting of the task `name`.
    pub(crate) fn control(&self, name: &str, setting: Setting) -> String {
        let prefix = match setting {
            Setting::Paused => "paused-",
            Setting::Limit => "limit-",
        };
        append_key(self.path(&[names::CONTROLS, prefix]), name)
    }

    pub(crate) fn aliases(&self) -> String {
        self.path(&[names::ALIASES])
    }

    pub(crate) fn retention(&self) -> String {
        self.path(&[names::RETENTION])
    }

    pub(crate) fn versions(&self) -> String {
        self.path(&[names::VERSIONS])
    }

    pub(crate) fn version(&self, digest: &str) -> String {
        self.path(&[names::VERSIONS, digest])
    }

    pub(crate) fn schedules(&self) -> String {
        self.path(&[names::SCHEDULES])
    }

    pub(crate) fn schedule(&self, name: &str) -> String {
        self.path(&[names::SCHEDULES, name])
    }

    pub(crate) fn paused(&self) -> String {
        self.path(&[names::PAUSED])
    }

    pub(crate) fn keep_ids(&self) -> String {
        self.path(&[names::KEEP_IDS])
    }

    pub(crate) fn paused_workers(&self) -> String {
        self.path(&[names::RESTING])
    }

    pub(crate) fn paused_worker(&self, worker: &str) -> String {
        self.path(&[names::RESTING, worker])
    }

    /// Returns the role of the znode at `path`, or `None` for the fixed parent znodes and for
    /// unrelated znodes.
    pub(crate) fn parse_path(&self, path: &str) -> Option<QueueNode> {
        let rest = path.strip_prefix(&*self.root)?.strip_prefix('/')?;
        if rest == names::PAUSED {
            return Some(QueueNode::Paused);
        }
        let (parent, rest) = rest.split_once('/')?;
        let job = |name: &str| JobId::parse(name);
        match parent {
            names::WORKERS if !rest.contains('/') => Some(QueueNode::Worker(rest.to_owned())),
            names::RESTING if !rest.contains('/') => Some(QueueNode::PausedWorker(rest.to_owned())),
            names::CONTROLS => Some(QueueNode::Control(parse_setting_name(rest)?.0)),
            names::JOBS => Some(QueueNode::Job(job(rest)?)),
            names::RESULTS => Some(QueueNode::Result(job(rest)?)),
            names::DEAD => Some(QueueNode::Dead(job(rest)?)),
            names::PROGRESS => Some(QueueNode::Progress(job(rest)?)),
            names::ASSIGN => match rest.split_once('/') {
                None => Some(QueueNode::Assignments(rest.to_owned())),
                Some((worker, name)) => Some(QueueNode::Assignment(worker.to_owned(), job(name)?)),
            },
            _ => None,
        }
    }

    /// Creates the root, its ancestors and the queue's parent znodes if they do not exist.
    pub(crate) fn prepare<'a>(
        &'a self,
        client: &'a Client,
    ) -> SyncBoxFuture<'a, Result<(), Error>> {
        Box::pin(async move {
            self.expire_acl();
            let listing = client.get_children(self.root());
            let creator = self.creator(client).await?;
            let existing: Vec<String> = match listing.await {
                Ok((names, _)) => names.iter().map(|name| self.path(&[name])).collect(),
                Err(error) if error.is(NoNode) => {
                    creator.create_missing_path(client, self.root()).await?;
                    Vec::new()
                }
                Err(error) if error.is(NoAuth) => {
                    // This fails if the server hides the root, whose ACL the parents could not
                    // inherit.
                    creator.create_path(client, self.root()).await?;
                    Vec::new()
                }
                Err(error) => return Err(error),
            };

            // If the root was missing, another client may have created it with an ACL.
            let creator = self.creator(client).await?;
            // `Numbering` relies on `tasks` being older than `assign`, `results` and `dead`.
            let mut parents = vec![
                self.master(),
                self.workers(),
                self.jobs(),
                self.assign(),
                self.results(),
                self.dead(),
                self.progress(),
                self.keys(),
                self.submitters(),
            ];
            parents.retain(|parent| !existing.contains(parent));
            creator.ensure_znodes(client, &parents).await
        })
    }

    /// Creates the parent znode of a worker's assignments if it does not exist.
    pub(crate) async fn prepare_assignments(
        &self,
        client: &Client,
        worker: &str,
    ) -> Result<(), Error> {
        self.creator(client).await?.ensure_znodes(client, &[self.assignments(worker)]).await
    }
}

/// Appends a key to a path. Characters that are not safe in a znode name are percent-encoded.
fn append_key(mut path: String, key: &str) -> String {
    for c in key.chars() {
        // ZooKeeper rejects characters above U+FFFF in a path.
        let is_letter = c.is_alphanumeric() && c <= '\u{ffff}';
        let is_plain = is_letter || matches!(c, '-' | '_' | ':' | '@' | '+');
        if is_plain {
            path.push(c);
        } else {
            let mut bytes = [0; 4];
            for byte in c.encode_utf8(&mut bytes).bytes() {
                path.push_str(&format!("%{byte:02x}"));
            }
        }
    }
    path
}

/// Reverses [`append_key`]. Returns `None` for a name that it cannot have produced.
fn parse_key(name: &str) -> Option<String> {
    let key = percent_decode_str(name).decode_utf8().ok()?.into_owned();
    (!key.is_empty() && append_key(String::new(), &key) == name).then_some(key)
}

/// Returns the task and the setting that a child of [`Layout::controls`] stands for.
pub(crate) fn parse_setting_name(name: &str) -> Option<(String, Setting)> {
    match name.split_once('-')? {
        ("paused", task) => Some((parse_key(task)?, Setting::Paused)),
        ("limit", task) => Some((parse_key(task)?, Setting::Limit)),
        _ => None,
    }
}

/// The kind of record that a finished job has: a result or a dead letter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum RecordKind {
    Done,
    Dead,
}

impl RecordKind {
    pub(crate) fn parent_path(self, layout: &Layout) -> String {
        match self {
            RecordKind::Done => layout.results(),
            RecordKind::Dead => layout.dead(),
        }
    }

    pub(crate) fn path(self, layout: &Layout, job: &JobId) -> String {
        match self {
            RecordKind::Done => layout.result(job),
            RecordKind::Dead => layout.dead_letter(job),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn built_paths_parse_back_to_their_nodes() {
        for root in ["/", "/app", "/deep/app/"] {
            let layout = Layout::new(root);
            let job = JobId::parse("t-0000000007").expect("valid job ID");
            let node = |path: String| layout.parse_path(&path);
            assert_eq!(node(layout.worker("w1")), Some(QueueNode::Worker("w1".into())));
            assert_eq!(node(layout.job(&job)), Some(QueueNode::Job(job.clone())));
            assert_eq!(node(layout.assignments("w1")), Some(QueueNode::Assignments("w1".into())));
            assert_eq!(node(layout.progress_of(&job)), Some(QueueNode::Progress(job.clone())));
            assert_eq!(node(layout.paused()), Some(QueueNode::Paused));
            assert_eq!(
                node(layout.paused_worker("w1")),
                Some(QueueNode::PausedWorker("w1".into()))
            );
            let assignment = QueueNode::Assignment("w1".into(), job.clone());
            assert_eq!(node(layout.assignment("w1", &job)), Some(assignment));
            assert_eq!(node(layout.result(&job)), Some(QueueNode::Result(job.clone())));
            assert_eq!(node(layout.dead_letter(&job)), Some(QueueNode::Dead(job.clone())));
            assert_eq!(node(layout.jobs()), None);
            let name = "mail.send-100%/\u{1f600}";
            for setting in [Setting::Paused, Setting::Limit] {
                let task = QueueNode::Control(name.into());
                assert_eq!(node(layout.control(name, setting)), Some(task));
            }
            assert_eq!(layout.parse_window_path(&layout.window(name, 5)).as_deref(), Some(name));
        }
    }

    #[test]
    fn unrelated_paths_do_not_parse() {
        let layout = Layout::new("/app");
        for path in
            ["/app", "/app/tasks/x", "/app/tasks/t-1/y", "/other/tasks/t-1", "/apps/tasks/t-1"]
        {
            assert_eq!(layout.parse_path(path), None, "{path}");
        }
    }

    #[test]
    fn paths_keep_their_stored_form() {
        let layout = Layout::new("/app");
        let job = JobId::from_sequence(7);
        let row = RowId::parse("0123456789abcdef0123456789abcdef").expect("valid row ID");
        for (path, stored) in [
            (layout.master(), "/app/master"),
            (layout.worker("w1"), "/app/workers/w1"),
            (layout.job(&job), "/app/tasks/t-0000000007"),
            (layout.assignment("w1", &job), "/app/assign/w1/t-0000000007"),
            (layout.result(&job), "/app/results/t-0000000007"),
            (layout.dead_letter(&job), "/app/dead/t-0000000007"),
            (layout.progress_of(&job), "/app/progress/t-0000000007"),
            (layout.key("é-_:@+./"), "/app/keys/é-_:@+%2e%2f"),
            (layout.submitters(), "/app/submitters"),
            (layout.receipts_of(&job), "/app/receipts/t-0000000007"),
            (layout.row_receipt(&row), "/app/outbox/receipts/01234/567/89abcdef0123456789abcdef"),
            (layout.outbox_id(), "/app/outbox/id"),
            (layout.relays("jobs"), "/app/outbox/relays/jobs"),
            (layout.schedule("nightly"), "/app/schedules/nightly"),
            (layout.window("acme", 500), "/app/limits/500-acme"),
            (layout.paused(), "/app/paused"),
            (layout.control("resize", Setting::Paused), "/app/functions/paused-resize"),
            (layout.control("resize", Setting::Limit), "/app/functions/limit-resize"),
            (layout.aliases(), "/app/aliases"),
            (layout.retention(), "/app/retention"),
            (layout.version("0a"), "/app/versions/0a"),
            (layout.paused_worker("w1"), "/app/resting/w1"),
            (layout.keep_ids(), "/app/keep-ids"),
        ] {
            assert_eq!(path, stored);
        }
    }
}
