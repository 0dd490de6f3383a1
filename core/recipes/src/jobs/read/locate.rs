//! Finds the current location of a job, and the reason why an assignment was revoked.
//!
//! The search visits the locations in the order in which jobs move through them. A job only moves
//! backwards by entering `tasks`, so a search that a watch on that znode does not contradict cannot
//! have missed it.

use bytes::Bytes;
use futures::future::{Either, FutureExt, try_join_all};
use pinfold_client::ErrorCode::{NoAuth, NoNode};
use pinfold_client::{Client, Error, Stat};

use crate::base::SyncBoxFuture;
use crate::base::bulk::{self, window};
use crate::base::payload::decode;
use crate::base::znode::none_if_missing;
use crate::jobs::layout::Layout;
use crate::jobs::model::job::{FoundJob, Place};
use crate::jobs::record::starts::StartRecord;
use crate::jobs::record::{Cause, DeadHead, JobHead, JobId};

/// The first pass of [`locate`] that can prove a job to be absent, and can catch one that moves
/// quickly. It sets a watch and does not pace its reads. The earlier passes usually find the job.
const FIRST_EXACT_PASS: u32 = 2;

/// The number of requests that the first pass of [`locate`] has in flight, including its `sync`.
const FIRST_PASS_REQUESTS: usize = 5;

/// The maximum number of workers whose assignments are read concurrently.
const MAX_IN_FLIGHT: usize = 64;

/// The number of workers above which a search spends a round trip to avoid a request for each.
const MAX_PROBED_SINGLY: usize = 8;

/// How a pass of [`locate`] reads a record.
#[derive(Clone, Copy, PartialEq)]
enum Reading {
    /// Reads its stat, and then its data once the connection has room.
    Paced,
    /// Reads only its header, with one request.
    Header,
    /// Reads all of it with one request.
    Exact,
}

/// The location of a job, with the data and stat of its znode.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Location {
    Waiting(Bytes, Stat),
    Assigned { worker: String, data: Bytes, stat: Stat },
    Done(Bytes, Stat),
    Dead(Bytes, Stat),
}

impl Location {
    pub(crate) fn new((place, worker): (Place, String), data: Bytes, stat: Stat) -> Location {
        match place {
            Place::Waiting => Location::Waiting(data, stat),
            Place::Assigned => Location::Assigned { worker, data, stat },
            Place::Done => Location::Done(data, stat),
            Place::Dead => Location::Dead(data, stat),
        }
    }

    pub(crate) fn data(&self) -> &Bytes {
        let (Location::Waiting(data, _)
        | Location::Assigned { data, .. }
        | Location::Done(data, _)
        | Location::Dead(data, _)) = self;
        data
    }

    pub(crate) fn into_record(self) -> (Bytes, Stat) {
        let (Location::Waiting(data, stat)
        | Location::Assigned { data, stat, .. }
        | Location::Done(data, stat)
        | Location::Dead(data, stat)) = self;
        (data, stat)
    }

    pub(crate) fn path(&self, layout: &Layout, job: &JobId) -> String {
        match self {
            Location::Waiting(..) => layout.job(job),
            Location::Assigned { worker, .. } => layout.assignment(worker, job),
            Location::Done(..) => layout.result(job),
            Location::Dead(..) => layout.dead_letter(job),
        }
    }

    /// Decodes the record of the job `id`.
    pub(crate) fn decode(self, id: JobId) -> FoundJob {
        let (place, worker, data, stat) = match self {
            Location::Waiting(data, stat) => (Place::Waiting, String::new(), data, stat),
            Location::Assigned { worker, data, stat } => (Place::Assigned, worker, data, stat),
            Location::Done(data, stat) => (Place::Done, String::new(), data, stat),
            Location::Dead(data, stat) => (Place::Dead, String::new(), data, stat),
        };
        FoundJob::new(id, place, worker, data, stat)
    }
}

impl StartRecord {
    /// Reads a worker's start record and the version of its znode. The record is empty if the
    /// worker has not written one. The request is sent before this function returns.
    pub(crate) fn read(
        client: &Client,
        layout: &Layout,
        worker: &str,
    ) -> impl Future<Output = Result<(StartRecord, i32), Error>> + Send + use<> {
        let pending = client.get(&layout.assignments(worker));
        async move {
            let Some((data, stat)) = none_if_missing(pending.await)? else {
                return Ok((StartRecord::default(), 0));
            };
            Ok((StartRecord::decode(&data, &stat), stat.version))
        }
    }
}

