//! Checks that each read returns exactly the state as of the zxid in its reply.

use std::fmt::Debug;

use pinfold_proto::internal::{Head, HeadData, HeadRange};
use pinfold_proto::records::{ChildRange, GetChildren2Response, GetDataResponse, StatResponse};
use pinfold_proto::{Stat, jute};
use serde::de::DeserializeOwned;

use crate::checks::reference_model::{CONFIG, ReferenceModel};

/// The reply to a read of `path`. The `err` field is 0 if the read succeeded.
#[derive(Clone, Copy)]
pub(crate) struct ReadReply<'a> {
    pub(crate) path: &'a str,
    pub(crate) zxid: i64,
    pub(crate) err: i32,
    pub(crate) body: &'a [u8],
}

impl ReadReply<'_> {
    /// Decodes the reply body. Returns `None` if the reply carries an error code.
    fn decode<T: DeserializeOwned>(&self) -> Result<Option<T>, String> {
        match self.err {
            0 => jute::from_bytes::<T>(self.body).map(Some).map_err(|error| error.to_string()),
            _ => Ok(None),
        }
    }

    fn expect(
        &self,
        is_correct: bool,
        actual: &impl Debug,
        expected: &impl Debug,
    ) -> Result<(), String> {
        let Self { path, zxid, .. } = self;
        verify!(
            is_correct,
            "read of {path} at {zxid:#x} returned {actual:?}, expected {expected:?}"
        )
    }

    /// Returns `true` if the read found the config znode before its initial contents were written.
    /// Bootstrapping consumes no zxid, so such a read has the same zxid as one that follows it.
    fn precedes_bootstrap(&self, actual: &Stat, expected: &Stat) -> bool {
        self.path == CONFIG && actual.data_length == 0 && expected.mzxid == 0
    }

    pub(crate) fn check_data(&self, model: &ReferenceModel) -> Result<(), String> {
        let actual: Option<GetDataResponse> = self.decode()?;
        let expected = model.node(self.path, self.zxid);
        let is_correct = match (&actual, expected) {
            (None, None) => true,
            (Some(actual), Some(node)) if self.precedes_bootstrap(&actual.stat, &node.stat) => true,
            (Some(actual), Some(node)) => {
                actual.data.as_deref() == node.data.as_deref() && actual.stat == node.stat
            }
            _ => false,
        };
        self.expect(is_correct, &actual, &expected)
    }

    pub(crate) fn check_exists(&self, model: &ReferenceModel) -> Result<(), String> {
        let actual = self.decode::<StatResponse>()?.map(|response| response.stat);
        let expected = model.node(self.path, self.zxid).map(|node| node.stat);
        let is_correct = match (&actual, &expected) {
            (Some(actual), Some(expected)) if self.precedes_bootstrap(actual, expected) => true,
            _ => actual == expected,
        };
        self.expect(is_correct, &actual, &expected)
    }

    /// Checks a page of the start of the children's data.
    pub(crate) fn check_heads(
        &self,
        model: &ReferenceModel,
        range: &HeadRange,
    ) -> Result<(), String> {
        let Some(parent) = model.node(self.path, self.zxid).filter(|_| self.err == 0) else {
            return verify!(self.err != 0, "{} has children, but does not exist", self.path);
        };
        let (.., actual, has_more): (Vec<&str>, Stat, Vec<Head<'_>>, bool) =
            jute::from_bytes(self.body).map_err(|error| error.to_string())?;
        let names = select(&parent.children, None);
        let names = names.iter().filter(|name| (&range.first..=&range.last).contains(name));
        let expected = names.filter_map(|name| {
            let child = model.node(&format!("{}/{name}", self.path), self.zxid)?;
            // The model does not know the identities of a session.
            let denied = (name.as_str(), None, Stat::default());
            if child.is_private && actual.contains(&denied) {
                return Some(denied);
            }
            let head = range.head_of(child.data.as_deref().unwrap_or_default());
            Some((name.as_str(), Some(HeadData(head)), child.stat))
        });
        let len = if has_more { actual.len().max(1) } else { usize::MAX };
        let expected: Vec<_> = expected.take(len).collect();
        self.expect(actual == expected, &actual, &expected)
    }

    pub(crate) fn check_children(
        &self,
        model: &ReferenceModel,
        range: Option<ChildRange>,
    ) -> Result<(), String> {
        let actual: Option<GetChildren2Response> = self.decode()?;
        let expected = model.node(self.path, self.zxid);
        let is_correct = match (&actual, expected) {
            (None, None) => true,
            (Some(actual), Some(node)) => {
                actual.children == select(&node.children, range.as_ref())
                    && actual.stat == node.stat
            }
            _ => false,
        };
        self.expect(is_correct, &actual, &expected)
    }
}

/// Returns the part of the sorted `children` that a request with `range` asks for.
fn select(children: &[String], range: Option<&ChildRange>) -> Vec<String> {
    let mut names = children.to_vec();
    let Some(ChildRange { bound, limit, is_descending, .. }) = range else { return names };
    if *is_descending {
        names.retain(|name| bound.is_empty() || name < bound);
        names.reverse();
    } else {
        names.retain(|name| name > bound);
    }
    names.truncate(*limit as usize);
    names
}
