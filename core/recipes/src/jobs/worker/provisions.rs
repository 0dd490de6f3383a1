//! The abilities that a worker has only during a hold. This module performs no I/O.

use std::collections::BTreeMap;
use std::time::Duration;

use pinfold_client::Error;
use tokio::time::Instant;

use crate::base::session::invalid_argument;
use crate::jobs::record::needs::{Needs, is_reserved};
use crate::jobs::worker::slots::{AssignmentKey, Slots};
use crate::lock::provided_hold::ProvidedHold;

/// The time between two additions to the registration, for each ability that the worker provides.
///
/// The master matches all waiting needs against the whole list after each change. A worker that
/// gains a thousand shards one after another would otherwise leave it no time to assign jobs.
const LISTING_INTERVAL: Duration = Duration::from_micros(100);

/// The abilities of one worker.
#[derive(Debug, Default)]
pub(crate) struct Provisions {
    /// The abilities that the worker always has, or `None` if it cannot provide any others.
    permanent: Option<Vec<String>>,
    provided: BTreeMap<String, Provision>,
    /// The size of all abilities in the registration.
    bytes: usize,
    /// The time of the latest addition to the registration, which may be in the future.
    listing_at: Option<Instant>,
    revision: u64,
}

/// One call of `provide`.
#[derive(Debug)]
struct Provision {
    hold: ProvidedHold,
    /// Whether the ability belongs into the registration.
    is_listed: bool,
    /// The assignments whose handlers were called during the hold. Some may have returned.
    handlers: Vec<AssignmentKey>,
}

/// Returns `INVALID_ARGUMENT` if no worker can provide `ability`.
pub(crate) fn check_ability(ability: &str) -> Result<(), Error> {
    if ability.is_empty() {
        return Err(invalid_argument("the ability must not be empty"));
    }
    if is_reserved(ability) {
        return Err(invalid_argument(format!(
            "the ability {ability:?} is reserved; it must not end in \"()\", or start with \
             \"limit:{{\" or \"workflow:{{\""
        )));
    }
    Ok(())
}

/// Returns the size of an ability in a JSON array.
fn listed_len(ability: &str) -> usize {
    serde_json::to_string(ability).map_or(0, |json| json.len() + 1)
}

impl Provisions {
    pub(crate) fn new(permanent: &[String]) -> Provisions {
        let bytes = permanent.iter().map(|ability| listed_len(ability)).sum();
        Provisions { permanent: Some(permanent.to_vec()), bytes, ..Provisions::default() }
    }

    /// Adds an ability, and returns the time at which to call [`Provisions::list`]. All abilities
    /// together may take `max_bytes`.
    pub(crate) fn add(
        &mut self,
        ability: &str,
        hold: &ProvidedHold,
        max_bytes: usize,
        now: Instant,
    ) -> Result<Instant, Error> {
        check_ability(ability)?;
        if self.provided.contains_key(ability) || self.is_permanent(ability) {
            return Err(invalid_argument(format!(
                "the worker already has the ability {ability:?}"
            )));
        }
        let bytes = self.bytes + listed_len(ability);
        if bytes > max_bytes {
            return Err(invalid_argument(format!(
                "the worker's abilities would take {bytes} bytes, but the limit is {max_bytes}; \
                 use fewer abilities or shorter names"
            )));
        }

        self.bytes = bytes;
        let provision = Provision { hold: hold.clone(), is_listed: false, handlers: Vec::new() };
        self.provided.insert(ability.to_owned(), provision);

        let interval = LISTING_INTERVAL * u32::try_from(self.provided.len()).unwrap_or(u32::MAX);
        let listing_at = match self.listing_at {
            Some(pending) if pending > now => pending,
            Some(last) => now.max(last + interval),
            None => now,
        };
        Ok(*self.listing_at.insert(listing_at))
    }

    /// Sets whether the registration lists an ability.
    pub(crate) fn list(&mut self, ability: &str, is_listed: bool) {
        if let Some(provision) = self.provided.get_mut(ability) {
            provision.is_listed = is_listed;
            self.request_publication();
        }
    }

    pub(crate) fn remove(&mut self, ability: &str) {
        if self.provided.remove(ability).is_some() {
            self.bytes -= listed_len(ability);
        }
    }