/// Returns the location of a job. Returns `None` if the job was never submitted, or if its result
/// or dead letter has been deleted.
///
/// The search observes all writes that other sessions completed before the call.
///
/// # Errors
/// Returns an error if a read fails.
pub(crate) fn locate<'a>(
    client: &'a Client,
    layout: &'a Layout,
    job: &'a JobId,
) -> SyncBoxFuture<'a, Result<Option<Location>, Error>> {
    search(client, layout, job, Reading::Paced)
}

/// Finds a job like [`locate`], but may leave its payload or its result out of the record.
pub(crate) async fn locate_header(
    client: &Client,
    layout: &Layout,
    job: &JobId,
) -> Result<Option<Location>, Error> {
    let has_pages = bulk::has_head_pages(client, layout.root()).await?;
    search(client, layout, job, if has_pages { Reading::Header } else { Reading::Paced }).await
}

/// Does the work of [`locate`]. `early` applies to the passes before [`FIRST_EXACT_PASS`].
fn search<'a>(
    client: &'a Client,
    layout: &'a Layout,
    job: &'a JobId,
    early: Reading,
) -> SyncBoxFuture<'a, Result<Option<Location>, Error>> {
    Box::pin(async move {
        // The server answers in order, so the reads follow the `sync`.
        let mut synced = Some(client.sync(layout.root()));
        let mut workers = Vec::new();
        let mut pass = 0;
        loop {
            let is_exact = pass >= FIRST_EXACT_PASS;
            let reading = if is_exact { Reading::Exact } else { early };
            if !is_exact && workers.len() > MAX_PROBED_SINGLY {
                workers = possible_holders(client, layout, job, workers).await?;
            }

            let watched = is_exact.then(|| client.exists_watch(&layout.job(job)));
            let is_first_paced = pass == 0 && reading == Reading::Paced;
            let has_room = client.options().in_flight_limit >= FIRST_PASS_REQUESTS;
            let waiting = if is_first_paced && has_room {
                // This read needs no stat first, unless the session has other transfers. It is sent
                // last, so a client with a lower `in_flight_limit` would always reject it.
                Either::Left(bulk::get(client, &layout.job(job)).map(none_if_missing))
            } else {
                Either::Right(read_record(client, layout.job(job), reading))
            };
            let parents = client.get_children(&layout.assign());
            let later = find_after_waiting(client, layout, job, &workers, reading).await;

            if let Some(synced) = synced.take() {
                // A missing root only means that the queue has no jobs.
                none_if_missing(synced.await)?;
            }
            if let Some((data, stat)) = waiting.await? {
                return Ok(Some(Location::Waiting(data, stat)));
            }
            if let Some(found) = later? {
                return Ok(Some(found));
            }

            // The job can move between the reads. It is only known to be missing if it has not
            // returned to the queue during this pass, and the pass has covered every worker.
            let mut listed = none_if_missing(parents.await)?.unwrap_or_default().0;
            if let Some(watched) = watched
                && let (None, mut watch) = watched.await?
                && watch.try_next().is_none()
                && listed.iter().all(|worker| workers.binary_search(worker).is_ok())
            {
                return Ok(None);
            }
            listed.sort_unstable();
            workers = listed;
            pass = pass.saturating_add(1);
        }
    })
}

/// Returns those of `workers` that may have an assignment of `job`.
async fn possible_holders(
    client: &Client,
    layout: &Layout,
    job: &JobId,
    workers: Vec<String>,
) -> Result<Vec<String>, Error> {
    let paths: Vec<_> = workers.iter().map(|worker| layout.assignment(worker, job)).collect();
    // A `multiRead` cannot ask for a stat, but a listing also shows whether a znode exists.
    let listed = workers.into_iter().zip(bulk::list_each(client, &paths).await?);
    let holders = listed.filter(|(_, list)| !list.as_ref().is_err_and(|error| error.is(NoNode)));
    Ok(holders.map(|(worker, _)| worker).collect())
}

