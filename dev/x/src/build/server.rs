//! The command-line options that select the server under test.

use std::path::PathBuf;

use anyhow::{Context, Result};

use crate::build::workspace;

/// The options that select which `pinfold` executable a harness runs.
#[derive(Debug, clap::Args)]
pub struct ServerArgs {
    /// Build and run the server with optimisations
    #[arg(long)]
    release: bool,
    /// Run this executable instead of building the server
    #[arg(long, value_name = "PROGRAM", conflicts_with = "release")]
    server: Option<PathBuf>,
}

impl ServerArgs {
    /// Returns the path of the server executable, building it if necessary.
    pub fn program(&self) -> Result<PathBuf> {
        match &self.server {
            Some(server) => std::path::absolute(server).context("invalid --server path"),
            None if self.release => workspace::release_server(),
            None => workspace::server_binary(),
        }
    }
}
