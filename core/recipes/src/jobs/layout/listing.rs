//! Lists the jobs under one parent znode in pages.
//!
//! A queue can keep millions of records. Listing them in one request would hold up the server's
//! other clients, and would take the memory of all names. A server that cannot list in pages
//! returns all names at once, and the listing then serves its pages from that reply.

use std::collections::VecDeque;

use pinfold_client::{Client, Error, Stat};

use crate::base::retry::Backoff;
use crate::base::znode::none_if_missing;
use crate::jobs::record::JobId;
use crate::jobs::record::compact::CompactId;

/// The page length for a caller that needs every job.
pub(crate) const FULL_PAGE: u16 = 4_096;

/// A cursor over the jobs under a parent znode, in the order of their IDs.
///
/// The pages are not a snapshot. A job that exists throughout the listing appears exactly once.
#[derive(Debug)]
pub(crate) struct Listing {
    parent: String,
    is_descending: bool,
    page_len: u16,
    /// The last name that the server has returned, or the name after which the listing starts.
    bound: String,
    /// The jobs that the server has returned and the caller has not taken yet.
    received: VecDeque<CompactId>,
    has_reached_end: bool,
    stat: Stat,
}

impl Listing {
    /// Starts at the job with the lowest number.
    pub(crate) fn ascending(parent: String, page_len: u16) -> Listing {
        Listing {
            parent,
            is_descending: false,
            page_len,
            bound: String::new(),
            received: VecDeque::new(),
            has_reached_end: false,
            stat: Stat::default(),
        }
    }

    /// Starts at the job with the highest number.
    pub(crate) fn descending(parent: String, page_len: u16) -> Listing {
        Listing { is_descending: true, ..Listing::ascending(parent, page_len) }
    }

    /// Lets an ascending listing skip the jobs whose number is below `floor`.
    pub(crate) fn starting_at(self, floor: u64) -> Listing {
        let bound = floor.checked_sub(1).map(|last| format!("t-{last:010}")).unwrap_or_default();
        Listing { bound, ..self }
    }

    /// Lets a descending listing skip the jobs whose number is `end` or higher.
    pub(crate) fn ending_before(self, end: u64) -> Listing {
        self.after((end < u64::MAX).then(|| JobId::from_sequence(end)).as_ref())
    }

    /// Lets a listing in either direction start after `job`, if there is one.
    pub(crate) fn after(self, job: Option<&JobId>) -> Listing {
        Listing { bound: job.map(JobId::to_string).unwrap_or_default(), ..self }
    }

    /// Returns the parent's stat from the latest reply. It is all zeros if the parent is missing.
    pub(crate) fn stat(&self) -> &Stat {
        &self.stat
    }

    /// Returns `true` if `job` would not be listed if it were created now.
    pub(crate) fn has_passed(&self, job: &str) -> bool {
        let bound = self.bound.as_str();
        !bound.is_empty() && if self.is_descending { job >= bound } else { job <= bound }
    }

    /// Returns `true` if the caller has taken every job.
    pub(crate) fn is_finished(&self) -> bool {
        self.has_reached_end && self.received.is_empty()
    }

    /// Returns `true` if the next page takes a request.
    pub(crate) fn needs_request(&self) -> bool {
        !self.has_reached_end && self.received.is_empty()
    }

    /// Lets a finished listing continue with the jobs that have been created beyond its end.
    pub(crate) fn resume(&mut self) {
        if self.is_finished() {
            self.has_reached_end = false;
            self.received = VecDeque::new();
        }
    }

    /// Returns the next jobs, or `None` at the end. A missing parent has no jobs.
    ///
    /// The call can be repeated after an error.
    pub(crate) async fn next(&mut self, client: &Client) -> Result<Option<Vec<CompactId>>, Error> {
        while self.needs_request() {
            let reply = if self.is_descending {
                client.get_children_before(&self.parent, &self.bound, self.page_len)
            } else {
                client.get_children_after(&self.parent, &self.bound, self.page_len)
            };
            let (names, stat) = none_if_missing(reply.await)?.unwrap_or_default();
            self.receive(names, stat);
        }
        let len = self.received.len().min(self.page_len.into());
        Ok((len > 0).then(|| self.received.drain(..len).collect()))
    }

    /// Returns the next jobs like [`Listing::next`], and retries after a disconnect.
    pub(crate) async fn next_ids(&mut self, client: &Client) -> Result<Option<Vec<JobId>>, Error> {
        let mut backoff = Backoff::new();
        loop {
            match self.next(client).await {
                Ok(page) => {
                    return Ok(page.map(|page| page.into_iter().map(CompactId::expand).collect()));
                }
                Err(error) => backoff.retry_on_disconnect(client, error).await?,
            }
        }
    }

    /// Returns all remaining jobs, and retries after a disconnect.
    pub(crate) async fn collect(mut self, client: &Client) -> Result<Vec<JobId>, Error> {
        let mut jobs = Vec::new();
        while let Some(page) = self.next_ids(client).await? {
            jobs.extend(page);
        }
        Ok(jobs)
    }

    fn receive(&mut self, mut names: Vec<String>, stat: Stat) {
        let is_complete = usize::try_from(stat.num_children) == Ok(names.len());
        self.has_reached_end = is_complete || names.len() < self.page_len.into();
        self.stat = stat;
        names.retain(|name| !self.has_passed(name));
        let mut jobs: Vec<_> = names.iter().filter_map(|name| CompactId::parse(name)).collect();
        jobs.sort_unstable();
        if self.is_descending {
            jobs.reverse();
        }
        self.received = jobs.into();
        // An unrelated znode at the end must not hide the jobs that are created before it later.
        names.retain(|name| !self.has_reached_end || CompactId::parse(name).is_some());
        let names = names.into_iter();
        if let Some(last) = if self.is_descending { names.min() } else { names.max() } {
            self.bound = last;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Passes the reply of a server that ignores ranges, and returns the numbers that are listed.
    fn receive_all(listing: &mut Listing, numbers: &[u64]) -> Vec<u64> {
        let mut names: Vec<_> = numbers.iter().map(|number| format!("t-{number:010}")).collect();
        names.push("unrelated".to_owned());
        let stat = Stat { num_children: names.len() as i32, ..Stat::default() };
        listing.receive(names, stat);
        let listed = listing.received.drain(..).map(|job| job.expand().sequence()).collect();
        assert!(listing.is_finished());
        listed
    }

    #[test]
    fn complete_reply_is_sorted_and_cut_at_the_bound() {
        let large = 3_000_000_000_000_000_000;
        let mut listing = Listing::ascending("/q".to_owned(), 2).starting_at(5);
        assert_eq!(receive_all(&mut listing, &[9, 4, 5, 7]), [5, 7, 9]);
        listing.resume();
        assert_eq!(receive_all(&mut listing, &[large, 9, 8, 10]), [10, large]);
        let mut listing = Listing::descending("/q".to_owned(), 2);
        assert_eq!(receive_all(&mut listing, &[4, large, 7]), [large, 7, 4]);
    }
}