/// Looks for a job among the assignments of `workers`, and then for its result or dead letter.
async fn find_after_waiting(
    client: &Client,
    layout: &Layout,
    job: &JobId,
    workers: &[String],
    reading: Reading,
) -> Result<Option<Location>, Error> {
    let mut paths: Vec<_> = workers.iter().map(|worker| layout.assignment(worker, job)).collect();
    paths.extend([layout.result(job), layout.dead_letter(job)]);
    let mut index = 0;
    for paths in paths.chunks(window(client, MAX_IN_FLIGHT).max(2)) {
        let reads = paths.iter().map(|path| read_record(client, path.clone(), reading));
        for read in reads.collect::<Vec<_>>() {
            if let Some((data, stat)) = read.await? {
                return Ok(Some(match workers.get(index) {
                    Some(worker) => Location::Assigned { worker: worker.clone(), data, stat },
                    None if index == workers.len() => Location::Done(data, stat),
                    None => Location::Dead(data, stat),
                }));
            }
            index += 1;
        }
    }
    Ok(None)
}

/// Reads a record. The first request is sent before this function returns.
fn read_record(
    client: &Client,
    path: String,
    reading: Reading,
) -> impl Future<Output = Result<Option<(Bytes, Stat)>, Error>> {
    let stat = match reading {
        Reading::Exact => {
            return client.get(&path).map(none_if_missing).left_future().left_future();
        }
        Reading::Header => return bulk::get_head(client, path).right_future().left_future(),
        Reading::Paced => client.exists(&path),
    };
    Either::Right(async move {
        let Some(stat) = stat.await? else { return Ok(None) };
        none_if_missing(bulk::get_sized(client, &path, &stat).await)
    })
}

/// The result of [`presence`].
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Presence {
    /// The job has provably been deleted or never existed.
    Gone,
    Dead(Stat),
    /// The job has given up its key, although its cancelled handler has not ended yet.
    Repeatable,
    /// The job is elsewhere, or the client may not read it.
    Other,
}

/// Looks for `job`. Unless the job is assigned, this does not read its data.
pub(crate) async fn presence(
    client: &Client,
    layout: &Layout,
    job: &JobId,
) -> Result<Presence, Error> {
    let paths = [layout.job(job), layout.result(job), layout.dead_letter(job)];
    let look = async {
        Ok(match try_join_all(paths.map(|path| client.exists(&path))).await?[..] {
            [.., Some(stat)] => Presence::Dead(stat),
            [None, None, None] => {
                match locate(client, layout, job).await?.map(|found| found.decode(job.clone())) {
                    Some(found) if found.is_deleted() => Presence::Gone,
                    Some(found) if found.place == Place::Dead => Presence::Dead(found.stat),
                    Some(found) if found.is_repeatable() => Presence::Repeatable,
                    Some(_) => Presence::Other,
                    None => Presence::Gone,
                }
            }
            _ => Presence::Other,
        })
    };
    let unreadable = |error: Error| if error.is(NoAuth) { Ok(Presence::Other) } else { Err(error) };
    look.await.or_else(unreadable)
}

/// Finds out why a job was revoked, and returns the cause and the reason.
///
/// This function starts its requests immediately, without waiting for the future to be polled. It
/// looks for the reason in the job's dead letter and in its record in the queue. If neither has a
/// reason, the job has already been reassigned, and we report `Vanished` as the cause.
pub(crate) fn revocation_reason(
    client: &Client,
    layout: &Layout,
    job: &JobId,
) -> impl Future<Output = (Cause, String)> + Send + use<> {
    let dead = bulk::get(client, &layout.dead_letter(job));
    let waiting = bulk::get(client, &layout.job(job));
    async move {
        if let Ok((data, _)) = dead.await
            && let Ok((head, _)) = decode::<DeadHead>(&data)
        {
            return (head.cause, head.reason);
        }
        if let Ok((data, _)) = waiting.await
            && let Ok((head, _)) = decode::<JobHead>(&data)
            && let Some(last) = head.history.last_failure
        {
            return (last.cause, last.reason);
        }
        (Cause::Vanished, "the job is no longer assigned to this worker".to_owned())
    }
}
