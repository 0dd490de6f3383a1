//! A stub that rejects the TLS options when the `tls` feature is disabled.

use std::io;

use bytes::BytesMut;

use crate::stream::Transport;
use crate::{Error, ErrorKind, Tls};

/// An uninhabited placeholder for the TLS connector.
#[derive(Clone)]
pub(crate) enum Connector {}

impl Connector {
    /// Always returns `INVALID_ARGUMENT`.
    pub(crate) fn load(_: &Tls) -> Result<Connector, Error> {
        let reason = "TLS is unavailable: pinfold-client was built without the `tls` feature";
        Err(Error::new(ErrorKind::InvalidArgument, reason))
    }

    pub(crate) async fn reload(&self) {
        match *self {}
    }

    pub(crate) fn connect(&self, _: &str) -> io::Result<TlsConnection> {
        match *self {}
    }
}

/// An uninhabited placeholder for the TLS state. Its methods can never be called.
pub(crate) enum TlsConnection {}

impl TlsConnection {
    pub(crate) fn is_handshaking(&self) -> bool {
        match *self {}
    }

    pub(crate) fn wants_write(&self) -> bool {
        match *self {}
    }

    pub(crate) fn try_write(&mut self, _: &Transport, _: &[u8]) -> io::Result<usize> {
        match *self {}
    }

    pub(crate) fn flush_tls(&mut self, _: &Transport) -> io::Result<()> {
        match *self {}
    }

    pub(crate) fn read_records(&mut self, _: &Transport) -> io::Result<bool> {
        match *self {}
    }

    pub(crate) fn encrypt(&mut self, _: &[u8]) -> io::Result<Vec<u8>> {
        match *self {}
    }

    pub(crate) fn try_read_buf(&mut self, _: &Transport, _: &mut BytesMut) -> io::Result<usize> {
        match *self {}
    }
}
