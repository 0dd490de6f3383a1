//! A stub that fails authentication when the `sasl` feature is disabled.

use bytes::BytesMut;

use super::{Sasl, SaslError};
use crate::stream::Stream;

pub(crate) async fn authenticate(
    _: &Sasl,
    _: &mut Stream,
    _: &mut BytesMut,
    _: [i32; 2],
) -> Result<(), SaslError> {
    let reason = "SASL is unavailable: pinfold-client was built without the `sasl` feature";
    Err(SaslError::Rejected(reason.to_owned()))
}
