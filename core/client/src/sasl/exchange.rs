//! The client side of the DIGEST-MD5 exchange.

use bytes::{Bytes, BytesMut};
use pinfold_proto::digest_md5::{Answer, DigestError};
use pinfold_proto::records::{GetSaslRequest, ReplyHeader, SetSaslResponse};
use pinfold_proto::{DecodeError, ErrorCode, OpCode, jute};

use super::{Sasl, SaslError};
use crate::stream::Stream;
use crate::wire;

/// The maximum size of a SASL response, in bytes.
const MAX_REPLY: usize = 8192;

/// Authenticates the client. This must be called right after the session handshake.
pub(crate) async fn authenticate(
    sasl: &Sasl,
    stream: &mut Stream,
    input: &mut BytesMut,
    xids: [i32; 2],
) -> Result<(), SaslError> {
    let Sasl::DigestMd5 { user, password, service, server } = sasl;
    let rejected = |error: DigestError| SaslError::Rejected(error.to_string());
    // The first token is empty and only requests the challenge.
    let challenge = step(stream, input, xids[0], Bytes::new()).await?;
    if challenge.is_empty() {
        let reason = "the server has no SASL users, or its fips-mode setting forbids DIGEST-MD5";
        return Err(SaslError::Rejected(reason.to_owned()));
    }
    let mut random = [0; 16];
    getrandom::fill(&mut random).map_err(|error| std::io::Error::other(error.to_string()))?;
    let cnonce: String = random.iter().map(|byte| format!("{byte:02x}")).collect();
    let uri = format!("{service}/{server}");
    let answer = Answer::new(&challenge, user, password, &uri, &cnonce).map_err(rejected)?;
    let proof = step(stream, input, xids[1], answer.response.clone().into()).await?;
    answer.check(&proof).map_err(rejected)
}

async fn step(
    stream: &mut Stream,
    input: &mut BytesMut,
    xid: i32,
    token: Bytes,
) -> Result<Bytes, SaslError> {
    let mut out = BytesMut::new();
    wire::put(&mut out, xid, OpCode::Sasl, &GetSaslRequest { token: Some(token) });
    stream.write_all(&out).await?;
    let body = stream.read_frame(input, MAX_REPLY).await?;
    let decode_error = |error: DecodeError| SaslError::Io(std::io::Error::other(error));
    let (header, body) = jute::from_bytes_prefix::<ReplyHeader>(&body).map_err(decode_error)?;
    if header.err != 0 {
        let reason = match ErrorCode::from_i32(header.err) {
            Some(ErrorCode::Unimplemented) => "the server does not support SASL".to_owned(),
            // A server that requires SASL reports a wrong password with this code.
            Some(ErrorCode::SessionClosedRequireSaslAuth) => {
                "SASL authentication failed: the user or the password is wrong".to_owned()
            }
            Some(code) => format!("SASL authentication failed with {}", code.name()),
            None => format!("SASL authentication failed with error code {}", header.err),
        };
        return Err(SaslError::Rejected(reason));
    }
    let (SetSaslResponse { token }, _) = jute::from_bytes_prefix(body).map_err(decode_error)?;
    Ok(token.unwrap_or_default())
}
