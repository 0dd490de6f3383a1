//! The value of `--max-attempts`.

use pinfold_recipes::UNLIMITED_ATTEMPTS;

/// Parses a number of attempts, or the word `unlimited`.
pub(super) fn parse_attempts(text: &str) -> Result<u32, String> {
    match text {
        "unlimited" => Ok(UNLIMITED_ATTEMPTS),
        _ => text.parse().map_err(|error| format!("{error}; give a number or `unlimited`")),
    }
}