    /// Makes the worker loop publish the registration, and then return the refused jobs.
    pub(crate) fn request_publication(&mut self) {
        self.revision += 1;
    }

    /// Returns the number of calls of [`Provisions::request_publication`].
    pub(crate) fn revision(&self) -> u64 {
        self.revision
    }

    /// Returns the abilities that the registration must list besides the permanent ones.
    pub(crate) fn listed(&self) -> impl Iterator<Item = &String> {
        let is_listed = |provision: &Provision| provision.is_listed && provision.hold.is_held();
        self.provided.iter().filter(move |(_, it)| is_listed(it)).map(|(ability, _)| ability)
    }

    /// Returns `true` if the worker has never provided an ability or lacked one for a job.
    pub(crate) fn is_unused(&self) -> bool {
        self.revision == 0 && self.provided.is_empty()
    }

    pub(crate) fn is_permanent(&self, ability: &str) -> bool {
        self.permanent.iter().flatten().any(|permanent| permanent == ability)
    }

    /// Returns `true` if a job with these needs may start, based on the local monotonic clock.
    pub(crate) fn meet(&self, needs: &Needs) -> bool {
        let is_met = |ability| match self.provided.get(ability) {
            Some(provision) => provision.hold.is_held(),
            None => self.is_permanent(ability),
        };
        self.permanent.is_none() || needs.abilities().all(is_met)
    }

    /// Returns `true` if one of the holds that a job depends on has been lost.
    pub(crate) fn has_lost(&self, needs: &Needs) -> bool {
        needs.abilities().filter_map(|need| self.provided.get(need)).any(|it| it.hold.is_lost())
    }

    /// Records that the handler of an assignment with these needs is about to be called.
    pub(crate) fn record_call(&mut self, needs: &Needs, key: &AssignmentKey, slots: &Slots) {
        for ability in needs.abilities() {
            let Some(Provision { handlers, .. }) = self.provided.get_mut(ability) else { continue };
            // Leaving as much room as is taken keeps the cost of each call constant.
            if handlers.len() == handlers.capacity() {
                handlers.retain(|handler| slots.has_work(handler));
                handlers.reserve(handlers.len());
            }
            handlers.push(key.clone());
        }
    }

    /// Returns the handlers that need `ability`, and that have not returned or have left work
    /// running, even if they were revoked.
    pub(crate) fn handlers<'a>(
        &'a self,
        ability: &str,
        slots: &'a Slots,
    ) -> impl Iterator<Item = &'a AssignmentKey> + use<'a> {
        let called = self.provided.get(ability).into_iter().flat_map(|it| &it.handlers);
        called.filter(|handler| slots.has_work(handler))
    }
}

#[cfg(test)]
mod tests {
    use pinfold_client::ErrorKind;

    use super::*;

    #[test]
    fn abilities_that_are_added_in_a_burst_are_listed_together() {
        let (mut provisions, start) = (Provisions::new(&[]), Instant::now());
        let mut times: Vec<_> = (0..4_096)
            .map(|shard| {
                let now = start + Duration::from_micros(250) * shard;
                provisions.add(&format!("s{shard}"), &ProvidedHold::default(), usize::MAX, now)
            })
            .collect::<Result<_, _>>()
            .unwrap();
        assert_eq!(times[0], start, "a single ability does not wait");
        times.dedup();
        assert!(times.len() < 40, "{} changes of the registration", times.len());
        assert!(times[times.len() - 1] < start + Duration::from_millis(1_500));
    }

    #[test]
    fn removed_ability_makes_room_for_another() {
        let mut provisions = Provisions::new(&["gpu".to_owned()]);
        let add = |provisions: &mut Provisions, ability| {
            let added = provisions.add(ability, &ProvidedHold::default(), 12, Instant::now());
            added.err().map(|error| error.kind())
        };
        assert_eq!(add(&mut provisions, "s1"), None);
        assert_eq!(add(&mut provisions, "s2"), Some(ErrorKind::InvalidArgument));
        provisions.remove("s1");
        assert_eq!(add(&mut provisions, "s2"), None);
    }
}
