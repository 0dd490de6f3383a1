//! Tests the promise of docs/servers/security.md: a team that has only a password creates no znode
//! in which an anonymous client can do more than in its parent.
//!
//! Set `PINFOLD_ACL_SEEDS=FIRST..END` to run other seeds.

use std::collections::BTreeSet;

use fastrand::Rng;
use futures::future::join_all;
use pinfold_client::ErrorCode::NoNode;
use pinfold_client::{Acl, AddWatchMode, Client, CreateMode, EventKind, Options, Perms};
use pinfold_recipes::TaskOptions;
use pinfold_recipes::app::{App, AttemptError, Handlers, Task};
use tokio::sync::oneshot;

use super::{Handles, use_data_recipes, use_job_recipes, use_synchronization_recipes};
use crate::fixture::{Fixture, log_in};

#[derive(Clone, Copy, Debug)]
enum Program {
    Synchronization,
    Data,
    Jobs,
    App,
}

#[derive(Clone, Copy, Debug)]
enum Chroot {
    None,
    Existing,
    Missing,
}

/// The place of one program in the tree.
#[derive(Debug)]
struct Site {
    program: Program,
    /// The existing znode below which the program creates all of its own.
    parent: String,
    /// The permissions of `world:anyone` on `parent`.
    public: i32,
    chroot: String,
    /// The parent of the program's recipes, relative to the chroot.
    path: String,
    /// Whether an App starts its worker before its first submit has created the queue.
    is_worker_first: bool,
}

impl Site {
    /// Creates the site's parent below `top`, which gets an ACL of its own.
    async fn build(
        owner: &Client,
        rng: &mut Rng,
        top: String,
        program: Program,
        chroot: Chroot,
    ) -> Site {
        let parent = format!("{top}/team");
        let public = program.choose_public_permissions(rng);
        for (path, public) in [(&top, rng.i32(0..=Perms::ALL)), (&parent, public)] {
            let mut acl = Acl::creator_all();
            acl.extend((public != 0).then(|| Acl::new(public, "world", "anyone")));
            acl.extend(rng.bool().then(|| Acl::new(Perms::READ, "digest", "support:aGFzaA==")));
            owner.create(path, "", CreateMode::Persistent, &acl).await.unwrap();
        }
        let chroot = match chroot {
            Chroot::None => String::new(),
            Chroot::Existing => {
                if rng.bool() {
                    top
                } else {
                    parent.clone()
                }
            }
            Chroot::Missing => format!("{parent}{}", "/chroot".repeat(rng.usize(1..=2))),
        };
        let existing = parent.strip_prefix(&chroot).unwrap_or_default();
        let path = format!("{existing}{}", "/new".repeat(rng.usize(0..=2)));
        Site { program, parent, public, chroot, path, is_worker_first: rng.bool() }
    }

    async fn run_program(&self, hosts: &str) -> Handles {
        let client = log_in(&format!("{hosts}{}", self.chroot), "shop").await;
        match self.program {
            Program::Synchronization => use_synchronization_recipes(&client, &self.path).await,
            Program::Data => use_data_recipes(&client, &self.path).await,
            Program::Jobs => use_job_recipes(&client, &client, &client, &self.path).await,
            Program::App => use_app(client.options(), &self.path, self.is_worker_first).await,
        }
    }

    /// Runs the program, and checks each znode that it has created.
    async fn check(&self, fixture: &Fixture, owner: &Client, seed: u64) {
        let anonymous = fixture.client().await;
        let mode = AddWatchMode::PersistentRecursive;
        // The anonymous client is notified of the readable znodes, however briefly they exist.
        let mut leaked = anonymous.add_watch("/", mode).await.unwrap();
        let mut seen = owner.add_watch(&self.parent, mode).await.unwrap();
        let _handles = self.run_program(&fixture.hosts).await;
        for client in [owner, &anonymous] {
            client.sync("/").await.unwrap();
        }

        let events = std::iter::from_fn(|| seen.try_next());
        let created = events.filter(|event| event.kind == EventKind::Created);
        let created: BTreeSet<String> = created.map(|event| event.path).collect();
        assert!(created.len() >= 10, "seed {seed}: {self:?} created only {created:?}");
        for path in &created {
            let Some(own) = public_permissions(owner, path).await else { continue };
            let parent = public_permissions(owner, path.rsplit_once('/').unwrap().0).await;
            let gained = own & !parent.unwrap_or(self.public);
            assert_eq!(gained, 0, "seed {seed}: {path} is more open than its parent in {self:?}");
        }
        if self.public & Perms::READ == 0 {
            let leak =
                std::iter::from_fn(|| leaked.try_next()).find(|it| created.contains(&it.path));
            assert!(leak.is_none(), "seed {seed}: {leak:?} in {self:?}");
        }
    }
}

