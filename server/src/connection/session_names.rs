//! The name and the address of each session's client, on whichever server it is connected.
//!
//! The table is only in memory. Each server adds its own clients and sends them to its peers. Two
//! records of a session merge to the same result in any order, so any server can relay a record.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use pinfold_state::StateMachine;
use pinfold_system::internal::lock;

/// The name and address of one session's client. Each value has the attachment number of the
/// connection that it comes from, and the later connection wins.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SessionClient {
    pub(crate) address: (u32, SocketAddr),
    /// The name that the client has given itself, which is untrusted text.
    pub(crate) name: Option<(u32, Arc<str>)>,
}

/// Records that one server sends to another.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SessionClients {
    /// A zxid by which all of these sessions had been created.
    pub(crate) zxid: i64,
    pub(crate) sessions: Vec<(i64, SessionClient)>,
}

/// The clients of the open sessions. No other lock may be acquired while its lock is held.
#[derive(Debug, Default)]
pub(crate) struct SessionNames {
    table: Mutex<Table>,
    /// Whether `Table::unsent` has a session. The pipeline checks this for every batch of requests.
    has_unsent: AtomicBool,
}

#[derive(Debug, Default)]
struct Table {
    clients: BTreeMap<i64, SessionClient>,
    /// The sessions whose record this server has changed since it last sent records.
    unsent: BTreeSet<i64>,
    /// The sessions that may not be open, each with a zxid by which it had been created. A record
    /// can arrive before this server has applied the start of its session, or after the end.
    unconfirmed: BTreeMap<i64, i64>,
}

impl Table {
    fn merge(&mut self, session: i64, client: SessionClient) {
        let known = self.clients.entry(session).or_insert_with(|| client.clone());
        known.address = known.address.max(client.address);
        known.name = known.name.take().max(client.name);
    }
}

impl SessionNames {
    /// Returns the name of a session's client.
    pub(crate) fn name(&self, session: i64) -> Option<Arc<str>> {
        lock(&self.table).clients.get(&session)?.name.clone().map(|(_, name)| name)
    }

    /// Returns the address of a session's latest connection. It is unknown until the server with
    /// that connection has reported it.
    pub(crate) fn address(&self, state: &StateMachine, session: i64) -> Option<SocketAddr> {
        let (attachment, address) = lock(&self.table).clients.get(&session)?.address;
        (attachment >= state.sessions().get(session)?.attachment).then_some(address)
    }

    /// Records that a session has been attached to a connection of this server.
    pub(crate) fn attach(&self, session: i64, attachment: u32, address: SocketAddr) {
        let mut table = lock(&self.table);
        table.merge(session, SessionClient { address: (attachment, address), name: None });
        self.mark_unsent(&mut table, session);
    }

    /// Records the name that a connection has sent. Only its first name counts, so that a client
    /// cannot cause traffic between the servers at will.
    pub(crate) fn set_name(&self, session: i64, attachment: u32, name: &str) {
        let mut table = lock(&self.table);
        if let Some(client) = table.clients.get_mut(&session)
            && client.name.as_ref().is_none_or(|(earlier, _)| *earlier < attachment)
        {
            client.name = Some((attachment, name.into()));
            self.mark_unsent(&mut table, session);
        }
    }

    fn mark_unsent(&self, table: &mut Table, session: i64) {
        table.unsent.insert(session);
        self.has_unsent.store(true, Ordering::Release);
    }

    /// Forgets a session that has ended.
    pub(crate) fn end(&self, session: i64) {
        lock(&self.table).clients.remove(&session);
    }

    pub(crate) fn has_unsent(&self) -> bool {
        self.has_unsent.load(Ordering::Acquire)
    }

    /// Returns the records that have changed since the last call. `zxid` is that of the state.
    pub(crate) fn take_unsent(&self, zxid: i64) -> SessionClients {
        let mut table = lock(&self.table);
        self.has_unsent.store(false, Ordering::Release);
        let unsent = std::mem::take(&mut table.unsent).into_iter();
        let sessions = unsent.filter_map(|id| Some((id, table.clients.get(&id)?.clone())));
        SessionClients { zxid, sessions: sessions.collect() }
    }

    /// Returns all records. `zxid` is that of the state.
    pub(crate) fn all(&self, zxid: i64) -> SessionClients {
        let table = lock(&self.table);
        let zxid = table.unconfirmed.values().copied().fold(zxid, i64::max);
        let sessions = table.clients.iter().map(|(id, client)| (*id, client.clone()));
        SessionClients { zxid, sessions: sessions.collect() }
    }

    /// Adds the records of a peer.
    pub(crate) fn receive(&self, SessionClients { zxid, sessions }: SessionClients) {
        let mut table = lock(&self.table);
        for (session, client) in sessions {
            table.merge(session, client);
            table.unconfirmed.insert(session, zxid);
        }
    }

    /// Doubts every record, because the state may have been replaced.
    pub(crate) fn doubt_all(&self) {
        let Table { clients, unconfirmed, .. } = &mut *lock(&self.table);
        for session in clients.keys() {
            unconfirmed.entry(*session).or_default();
        }
    }

    /// Forgets the unconfirmed sessions that have ended by `zxid`, where `is_open` holds.
    pub(crate) fn confirm(&self, zxid: i64, is_open: impl Fn(i64) -> bool) {
        let Table { clients, unconfirmed, .. } = &mut *lock(&self.table);
        unconfirmed.retain(|session, created_by| {
            if is_open(*session) {
                return false;
            }
            let has_ended = *created_by <= zxid;
            if has_ended {
                clients.remove(session);
            }
            !has_ended
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn named(session: i64, attachment: u32, name: &str) -> SessionNames {
        let names = SessionNames::default();
        names.attach(session, attachment, SocketAddr::from(([10, 0, 0, attachment as u8], 1)));
        names.set_name(session, attachment, name);
        names
    }

    #[test]
    fn latest_name_wins_in_any_order() {
        let nameless = SessionNames::default();
        nameless.attach(7, 2, SocketAddr::from(([10, 0, 0, 2], 1)));
        let records = [named(7, 0, "z").all(1), named(7, 1, "a").all(1), nameless.all(1)];
        for order in [[0, 1, 2], [2, 1, 0], [1, 2, 0]] {
            let names = SessionNames::default();
            order.into_iter().for_each(|index| names.receive(records[index].clone()));
            assert_eq!(names.name(7).as_deref(), Some("a"));
            assert_eq!(names.all(1).sessions[0].1.address.0, 2);
        }
    }

    #[test]
    fn connection_names_its_session_only_once() {
        let names = named(7, 0, "first");
        assert_eq!(names.take_unsent(1).sessions.len(), 1);
        names.set_name(7, 0, "second");
        assert!(!names.has_unsent());
        assert_eq!(names.name(7).as_deref(), Some("first"));
    }

    #[test]
    fn record_waits_for_a_lagging_state_but_not_for_an_ended_session() {
        let names = SessionNames::default();
        names.receive(named(7, 0, "early").all(100));
        names.confirm(99, |_| false);
        assert!(names.name(7).is_some());
        assert_eq!(names.all(99).zxid, 100);
        names.confirm(100, |_| false);
        assert_eq!(names.all(100).sessions, []);
    }

    #[test]
    fn sessions_that_a_new_state_lacks_are_forgotten() {
        let names = named(7, 0, "gone");
        names.receive(named(8, 0, "open").all(1));
        names.doubt_all();
        names.confirm(5, |session| session == 8);
        assert_eq!((names.name(7), names.name(8).as_deref()), (None, Some("open")));
    }
}
