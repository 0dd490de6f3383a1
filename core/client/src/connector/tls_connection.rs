//! The TLS layer of a connection.
//!
//! This module drives rustls directly. The session task both reads and writes the socket, and it
//! needs to control how many bytes are transferred at a time.

use std::io::{self, ErrorKind, Read, Write};

use bytes::BytesMut;
use rustls::{AlertDescription, CertificateError, ClientConnection, Error};

use crate::stream::Transport;

/// The maximum number of socket reads per call to `try_read_buf`. A TLS record holds up to 16 KiB.
const MAX_READS: usize = 16;

/// The TLS state of a connection. The caller owns the socket and passes it to each method.
pub(crate) struct TlsConnection(pub(super) Box<ClientConnection>);

impl TlsConnection {
    pub(crate) fn is_handshaking(&self) -> bool {
        self.0.is_handshaking()
    }

    /// Returns `true` if there is encrypted data that has not been written to the socket yet.
    pub(crate) fn wants_write(&self) -> bool {
        self.0.wants_write()
    }

    /// Encrypts as much of `bytes` as possible, and returns the number of bytes accepted.
    ///
    /// Returns `WouldBlock` if no bytes were accepted. Accepted bytes may stay buffered until
    /// [`TlsConnection::flush_tls`] is called.
    pub(crate) fn try_write(&mut self, socket: &Transport, bytes: &[u8]) -> io::Result<usize> {
        let accepted = self.0.writer().write(bytes)?;
        let flushed = self.flush_tls(socket);
        if accepted == 0 && !bytes.is_empty() {
            return flushed.and(Err(ErrorKind::WouldBlock.into()));
        }
        // Report the accepted bytes even if the flush failed, because some of them may have been
        // sent. The next flush returns the error again.
        Ok(accepted)
    }

    /// Writes buffered TLS records to the socket until the socket would block.
    pub(crate) fn flush_tls(&mut self, socket: &Transport) -> io::Result<()> {
        while self.0.wants_write() {
            match self.0.write_tls(&mut Socket(socket)) {
                Ok(_) => {}
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(()),
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Encrypts `bytes` and returns the TLS records to send. Any records that were already buffered
    /// come first.
    pub(crate) fn encrypt(&mut self, bytes: &[u8]) -> io::Result<Vec<u8>> {
        let mut records = Vec::new();
        self.0.writer().write_all(bytes)?;
        while self.0.wants_write() {
            self.0.write_tls(&mut records)?;
        }
        Ok(records)
    }

    /// Appends decrypted data to `input`, and returns the number of bytes appended.
    ///
    /// Returns 0 at the end of the stream, or `WouldBlock` if no data is available. This method
    /// never leaves decrypted data buffered in rustls. To receive more data, the caller only needs
    /// to wait for the socket to become readable.
    pub(crate) fn try_read_buf(
        &mut self,
        socket: &Transport,
        input: &mut BytesMut,
    ) -> io::Result<usize> {
        let mut count = self.drain(input)?;
        for _ in 0..MAX_READS {
            match self.read_records(socket) {
                Ok(true) => count += self.drain(input)?,
                Ok(false) => return Ok(count),
                Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                Err(error) => return Err(error),
            }
        }
        self.flush_tls(socket)?;
        if count == 0 { Err(ErrorKind::WouldBlock.into()) } else { Ok(count) }
    }

    /// Reads and processes TLS records from the socket. Returns `false` at the end of the stream.
    pub(crate) fn read_records(&mut self, socket: &Transport) -> io::Result<bool> {
        let count = match self.0.read_tls(&mut Socket(socket)) {
            Ok(count) => count,
            Err(error) if error.kind() == ErrorKind::WouldBlock && self.0.is_handshaking() => {
                return Ok(true);
            }
            Err(error) => return Err(error),
        };
        let processed = self.0.process_new_packets();
        if let Err(error) = processed {
            // Try to send the alert to the server. A failure to send it is harmless.
            let _ = self.flush_tls(socket);
            return Err(io::Error::new(ErrorKind::InvalidData, explain(&error)));
        }
        if count == 0 && self.0.is_handshaking() {
            let reason = "the server closed the connection during the TLS handshake";
            return Err(io::Error::new(ErrorKind::UnexpectedEof, reason));
        }
        Ok(count > 0)
    }

    fn drain(&mut self, input: &mut BytesMut) -> io::Result<usize> {
        let mut chunk = [0; 16 << 10];
        let mut total = 0;
        loop {
            match self.0.reader().read(&mut chunk) {
                Ok(0) => return Ok(total),
                Ok(count) => {
                    input.extend_from_slice(&chunk[..count]);
                    total += count;
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(total),
                // Treat a missing `close_notify` as a normal end of stream. Frames are
                // length-prefixed, so truncation is still detected.
                Err(error) if error.kind() == ErrorKind::UnexpectedEof => return Ok(total),
                Err(error) => return Err(error),
            }
        }
    }
}

/// Describes a TLS error, with the remedy if it concerns a certificate.
fn explain(error: &Error) -> String {
    const ISSUE: &str = "issue the server a certificate that names its host in an extension, as \
                         with `openssl req -x509 -addext subjectAltName=DNS:HOST`";
    let remedy = match error {
        Error::InvalidCertificate(cause) => match cause {
            CertificateError::UnknownIssuer | CertificateError::BadSignature => {
                "add the authority of the server's certificate to tls_ca_file"
            }
            CertificateError::NotValidForNameContext { presented, .. } if presented.is_empty() => {
                ISSUE
            }
            CertificateError::Other(other)
                if other.0.downcast_ref() == Some(&webpki::Error::UnsupportedCertVersion) =>
            {
                ISSUE
            }
            _ => return error.to_string(),
        },
        Error::AlertReceived(AlertDescription::CertificateExpired) => {
            "the certificate in tls_cert_file is expired or not yet valid"
        }
        Error::AlertReceived(AlertDescription::UnknownCA) => {
            "the server does not trust the authority of the certificate in tls_cert_file"
        }
        Error::AlertReceived(AlertDescription::CertificateRequired) => "set tls_cert_file",
        _ => return error.to_string(),
    };
    format!("{error}: {remedy}")
}

/// Adapts a [`Transport`] to the `Read` and `Write` traits that rustls expects.
struct Socket<'a>(&'a Transport);

impl Read for Socket<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.try_read(buffer)
    }
}

impl Write for Socket<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.try_write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
