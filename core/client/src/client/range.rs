//! Lists the children of a node in pages.

use pinfold_proto::Stat;
use pinfold_proto::records::ChildRange;

use super::convert::to_children;
use crate::shared::{Call, Completion};
use crate::wire::Extension;
use crate::{Client, Pending, Request, Response};

impl Client {
    /// Returns the names of the first `limit` children that sort after `bound`, and the node's
    /// [`Stat`]. Names are compared as bytes, so an empty `bound` starts at the first child.
    ///
    /// The cost does not depend on the number of other children. **Apache ZooKeeper and earlier
    /// Pinfold servers ignore `bound` and `limit`,** and return all children in any order. A reply
    /// is complete if it has [`Stat::num_children`] names.
    pub fn get_children_after(
        &self,
        path: &str,
        bound: &str,
        limit: u16,
    ) -> Pending<(Vec<String>, Stat)> {
        self.get_child_range(path, ChildRange::new(bound, limit, false))
    }

    /// Lists children like [`Client::get_children_after`], but in descending order from the last
    /// child that sorts before `bound`. An empty `bound` starts at the last child.
    pub fn get_children_before(
        &self,
        path: &str,
        bound: &str,
        limit: u16,
    ) -> Pending<(Vec<String>, Stat)> {
        self.get_child_range(path, ChildRange::new(bound, limit, true))
    }

    fn get_child_range(&self, path: &str, range: ChildRange) -> Pending<(Vec<String>, Stat)> {
        let request = Request::GetChildren { path: path.to_owned(), watch: false };
        self.submit_extended(request, Extension::Range(range), to_children)
    }

    pub(super) fn submit_extended<T>(
        &self,
        request: Request,
        extension: Extension,
        convert: fn(Response) -> Option<T>,
    ) -> Pending<T> {
        let (sender, receiver) = tokio::sync::oneshot::channel();
        let call = self.call(request, Completion::Future(sender));
        match self.shared().submit(Call { extension: Some(Box::new(extension)), ..call }) {
            Ok(()) => Pending::waiting(receiver, convert),
            Err(error) => Pending::rejected(error, convert),
        }
    }
}
