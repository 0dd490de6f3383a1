//! The identity of the cluster that a data directory belongs to.

use std::path::Path;

use pinfold_replication::{Membership, NodeId, StoreError};
use pinfold_storage::{DataDir, Identity};

/// The suffix that marks a server as having joined after the first election. The suffix is appended
/// to the note that the data directory stores.
const LATE_SUFFIX: &str = " late";

/// The ID and initial membership of a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ClusterInfo {
    /// The random ID shared by all servers of the cluster.
    pub(crate) cluster: u64,
    /// The membership that the cluster was bootstrapped with.
    pub(crate) initial_members: Membership,
    /// `true` if this server joined after the cluster's first election.
    pub(crate) joined_late: bool,
}

/// The smallest cluster ID. Smaller values identify a server that has not joined a cluster yet.
const MIN_CLUSTER_ID: u64 = 1 << 63;

/// Derives a valid cluster ID from a random number.
pub(crate) fn new_cluster(random: u64) -> u64 {
    random | MIN_CLUSTER_ID
}

impl ClusterInfo {
    /// Describes a cluster that starts with a single server.
    pub(crate) fn standalone(cluster: u64, id: NodeId) -> ClusterInfo {
        ClusterInfo { cluster, initial_members: Membership::single(id), joined_late: false }
    }

    /// Encodes this value in the form that the data directory stores.
    pub(crate) fn identity(&self) -> Identity {
        let bytes = self.initial_members.encode();
        let mut note: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        if self.joined_late {
            note.push_str(LATE_SUFFIX);
        }
        Identity { cluster: self.cluster, note }
    }

    /// Reads the cluster information from a data directory.
    ///
    /// # Errors
    ///
    /// Returns an error if the directory's note cannot be decoded.
    pub(crate) fn read(directory: &DataDir) -> Result<ClusterInfo, StoreError> {
        let identity = Identity { cluster: directory.cluster(), note: directory.note().to_owned() };
        ClusterInfo::decode(&identity, directory.path())
    }

    /// Decodes the identity of the data directory at `path`.
    ///
    /// # Errors
    ///
    /// Returns an error if the note cannot be decoded.
    pub(crate) fn decode(identity: &Identity, path: &Path) -> Result<ClusterInfo, StoreError> {
        let note = &*identity.note;
        let (note, joined_late) =
            note.strip_suffix(LATE_SUFFIX).map_or((note, false), |note| (note, true));
        let digits = (0..note.len()).step_by(2).map(|at| note.get(at..at + 2));
        let bytes: Option<Vec<u8>> =
            digits.map(|digits| u8::from_str_radix(digits?, 16).ok()).collect();
        let initial_members = match note {
            // Early releases only ran standalone and did not store the initial membership.
            "" => Some(Membership::single(1)),
            _ => bytes.and_then(|bytes| Membership::decode(&bytes)),
        };
        let path = path.display();
        let invalid =
            || StoreError::message(format!("cannot decode the initial membership in {path}"));
        let initial_members = initial_members.ok_or_else(invalid)?;
        Ok(ClusterInfo { cluster: identity.cluster, initial_members, joined_late })
    }
}
