//! A workload that follows a changing tree and a group, and the work of the distant client.

use std::time::Duration;

use bytes::Bytes;
use pinfold_client::{Acl, CreateMode, Error, SessionState};
use pinfold_recipes::{Counter, Group, Lock, TreeCache, ensure_path};
use tokio::time::sleep;

use super::{User, Waiting};
use crate::Random;
use crate::checks::recipes::PARTITIONED;
use crate::checks::recipes::caches::{BUSY, CACHED, check_group, check_tree};
use crate::checks::recipes::counter::COUNTER;
use crate::world::phase::Phase;

/// A tree that takes the distant client longer to load than its session timeout.
const LARGE: &str = "/large";
const LARGE_ZNODES: usize = 20;
const LARGE_ZNODE_BYTES: usize = 8_000;
/// The time that the servers get to recover from the last fault.
const RECOVERY: Duration = Duration::from_secs(6);

/// Creates, changes and deletes the children of [`CACHED`]. Once the faults have ended, keeps
/// changing [`BUSY`] instead.
pub(super) async fn change((mut user, mut random): (User, Random)) {
    let acl = Acl::open_unsafe();
    while !user.phase.is_closing() {
        let (path, pause_ms) = if user.phase.is_busy() {
            (format!("{CACHED}/{}", random.below(4)), random.below(600))
        } else {
            (BUSY.to_owned(), 30)
        };
        // The caches are compared with the log, so the outcomes do not matter here.
        let is_deleted = path != BUSY && random.one_in(2);
        if is_deleted {
            drop(user.client.delete(&path, -1));
        }
        if !(is_deleted && random.one_in(2))
            && user.client.set(&path, "set", -1).await.is_err()
            && user.client.create(&path, "new", CreateMode::Persistent, &acl).await.is_err()
        {
            drop(user.client.create(CACHED, "", CreateMode::Persistent, &acl).await);
        }
        user.renew().await;
        sleep(Duration::from_millis(pause_ms)).await;
    }
}

/// Follows the tree and the partitioner's group through all faults, and checks them at the end.
pub(super) async fn follow((user, _): (User, Random)) {
    let group = format!("{PARTITIONED}/members");
    let cache = TreeCache::start(user.client.clone(), CACHED, None).expect("the path is valid");
    let members = Group::new(user.client.clone(), &group).watch().expect("the path is valid");
    user.phase.reached(Phase::Closing).await;
    user.check(|checks| {
        check_tree(&cache, checks.model.state())?;
        check_group(&group, &members.now(), checks.model.state())
    });
}

/// Checks that the slow link of `distant` costs it no lock, and that `nearby` cannot starve it.
pub(super) async fn work_from_afar(distant: User, nearby: User) {
    distant.finishing().await;
    sleep(RECOVERY).await;
    let _waiting = Waiting::begin(&distant.recorder, "the distant client's load and addition");
    while load_under_a_lock(&distant, &nearby).await.is_err() {
        sleep(Duration::from_millis(200)).await;
    }
    let [far, near] = [&distant, &nearby].map(|user| Counter::new(user.client.clone(), COUNTER));
    let overtake = async {
        loop {
            drop(near.add(0).await);
            sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::select! {
        biased;
        _ = far.add(0) => {}
        () = overtake => {}
    }
}

async fn load_under_a_lock(distant: &User, nearby: &User) -> Result<(), Error> {
    let writer = nearby.client.living();
    ensure_path(&writer, LARGE).await?;
    for index in 0..LARGE_ZNODES {
        let (path, data) = (format!("{LARGE}/{index}"), vec![0xff; LARGE_ZNODE_BYTES]);
        drop(writer.create(&path, data, CreateMode::Persistent, &Acl::open_unsafe()));
    }
    writer.sync(LARGE).await?;
    let client = distant.client.living();
    let hold = Lock::new(client.clone(), "/distant").acquire(Bytes::new()).await?;
    let (cache, mut states) = (TreeCache::start(client.clone(), LARGE, None)?, client.states());
    tokio::select! {
        biased;
        // A server can still be recovering, in which case the link is not to blame for a loss.
        _ = states.wait_for(|state| *state != SessionState::Connected) => {}
        reason = hold.lost() => {
            distant.report(format!("the distant client lost its lock while loading: {reason}"));
        }
        _ = cache.filled() => {}
    }
    Ok(())
}
