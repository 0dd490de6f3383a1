//! The IDs of the rows of an outbox, which also name their receipts.

use std::time::SystemTime;

use pinfold_client::{Error, ErrorKind};

use crate::base::session::invalid_argument;

const DIGITS: usize = 32;
/// The number of leading digits that hold the time, in seconds since the Unix epoch.
const TIME_DIGITS: usize = 8;
/// The number of those digits that the IDs of a period of 4,096 seconds share.
const PERIOD_DIGITS: usize = 5;

/// 32 hexadecimal digits: the second in which the row was created, and 96 random bits.
///
/// The time only puts the receipts of neighbouring rows into one small folder. Nothing depends on
/// whether it is correct.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RowId(String);

impl RowId {
    /// Returns a new ID.
    ///
    /// # Errors
    /// Fails if the system has no source of randomness.
    pub fn generate() -> Result<RowId, Error> {
        let mut random = [0; 16];
        getrandom::fill(&mut random[4..]).map_err(|error| {
            Error::new(ErrorKind::InvalidArgument, format!("cannot generate a row's ID: {error}"))
        })?;
        let seconds = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs() as u32;
        Ok(RowId(format!("{seconds:08x}{:024x}", u128::from_be_bytes(random))))
    }

    /// Parses an ID.
    ///
    /// # Errors
    /// Returns `INVALID_ARGUMENT` if `text` is not an ID.
    pub fn parse(text: &str) -> Result<RowId, Error> {
        let is_digit = |byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
        if text.len() == DIGITS && text.bytes().all(is_digit) {
            Ok(RowId(text.to_owned()))
        } else {
            Err(invalid_argument(format!(
                "invalid row ID {text:?}: it must have {DIGITS} lower-case hexadecimal digits"
            )))
        }
    }

    /// Returns the ID as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns the names of the receipt's period, of its second, and of the receipt itself.
    pub(crate) fn parts(&self) -> [&str; 3] {
        [&self.0[..PERIOD_DIGITS], &self.0[PERIOD_DIGITS..TIME_DIGITS], &self.0[TIME_DIGITS..]]
    }
}
