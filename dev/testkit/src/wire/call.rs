//! Requests that are paired with the decoders of their responses.

use bytes::Bytes;
use pinfold_proto::records::{CreateResponse, GetDataRequest, GetDataResponse, StatResponse};
use pinfold_proto::{OpCode, Stat, jute};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{Reply, create, read, set};

/// A request whose successful reply holds a `T`.
///
/// The client that sends the request decides how to report a failure.
#[derive(Debug)]
pub struct Call<T> {
    /// The type of the request.
    pub op: OpCode,
    /// The encoded request, without its header.
    pub body: Bytes,
    /// The function that decodes a successful reply, or describes why its body is invalid.
    pub decode: fn(&Reply) -> Result<T, String>,
}

impl<T> Call<T> {
    /// Returns a request whose response is the record `T`.
    pub fn new(op: OpCode, record: &impl Serialize) -> Call<T>
    where
        T: DeserializeOwned,
    {
        Call::with_decoder(op, record, Reply::record)
    }

    fn with_decoder(
        op: OpCode,
        record: &impl Serialize,
        decode: fn(&Reply) -> Result<T, String>,
    ) -> Call<T> {
        Call { op, body: jute::to_bytes(record), decode }
    }
}

impl Call<String> {
    /// Returns a request that creates a znode with ZooKeeper's create `flags` and yields its path.
    pub fn create(path: &str, data: &str, flags: i32) -> Self {
        let decode = |reply: &Reply| Ok(reply.record::<CreateResponse>()?.path);
        Call::with_decoder(OpCode::Create, &create(path, data, flags), decode)
    }
}

impl Call<Stat> {
    /// Returns a request that sets the data of a znode at any version and yields its new stat.
    pub fn set(path: &str, data: &str) -> Self {
        Call::with_decoder(OpCode::SetData, &set(path, data, -1), decode_stat)
    }

    /// Returns a request that yields the stat of a znode.
    pub fn stat(path: &str) -> Self {
        Call::with_decoder(OpCode::Exists, &read(path), decode_stat)
    }
}

impl Call<(Option<Bytes>, Stat)> {
    /// Returns a request that yields the data and the stat of a znode.
    pub fn get(path: &str, watch: bool) -> Self {
        let request = GetDataRequest { path: path.into(), watch };
        Call::with_decoder(OpCode::GetData, &request, |reply| {
            let GetDataResponse { data, stat } = reply.record()?;
            Ok((data, stat))
        })
    }
}

fn decode_stat(reply: &Reply) -> Result<Stat, String> {
    Ok(reply.record::<StatResponse>()?.stat)
}
