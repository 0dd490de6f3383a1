//! Server startup: binds the listeners, locks the data directory, discovers the ensemble and
//! recovers the state from the log.
//!
//! Monitoring requests are handled as soon as the ports are bound. Client sessions are rejected
//! until the state has been recovered.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::{Arc, OnceLock};

use pinfold_replication::{LogStore, NodeConfig, NodeId, RaftNode};
use pinfold_state::StateMachine;
use pinfold_storage::{Claim, DataDir};
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};
use tokio::task::JoinHandle;

use crate::admin::http::{HttpPort, HttpService};
use crate::audit::AuditLog;
use crate::config::{Config, INITIALIZE, MYID, Member};
use crate::connection::{Port, PortKind};
use crate::environment::{Environment, Fault, Listener, listen_error};
use crate::error::ServerError;
use crate::listener::{self, ListenerKind};
use crate::log_store::{self, ClusterInfo, DiskLog};
use crate::message::Message;
use crate::peers::{self, Acceptor, ClusterStatus, Connector, Transport};
use crate::pipeline::{Pipeline, Snapshots, restore};
use crate::security::Security;
use crate::shared::Shared;

/// A server that has bound its ports but has not yet determined which ensemble it belongs to.
pub(crate) struct Bootstrap {
    pub(crate) shared: Arc<Shared>,
    inbox: UnboundedReceiver<Message>,
    acceptor: Arc<Acceptor>,
    claim: Claim,
    /// The cluster ID to use if this server bootstraps a new ensemble.
    new_cluster: u64,
    /// The tasks that accept client and HTTP connections.
    accepting: Vec<JoinHandle<()>>,
    /// The HTTP services and their bound addresses.
    pub(crate) http: Vec<(HttpService, String)>,
}

/// A server that has recovered its state and is ready to run.
pub(crate) struct Recovered {
    /// The data directory, which must stay open for the lifetime of the pipeline.
    pub(crate) directory: DataDir,
    pub(crate) pipeline: Pipeline,
    /// The tasks that accept client and HTTP connections. They run until they are aborted.
    pub(crate) accepting: Vec<JoinHandle<()>>,
}

impl Bootstrap {
    /// Binds the listeners and locks the data directory. Must be called from within a Tokio
    /// runtime.
    pub(crate) fn begin(
        mut config: Config,
        environment: Environment,
    ) -> Result<Bootstrap, ServerError> {
        config.origins.warn();
        config.ensemble.warnings().iter().for_each(|warning| tracing::warn!("{warning}"));
        if !config.storage.purges_snapshots {
            tracing::warn!("autopurge.purgeInterval=0: old snapshots will never be deleted");
        }
        let security = Security::load(&config)?;
        let id = config.ensemble.own_id(&*environment.fs, &config.data_dir)?;
        config.apply_own_server_line(id)?;
        let listeners = listen(&mut config, &environment)?;
        let ports = HttpPort::open_all(&config, &environment)?;
        let http = ports.iter().filter_map(|port| Some((port.service, port.address()?))).collect();
        let audit = AuditLog::open(&config.audit, &environment)?;
        let (sender, inbox) = unbounded_channel();
        let new_cluster = log_store::new_cluster(environment.random()?);
        let claim = config.claim(&environment.fs)?;
        let may_bootstrap =
            claim.is_new() && config.storage.may_bootstrap(&*environment.fs, &config.data_dir);
        let acceptor = Arc::new(Acceptor {
            id,
            cluster_status: ClusterStatus::new(id, may_bootstrap, !claim.is_new()),
            snapshots: OnceLock::new(),
            pipeline: sender.clone(),
            connector: Connector::open(&config.peer_tls, environment.clone())?,
        });
        if config.is_distributed() {
            for listener in listen_to_peers(&config, id, &environment)? {
                let port = Port::new(listener, PortKind::Peer, &config);
                tokio::spawn(peers::accept(acceptor.clone(), port));
            }
        }
        let shared = Arc::new(Shared::new(id, config, environment, security, audit, sender));
        let accept =
            |(listener, kind)| tokio::spawn(listener::accept(shared.clone(), listener, kind));
        let mut accepting: Vec<_> = listeners.into_iter().map(accept).collect();
        let serve_http =
            |port: HttpPort| tokio::spawn(port.serve(shared.clone(), listener::serve_local));
        accepting.extend(ports.into_iter().map(serve_http));
        Ok(Bootstrap { shared, inbox, acceptor, claim, new_cluster, accepting, http })
    }

    /// Returns `true` if the data directory is new and the ensemble must be discovered from the
    /// peers.
    pub(crate) fn needs_discovery(&self) -> bool {
        self.claim.is_new() && self.shared.config.ensemble.has_peers()
    }

    /// Polls the peers until this server has joined or bootstrapped an ensemble.
    pub(crate) async fn discover(&self) -> ClusterInfo {
        let cluster_info =
            peers::discover(&self.acceptor, &self.shared.config, self.new_cluster).await;
        let is_planted = |fault| self.shared.environment.is_planted(fault);
        let is_initial_member = cluster_info.initial_members.contains(self.shared.id);
        let skips_abstaining = is_planted(Fault::VoteOfEmptied)
            || is_planted(Fault::MembersByList) && !is_initial_member;
        ClusterInfo { joined_late: cluster_info.joined_late && !skips_abstaining, ..cluster_info }
    }