impl Program {
    /// Returns permissions for everyone, other than those that make new children open on purpose.
    fn choose_public_permissions(self, rng: &mut Rng) -> i32 {
        let opening = match self {
            Program::Synchronization | Program::Data => Perms::CREATE,
            Program::Jobs | Program::App => Perms::CREATE | Perms::READ,
        };
        loop {
            let any = rng.i32(0..=Perms::ALL);
            let public = rng.choice([0, Perms::READ, any]).unwrap();
            if public & opening != opening {
                return public;
            }
        }
    }
}

/// Returns the permissions of an anonymous client, or `None` if the znode has been deleted.
async fn public_permissions(owner: &Client, path: &str) -> Option<i32> {
    let acl = match owner.get_acl(path).await {
        Err(error) if error.is(NoNode) => return None,
        read => read.unwrap().0,
    };
    let public = acl.iter().filter(|entry| entry.id.scheme == "world");
    Some(public.fold(0, |perms, entry| perms | entry.perms))
}

/// Runs a job with a key, a job that depends on it, and a job that fails.
async fn use_app(options: &Options, parent: &str, is_worker_first: bool) -> Handles {
    const DIVIDE: Task<(u32,), u32> = Task::new("divide");
    let app =
        App::builder(format!("{parent}/app")).client_options(options.clone()).build().unwrap();
    let handlers = Handlers::new().task(DIVIDE, async |_, (divisor,)| {
        6_u32.checked_div(divisor).ok_or_else(|| AttemptError::from("division by zero"))
    });
    let (stop, stopped) = oneshot::channel::<()>();
    let worker = app.clone();
    let work = async move { worker.work_until(handlers, 2, async { drop(stopped.await) }).await };
    let first = app.submit_with(DIVIDE, (2,), TaskOptions::new().key("first"));
    let first = if is_worker_first {
        tokio::spawn(work);
        first.await.unwrap()
    } else {
        let first = first.await.unwrap();
        tokio::spawn(work);
        first
    };
    let second = app.submit_with(DIVIDE, (3,), TaskOptions::new().after([first.id().as_str()]));
    assert_eq!(second.await.unwrap().result().await.unwrap(), 2);
    let failing = app.submit_with(DIVIDE, (0,), TaskOptions::new().max_attempts(1));
    failing.await.unwrap().result().await.unwrap_err();
    vec![Box::new(stop)]
}

#[tokio::test]
async fn anonymous_client_can_do_no_more_in_a_new_znode_than_in_its_parent() {
    let seeds = std::env::var("PINFOLD_ACL_SEEDS").unwrap_or_else(|_| "0..1".to_owned());
    let (first, end) = seeds.split_once("..").expect("PINFOLD_ACL_SEEDS must be FIRST..END");
    for seed in first.parse().unwrap()..end.parse().unwrap() {
        let fixture = Fixture::embedded();
        let owner = log_in(&fixture.hosts, "shop").await;
        let mut rng = Rng::with_seed(seed);
        let mut sites = Vec::new();
        for program in [Program::Synchronization, Program::Data, Program::Jobs, Program::App] {
            for chroot in [Chroot::None, Chroot::Existing, Chroot::Missing] {
                let top = format!("/site-{}", sites.len());
                sites.push(Site::build(&owner, &mut rng, top, program, chroot).await);
            }
        }
        join_all(sites.iter().map(|site| Box::pin(site.check(&fixture, &owner, seed)))).await;
    }
}
