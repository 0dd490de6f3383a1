//! Entry points that expose the crate's private parsers to the fuzz targets.

use std::pin::pin;
use std::sync::OnceLock;
use std::task::{Context, Poll, Waker};

use bytes::{Bytes, BytesMut};
use pinfold_state::Body;

use crate::config::Config;
use crate::connection::request::{Decoder, RequestBody};
use crate::message::Frame;
use crate::peers::{Hello, HelloResponse};
use crate::security::jaas;
use crate::security::{Schemes, Security};

/// The classification of a decoded client request.
#[derive(Debug)]
pub enum Taken {
    /// A write, with the body of its log entry.
    Write(Body),
    /// Any other request that gets a response.
    Other,
}

/// Decodes a request frame as the server would. Returns `None` if the header is invalid.
pub fn request(frame: &Bytes, ttl_enabled: bool) -> Option<Taken> {
    static SCHEMES: OnceLock<Option<Schemes>> = OnceLock::new();
    let schemes = SCHEMES.get_or_init(|| Some(Security::load(&Config::default()).ok()?.schemes));
    let decoder = Decoder { ttl_enabled, reconfig_enabled: true, schemes: (*schemes)? };
    let request = decoder.decode(frame)?;
    Some(match request.body {
        RequestBody::Write(body, _) => Taken::Write(body),
        _ => Taken::Other,
    })
}

/// Parses a JAAS file and returns the number of users in its `Server` section.
pub fn jaas_users(text: &str) -> Option<usize> {
    jaas::users(text, "Server").ok()?.map(|users| users.len())
}

/// Decodes a peer frame and returns it reencoded.
pub fn peer_frame(input: &mut BytesMut) -> Option<Bytes> {
    let frame = Frame::decode(input).ok()??;
    let mut out = BytesMut::new();
    frame.encode(&mut out);
    Some(out.freeze())
}

/// Returns `true` if `bytes` can be decoded as a peer hello or as the response to one.
pub fn first_words(bytes: &[u8]) -> bool {
    let mut caller = bytes;
    let mut called = bytes;
    succeeds_immediately(Hello::receive(&mut caller))
        || succeeds_immediately(HelloResponse::receive(&mut called))
}

/// Polls a future once and returns `true` if it succeeded. Reading from memory never blocks.
fn succeeds_immediately<T, E>(future: impl Future<Output = Result<T, E>>) -> bool {
    let mut context = Context::from_waker(Waker::noop());
    matches!(pin!(future).poll(&mut context), Poll::Ready(Ok(_)))
}