    /// Opens the data directory and replays the log. Must be called from within a Tokio runtime.
    ///
    /// A new directory is initialized from `cluster_info`, or as a standalone server if that is
    /// `None`.
    pub(crate) fn recover(
        self,
        cluster_info: Option<ClusterInfo>,
    ) -> Result<Recovered, ServerError> {
        let Bootstrap { shared, inbox, acceptor, claim, new_cluster, accepting, .. } = self;
        let (id, config, environment) = (shared.id, &shared.config, &shared.environment);
        let standalone = || ClusterInfo::standalone(new_cluster, id);
        let directory = claim.open(|| cluster_info.unwrap_or_else(standalone).identity())?;
        let _ = environment.fs.remove(&config.data_dir.join(INITIALIZE));
        let cluster_info = ClusterInfo::read(&directory)?;
        check_server_id(id, &cluster_info, &config.data_dir)?;
        let syncs = shared.statistics.syncs.clone();
        let mut opened =
            DiskLog::open_in(&directory, &cluster_info, environment, syncs, |reader| {
                let (index, term) = (reader.id().index, reader.id().term);
                let state = restore(reader, environment)?;
                environment.state(id, index, || state.digest());
                Ok::<_, ServerError>((state, term))
            })?;
        if environment.is_planted(Fault::MembersByList) {
            let known = opened.log.start()?.membership_index;
            opened.log.save_membership(known, &config.ensemble.founders())?;
        }
        let (state, term) =
            opened.snapshot.transpose()?.unwrap_or_else(|| (StateMachine::new(), 0));
        *shared.state_mut() = state;
        tokio::spawn(opened.log.keep_mark_current());
        let seed = environment.random()?;
        let mut consensus = RaftNode::new(&NodeConfig { seed, ..NodeConfig::new(id) }, opened.log)?;
        if environment.is_planted(Fault::CommitOfOldCopy) {
            consensus.plant_unchecked_commit();
        }
        let (cluster, connector) = (cluster_info.cluster, &acceptor.connector);
        let pipeline = &acceptor.pipeline;
        let transport = Transport::new(cluster, id, config, &opened.snapshots, pipeline, connector);
        let _ = acceptor.snapshots.set(opened.snapshots.clone());
        acceptor.cluster_status.set_cluster(
            cluster_info,
            cluster == new_cluster,
            opened.has_seen_election,
        );
        let every = config.snapshot_every;
        let snapshots = Snapshots::new(opened.snapshots, environment.clone(), every);
        let mut pipeline =
            Pipeline::new(shared.clone(), consensus, transport, inbox, snapshots, term)?;
        pipeline.recover()?;
        if let Some(audit) = &shared.audit {
            audit.log_start();
        }
        Ok(Recovered { directory, pipeline, accepting })
    }
}

/// Checks that the server ID has not changed if this server started out standalone. The existing
/// log refers to the original ID, so the server must keep that ID when an operator adds peers.
fn check_server_id(
    id: NodeId,
    cluster_info: &ClusterInfo,
    directory: &Path,
) -> Result<(), ServerError> {
    match cluster_info.initial_members.voters[..] {
        [sole_id] if sole_id != id && !cluster_info.joined_late => Err(ServerError::Identity {
            path: directory.join(MYID),
            reason: format!(
                "contains ID {id}, but the data directory belongs to server {sole_id}; use ID \
                 {sole_id} for this server, both in this file and in the server.N lines, or run \
                 `pinfold restore {} NEW_DIR` with a NEW_DIR that contains only this file",
                directory.display()
            ),
        }),
        _ => Ok(()),
    }
}

/// Binds the client ports and writes the bound addresses back to `config`. If the configured port
/// was 0, `config` then contains the port that the system assigned.
fn listen(
    config: &mut Config,
    environment: &Environment,
) -> Result<Vec<(Listener, ListenerKind)>, ServerError> {
    let mut listeners = Vec::new();
    let mut open = |address: &mut String, kind| {
        let listener = environment.bind(address)?;
        *address = listener.address().map_err(|error| listen_error(address, error.to_string()))?;
        listeners.push((listener, kind));
        Ok::<(), ServerError>(())
    };
    if !config.listen.is_empty() {
        let is_unified = config.tls.port_unification;
        let kind = if is_unified { ListenerKind::Either } else { ListenerKind::Plain };
        open(&mut config.listen, kind)?;
    }
    if let Some(address) = &mut config.tls.listen {
        open(address, ListenerKind::Secure)?;
    }
    Ok(listeners)
}

/// Binds the peer ports from this server's `server.N` line.
///
/// If the host name does not resolve yet, the server must still start. It then listens on all
/// interfaces. The server also listens on all interfaces if `quorumListenOnAllIPs` is set.
fn listen_to_peers(
    config: &Config,
    id: NodeId,
    environment: &Environment,
) -> Result<Vec<Listener>, ServerError> {
    let endpoints = config.ensemble.member(id).map(Member::places).unwrap_or_default();
    let mut addresses = BTreeSet::new();
    for endpoint in endpoints {
        let wildcard = format!("0.0.0.0:{}", endpoint.peer_port);
        let address = endpoint.peer_address();
        let is_unresolved =
            !config.listens_to_peers_everywhere && environment.is_unresolvable(&address);
        if is_unresolved {
            tracing::warn!("cannot resolve {address}; listening for peers on {wildcard} instead");
        }
        let uses_wildcard = config.listens_to_peers_everywhere || is_unresolved;
        addresses.insert(if uses_wildcard { wildcard } else { address });
    }
    addresses.iter().map(|address| environment.bind(address)).collect()
}
