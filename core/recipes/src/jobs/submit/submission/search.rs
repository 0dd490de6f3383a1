//! The search for a job by its submission ID.

use std::collections::{HashMap, HashSet};
use std::ops::{ControlFlow, Range};

use pinfold_client::ErrorCode::NoAuth;
use pinfold_client::{Client, Error};

use crate::base::payload::decode;
use crate::base::znode::none_if_unreadable;
use crate::jobs::layout::Layout;
use crate::jobs::layout::listing::Listing;
use crate::jobs::model::job::PLACES;
use crate::jobs::read::scan::{MAX_IN_FLIGHT, Scan};
use crate::jobs::record::call_receipt::receipt_of;
use crate::jobs::record::{IdHead, JobId};

/// The number of jobs that are listed in one request.
const PAGE_LEN: u16 = 256;

/// Searches for the job with the submission ID `id`, which was created at `zxid` or later.
///
/// # Errors
/// Returns `NO_AUTH` if the job may be one that the client cannot read. Returns `CONNECTION_LOSS`,
/// so that the caller retries, if the job may have been missed while it moved.
pub(crate) async fn find(
    client: &Client,
    layout: &Layout,
    id: &str,
    zxid: i64,
) -> Result<Option<JobId>, Error> {
    let found = find_all(client, layout, [id].into(), zxid, |id| Some(id), false).await?;
    Ok(found.into_values().next())
}

/// Searches like [`find`] for the jobs that were submitted with the receipts `names`.
///
/// After a cancellation, a handler can submit a job again under the same name. If `may_repeat` is
/// set, the search therefore continues to the newest job.
pub(crate) async fn find_by_receipt(
    client: &Client,
    layout: &Layout,
    names: HashSet<&str>,
    zxid: i64,
    may_repeat: bool,
) -> Result<HashMap<String, JobId>, Error> {
    if names.is_empty() {
        Ok(HashMap::new())
    } else {
        find_all(client, layout, names, zxid, receipt_of, may_repeat).await
    }
}

/// Searches for the jobs whose submission IDs `name_of` maps to one of the `wanted` names.
async fn find_all(
    client: &Client,
    layout: &Layout,
    wanted: HashSet<&str>,
    zxid: i64,
    name_of: fn(&str) -> Option<&str>,
    may_repeat: bool,
) -> Result<HashMap<String, JobId>, Error> {
    client.sync(layout.root()).await?;
    let mut floor = 0;
    for parent in [layout.jobs(), layout.results(), layout.dead()] {
        floor = raise_floor(client, parent, floor, zxid).await?;
    }
    let mut found = HashMap::new();
    let visit = |job: &JobId, id: &str| {
        if let Some(name) = name_of(id).filter(|name| wanted.contains(*name)) {
            found.insert(name.to_owned(), job.clone());
        }
        let is_complete = found.len() == wanted.len() && !may_repeat;
        if is_complete { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    };
    match visit_jobs(client, layout, floor..u64::MAX, visit).await?.gap {
        Some(gap) if found.len() < wanted.len() || (may_repeat && !gap.is(NoAuth)) => Err(gap),
        _ => Ok(found),
    }
}

/// Returns a lower bound, at least `floor`, on the numbers of the jobs created at `zxid` or later.
/// A child of `parent` that is older than `zxid` has a lower number than all of those.
async fn raise_floor(client: &Client, parent: String, floor: u64, zxid: i64) -> Result<u64, Error> {
    let mut listing = Listing::descending(parent.clone(), PAGE_LEN);
    while let Some(jobs) = none_if_unreadable(listing.next(client).await)?.flatten()
        && let Some(job) = jobs.last().map(|job| job.expand())
        && job.sequence() >= floor
    {
        let stat = none_if_unreadable(client.exists(&format!("{parent}/{job}")).await)?.flatten();
        if stat.is_some_and(|stat| stat.czxid < zxid) {
            return Ok(job.sequence() + 1);
        }
    }
    Ok(floor)
}

/// The outcome of [`visit_jobs`].
pub(super) struct Visit {
    /// The number of jobs that have been read.
    pub(super) count: u64,
    /// The reason why a job may have been missed, if there is one.
    pub(super) gap: Option<Error>,
}

/// Calls `visit` with each job in `numbers` and its submission ID, until it returns `Break`. The
/// caller must `sync` first.
pub(super) async fn visit_jobs(
    client: &Client,
    layout: &Layout,
    numbers: Range<u64>,
    mut visit: impl FnMut(&JobId, &str) -> ControlFlow<()> + Send,
) -> Result<Visit, Error> {
    let mut scan = Scan::new(client, layout, &PLACES).within(numbers).page_len(PAGE_LEN);
    let mut count = 0;
    'pages: while let Some(page) = scan.next_page().await? {
        for batch in page.chunks(MAX_IN_FLIGHT) {
            for (job, found) in scan.read(batch).await? {
                count += 1;
                let head = decode::<IdHead>(&found.into_record().0);
                if head.is_ok_and(|(head, _)| visit(&job, &head.id).is_break()) {
                    break 'pages;
                }
            }
        }
    }
    let unreadable = scan.unreadable().cloned();
    Ok(Visit { count, gap: unreadable.or(scan.finish().err()) })
}
