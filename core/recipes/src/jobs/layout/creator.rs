//! The only way to create a znode of a queue.
//!
//! Every function that builds or sends a create takes a [`Creator`], and a caller gets one from its
//! [`Layout`](super::Layout) only once the queue's ACL has been read. The client's own create calls
//! are denied throughout `jobs`, by the list in `.clippy.toml`.

#![allow(clippy::disallowed_methods, reason = "this module gives each create the queue's ACL")]

use std::sync::Arc;

use bytes::Bytes;
use pinfold_client::internal::InheritedAcl;
use pinfold_client::{Acl, Client, CreateMode, Created, Error, MultiOp, Pending};

use crate::base::owned_znode::OwnedZnode;
use crate::base::payload::encode;
use crate::base::registration::Registration;
use crate::base::znode::{create_at_version_ops, create_missing_path, create_path, ensure_znodes};
use crate::jobs::record::{JobHead, WorkerHead, assignment_version, waiting_version};

/// Creates znodes with the ACL of their queue.
///
/// The ACL can change, so get a creator for each operation instead of storing one.
#[derive(Clone, Debug)]
pub(crate) struct Creator(Arc<InheritedAcl>);

impl Creator {
    pub(super) fn new(acl: Arc<InheritedAcl>) -> Creator {
        Creator(acl)
    }

    /// Returns a creator for the queue of the test modes. Its ACL is empty, so a server would
    /// reject its operations.
    pub(crate) fn in_memory() -> Creator {
        Creator::with_acl(&[])
    }

    pub(super) fn with_acl(acl: &[Acl]) -> Creator {
        let fixed = InheritedAcl::default();
        fixed.set(acl);
        Creator(Arc::new(fixed))
    }

    fn acl(&self) -> Vec<Acl> {
        self.0.get().map_or_else(Acl::client_default, |acl| acl.to_vec())
    }

    pub(crate) fn op(&self, path: String, data: Bytes, mode: CreateMode) -> MultiOp {
        MultiOp::Create { path, data: Some(data), mode, acl: self.acl(), ttl_ms: 0 }
    }

    pub(crate) fn persistent_op(&self, path: String, data: Bytes) -> MultiOp {
        self.op(path, data, CreateMode::Persistent)
    }

    /// Returns the operation that creates an empty ephemeral znode.
    pub(crate) fn ephemeral_op(&self, path: &str) -> MultiOp {
        self.op(path.to_owned(), Bytes::new(), CreateMode::Ephemeral)
    }

    /// Returns the operations that create a persistent znode and advance it to `version`.
    pub(crate) fn versioned_ops(&self, path: String, data: Bytes, version: i32) -> Vec<MultiOp> {
        create_at_version_ops(path, CreateMode::Persistent, self.acl(), data, version)
    }

    /// Returns the operation that submits a job. The server appends the next number to `path`.
    pub(crate) fn new_job_op(&self, path: String, head: &JobHead, payload: &[u8]) -> MultiOp {
        self.op(path, encode(head, payload), CreateMode::PersistentSequential)
    }

    /// Returns the operations that create the waiting znode of a job that already has its ID.
    pub(crate) fn job_ops(&self, path: String, head: &JobHead, payload: &[u8]) -> Vec<MultiOp> {
        self.versioned_ops(
            path,
            encode(head, payload),
            waiting_version(head.scheduling.assignments),
        )
    }

    pub(crate) fn assignment_ops(
        &self,
        path: String,
        head: &JobHead,
        payload: &[u8],
    ) -> Vec<MultiOp> {
        self.versioned_ops(
            path,
            encode(head, payload),
            assignment_version(head.scheduling.assignments),
        )
    }

    /// Creates one znode. The request is sent before this method returns.
    pub(crate) fn create(
        &self,
        client: &Client,
        path: &str,
        data: Bytes,
        mode: CreateMode,
    ) -> Pending<Created> {
        client.create(path, data, mode, &self.acl())
    }

    /// Creates `path` and its ancestors, unless they exist.
    pub(crate) async fn create_path(&self, client: &Client, path: &str) -> Result<(), Error> {
        create_path(&self.attach(client), path).await
    }

    /// Does the same as [`Creator::create_path`], for a caller that has just found `path` missing.
    pub(crate) async fn create_missing_path(
        &self,
        client: &Client,
        path: &str,
    ) -> Result<(), Error> {
        create_missing_path(&self.attach(client), path).await
    }

    /// Creates an empty persistent znode at each path that has none.
    pub(crate) async fn ensure_znodes(
        &self,
        client: &Client,
        paths: &[String],
    ) -> Result<(), Error> {
        ensure_znodes(&self.attach(client), paths).await
    }

    /// Creates an ephemeral znode with a unique name under `parent`.
    pub(crate) async fn create_owned(
        &self,
        client: &Client,
        parent: &str,
    ) -> Result<OwnedZnode, Error> {
        OwnedZnode::create(&self.attach(client), parent).await
    }

    /// Registers a worker at `path`.
    pub(crate) async fn register(
        &self,
        client: &Client,
        path: &str,
        head: &WorkerHead,
    ) -> Result<Registration, Error> {
        Registration::register(&self.attach(client), path, head, b"").await
    }

    /// Returns a handle of `client` for another recipe that creates znodes in the queue.
    pub(crate) fn attach(&self, client: &Client) -> Client {
        self.0.attach(client)
    }
}
