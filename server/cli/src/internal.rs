//! Exports for Pinfold's own crates. This module is not a stable API.

/// Returns the definition of all commands, from which `cargo x gen` writes their reference.
pub fn command() -> clap::Command {
    crate::command()
}
