//! Tracks which cluster this server belongs to, and responds to hellos from its peers.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use pinfold_replication::NodeId;
use pinfold_system::internal::lock;
use tokio::sync::mpsc::UnboundedSender;
use tokio::time::Instant;

use crate::log_store::ClusterInfo;
use crate::message::Message;
use crate::peers::hello::{Caller, Hello, HelloResponse};

/// The time for which a server's consent to bootstrap an ensemble is valid. The candidate must
/// finish bootstrapping within this time, or it must ask for consent again.
pub(super) const CONSENT_TIMEOUT: Duration = Duration::from_secs(3);

/// The cluster status of this server, which is available even before it has joined a cluster.
#[derive(Debug)]
pub(crate) struct ClusterStatus {
    id: NodeId,
    /// `true` if the data directory is new and may be used to bootstrap an ensemble.
    may_bootstrap: bool,
    /// `true` if the data directory belongs to a cluster, even if it has not been read yet.
    has_data: bool,
    inner: Mutex<Inner>,
}

#[derive(Debug, Default)]
struct Inner {
    /// The candidate that has this server's consent, and the time at which the consent expires.
    consent: Option<(NodeId, Instant)>,
    cluster_info: Option<ClusterInfo>,
    /// Whether this server has seen an election in its cluster.
    has_seen_election: Arc<AtomicBool>,
    /// The run ID of each server that this server has invited as an original member of the cluster.
    /// This field is `None` unless the current process bootstrapped the cluster.
    invited: Option<BTreeMap<NodeId, u32>>,
    /// The cluster in which a damaged server is looking for a leader, and the inbox of that search.
    diversion: Option<(u64, UnboundedSender<Message>)>,
}

impl ClusterStatus {
    pub(crate) fn new(id: NodeId, may_bootstrap: bool, has_data: bool) -> ClusterStatus {
        ClusterStatus { id, may_bootstrap, has_data, inner: Mutex::default() }
    }

    /// Returns `true` if this server may help bootstrap an ensemble.
    pub(super) fn may_bootstrap(&self) -> bool {
        self.may_bootstrap
    }

    /// Returns `true` if the data directory is not new, even if it is damaged.
    pub(super) fn has_data(&self) -> bool {
        self.has_data
    }

    /// Sends the frames from members of `cluster` to `inbox`, until its receiver is dropped.
    pub(super) fn divert(&self, cluster: u64, inbox: UnboundedSender<Message>) {
        lock(&self.inner).diversion = Some((cluster, inbox));
    }

    /// Returns the inbox for the frames that follow `hello`, if they are diverted.
    pub(super) fn diversion(&self, hello: Hello) -> Option<UnboundedSender<Message>> {
        let (cluster, inbox) = lock(&self.inner).diversion.clone()?;
        let is_member = hello.to == self.id && hello.caller == Caller::Member(cluster);
        (is_member && !inbox.is_closed()).then_some(inbox)
    }

    /// Tries to give `candidate` this server's consent to bootstrap, and returns `true` on success.
    /// The candidate may be this server itself.
    pub(super) fn consents(&self, candidate: NodeId) -> bool {
        let mut inner = lock(&self.inner);
        let now = Instant::now();
        let is_free = inner.consent.is_none_or(|(id, until)| id == candidate || now >= until);
        let consents = self.may_bootstrap && is_free && inner.cluster_info.is_none();
        if consents {
            inner.consent = Some((candidate, now + CONSENT_TIMEOUT));
        }
        consents
    }

    /// Records the cluster that this server belongs to. `has_bootstrapped` is `true` if this server
    /// created the cluster in its current run.
    pub(crate) fn set_cluster(
        &self,
        cluster_info: ClusterInfo,
        has_bootstrapped: bool,
        has_seen_election: Arc<AtomicBool>,
    ) {
        let mut inner = lock(&self.inner);
        inner.invited = has_bootstrapped.then(BTreeMap::new);
        inner.cluster_info = Some(cluster_info);
        inner.has_seen_election = has_seen_election;
    }

