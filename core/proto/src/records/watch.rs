//! Records for setting, checking and removing watches.

use serde::{Deserialize, Serialize};

/// A request to restore one-shot watches after a reconnect. If the client missed any changes, the
/// server sends the events for those changes first and then sends the reply.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetWatches {
    /// The highest zxid that the client has seen.
    pub relative_zxid: i64,
    /// The paths that have a data watch.
    pub data: Vec<String>,
    /// The paths that are watched for the creation of a znode.
    pub exist: Vec<String>,
    /// The paths that have a child watch.
    pub child: Vec<String>,
}

/// A request to restore both one-shot and persistent watches after a reconnect.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetWatches2 {
    /// The highest zxid that the client has seen.
    pub relative_zxid: i64,
    /// The paths that have a data watch.
    pub data: Vec<String>,
    /// The paths that are watched for the creation of a znode.
    pub exist: Vec<String>,
    /// The paths that have a child watch.
    pub child: Vec<String>,
    /// The paths that have a persistent watch.
    pub persistent: Vec<String>,
    /// The paths that have a persistent recursive watch.
    pub persistent_recursive: Vec<String>,
}

/// The scope of a persistent watch.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
#[repr(i32)]
pub enum AddWatchMode {
    /// Watches the znode and its list of children.
    #[default]
    Persistent = 0,
    /// Watches the znode and all of its descendants.
    PersistentRecursive = 1,
}

impl AddWatchMode {
    /// Returns the mode for a wire value, or `None` if the value is unknown.
    pub fn from_i32(value: i32) -> Option<AddWatchMode> {
        match value {
            0 => Some(AddWatchMode::Persistent),
            1 => Some(AddWatchMode::PersistentRecursive),
            _ => None,
        }
    }
}

/// A request to set a persistent watch. On success, the server replies with an [`ErrorResponse`]
/// whose code is 0.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddWatchRequest {
    /// The path to watch. The znode does not have to exist.
    pub path: String,
    /// The [`AddWatchMode`], as its wire value.
    pub mode: i32,
}

/// Pinfold's extension of `exists` and `addWatch`, which follows the request that sets a watch.
///
/// The server may then append a [`GetDataResponse`](super::GetDataResponse) to each `NodeCreated`
/// event of that watch, with the znode as the creating transaction left it. A server that does not
/// know the extension ignores it.
pub const WATCH_WITH_DATA: i32 = i32::from_be_bytes(*b"data");

/// A response body that contains only an error code.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ErrorResponse {
    /// The [`crate::ErrorCode`], as its wire value.
    pub err: i32,
}

/// The type of watch to check or remove.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[repr(i32)]
pub enum WatcherType {
    /// A one-shot watch on a znode's children.
    Children = 1,
    /// A one-shot watch on a znode's data or existence.
    Data = 2,
    /// A watch of any type.
    Any = 3,
    /// A persistent, non-recursive watch.
    Persistent = 4,
    /// A persistent recursive watch.
    PersistentRecursive = 5,
}

impl WatcherType {
    /// Returns the watch type for a wire value, or `None` if the value is unknown.
    pub fn from_i32(value: i32) -> Option<WatcherType> {
        Some(match value {
            1 => WatcherType::Children,
            2 => WatcherType::Data,
            3 => WatcherType::Any,
            4 => WatcherType::Persistent,
            5 => WatcherType::PersistentRecursive,
            _ => return None,
        })
    }
}

/// A request to check whether a watch is set.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckWatchesRequest {
    /// The watched path.
    pub path: String,
    /// The [`WatcherType`], as its wire value.
    pub kind: i32,
}

/// A request to remove a watch.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoveWatchesRequest {
    /// The watched path.
    pub path: String,
    /// The [`WatcherType`], as its wire value.
    pub kind: i32,
}
