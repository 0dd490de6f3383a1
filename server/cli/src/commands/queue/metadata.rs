//! The flag that attaches metadata to a job.

use clap::Args;

/// The metadata of `queue submit` and `queue schedule add`.
#[derive(Debug, Args)]
pub(crate) struct MetadataArgs {
    /// Attaches a string that the handler can read, such as a request ID. Can be repeated, up to
    /// 4,096 bytes of JSON in all.
    #[arg(long, value_name = "NAME=VALUE", value_parser = parse_entry)]
    metadata: Vec<(String, String)>,
}

impl MetadataArgs {
    pub(crate) fn entries(&self) -> Vec<(String, String)> {
        self.metadata.clone()
    }
}

fn parse_entry(text: &str) -> Result<(String, String), &'static str> {
    let (name, value) = text.split_once('=').ok_or("expected NAME=VALUE")?;
    Ok((name.to_owned(), value.to_owned()))
}