    /// Returns the response to a peer's hello.
    ///
    /// Returns `None` if this server has an empty data directory and is not allowed to bootstrap.
    /// Such a server may have lost its disk. It must not report itself as a new server.
    pub(super) fn respond(&self, hello: Hello) -> Option<HelloResponse> {
        if hello.to != self.id {
            return Some(HelloResponse::WrongId { actual_id: self.id });
        }
        let mut inner = lock(&self.inner);
        let Some(cluster_info) = inner.cluster_info.clone() else {
            drop(inner);
            if self.has_data {
                return Some(HelloResponse::Recovering);
            }
            let wants_bootstrap = matches!(hello.caller, Caller::New { wants_bootstrap: true, .. });
            let consents = wants_bootstrap && self.consents(hello.from);
            return self.may_bootstrap.then_some(HelloResponse::New { consents });
        };
        let run_id = match hello.caller {
            Caller::Member(cluster) if cluster == cluster_info.cluster => {
                return Some(HelloResponse::Welcome);
            }
            Caller::Member(_) => 0,
            Caller::New { run_id, .. } => run_id,
        };
        let joined_late = inner.has_seen_election.load(Ordering::SeqCst);
        // We remember the first run ID that each server sends, and only invite the server while it
        // uses that ID. A different ID means that the server has restarted. A restarted server may
        // have voted in this cluster and then lost its data.
        let is_invited = run_id != 0
            && inner
                .invited
                .as_mut()
                .is_some_and(|runs| *runs.entry(hello.from).or_insert(run_id) == run_id);
        if is_invited && !joined_late {
            Some(HelloResponse::Invited(cluster_info))
        } else {
            Some(HelloResponse::Member(ClusterInfo { joined_late, ..cluster_info }))
        }
    }
}

#[cfg(test)]
mod tests {
    use pinfold_replication::Membership;

    use super::*;

    fn hello_from(
        cluster_status: &ClusterStatus,
        from: NodeId,
        run_id: u32,
        wants_bootstrap: bool,
    ) -> Option<HelloResponse> {
        cluster_status.respond(Hello {
            caller: Caller::New { run_id, wants_bootstrap },
            from,
            to: 1,
        })
    }

    #[tokio::test(start_paused = true)]
    async fn consent_is_given_to_one_candidate_at_a_time() {
        let cluster_status = ClusterStatus::new(1, true, false);
        let new = |consents| Some(HelloResponse::New { consents });
        assert_eq!(hello_from(&cluster_status, 2, 7, false), new(false));
        assert_eq!(hello_from(&cluster_status, 2, 7, true), new(true));
        assert_eq!(
            hello_from(&cluster_status, 2, 7, true),
            new(true),
            "the same candidate can renew"
        );
        assert_eq!(hello_from(&cluster_status, 3, 7, true), new(false));
        assert!(!cluster_status.consents(1));
        tokio::time::advance(CONSENT_TIMEOUT).await;
        assert_eq!(hello_from(&cluster_status, 3, 7, true), new(true));
        assert_eq!(hello_from(&ClusterStatus::new(1, false, false), 3, 7, true), None);
        let recovering = ClusterStatus::new(1, false, true);
        assert_eq!(hello_from(&recovering, 3, 7, true), Some(HelloResponse::Recovering));
    }

    #[tokio::test(start_paused = true)]
    async fn only_the_first_run_of_a_server_is_invited() {
        let cluster_status = ClusterStatus::new(1, true, false);
        assert!(cluster_status.consents(1));
        let initial_members = Membership { voters: vec![1, 2, 3], ..Membership::default() };
        let cluster_info = ClusterInfo { cluster: 1 << 63, initial_members, joined_late: false };
        let has_seen_election = Arc::new(AtomicBool::new(false));
        cluster_status.set_cluster(cluster_info.clone(), true, has_seen_election.clone());
        assert_eq!(
            hello_from(&cluster_status, 2, 7, false),
            Some(HelloResponse::Invited(cluster_info.clone()))
        );
        assert_eq!(
            hello_from(&cluster_status, 2, 7, false),
            Some(HelloResponse::Invited(cluster_info.clone()))
        );
        // A different run ID means that the directory may have been wiped after the server voted.
        assert_eq!(
            hello_from(&cluster_status, 2, 8, false),
            Some(HelloResponse::Member(cluster_info.clone()))
        );
        assert_eq!(
            hello_from(&cluster_status, 3, 0, false),
            Some(HelloResponse::Member(cluster_info.clone()))
        );
        has_seen_election.store(true, Ordering::SeqCst);
        let late_response =
            Some(HelloResponse::Member(ClusterInfo { joined_late: true, ..cluster_info }));
        assert_eq!(hello_from(&cluster_status, 3, 7, false), late_response);
        assert_eq!(hello_from(&cluster_status, 2, 7, false), late_response);
    }
}
