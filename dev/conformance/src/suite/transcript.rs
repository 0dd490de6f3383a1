//! Records the most recent messages of a check, so that a failure report can show them.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;

use pinfold_testkit::wire::Reply;

use super::check::{Code, Hex};

const MAX_MESSAGES: usize = 4;
/// The number of bytes after which the hex dump of a message is truncated.
const MAX_BYTES: usize = 192;

/// A log of the messages of one check. All of the check's connections share the log, so their
/// messages appear in order.
#[derive(Clone, Default)]
pub(super) struct Transcript(Rc<RefCell<VecDeque<String>>>);

impl Transcript {
    pub(super) fn sent(&self, label: &str, bytes: &[u8]) {
        self.push(&format!("-> {label}"), bytes);
    }

    pub(super) fn received(&self, label: &str, bytes: &[u8]) {
        self.push(&format!("<- {label}"), bytes);
    }

    /// Records the header fields of `reply`, followed by its bytes.
    pub(super) fn received_reply(&self, Reply { xid, zxid, err, body }: &Reply) {
        let frame =
            [&xid.to_be_bytes()[..], &zxid.to_be_bytes(), &err.to_be_bytes(), body].concat();
        self.received(&format!("xid {xid}, zxid {zxid:#x}, err {:?}", Code(*err)), &frame);
    }

    /// Returns the recorded messages, oldest first.
    pub(super) fn lines(&self) -> Vec<String> {
        self.0.borrow().iter().cloned().collect()
    }

    pub(super) fn clear(&self) {
        self.0.borrow_mut().clear();
    }

    fn push(&self, label: &str, bytes: &[u8]) {
        let mut line = format!("{label}: {:?}", Hex(&bytes[..bytes.len().min(MAX_BYTES)]));
        if bytes.len() > MAX_BYTES {
            line += &format!(" and {} more bytes", bytes.len() - MAX_BYTES);
        }
        let mut lines = self.0.borrow_mut();
        if lines.len() == MAX_MESSAGES {
            lines.pop_front();
        }
        lines.push_back(line);
    }
}
