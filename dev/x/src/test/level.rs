//! Divides the tests of one language between `cargo x test` and `cargo x test --extended`.
//!
//! A test is basic unless it is marked. Only `--level` leaves tests out, so a filter, a plain
//! `cargo test`, pytest and `npm test` reach all of them.

/// The level that a test belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Level {
    /// The tests of `cargo x test`
    Basic,
    /// The exhaustive variants, large sizes, long waits and further environments
    Extended,
}

/// The option that selects a level.
#[derive(Clone, Copy, clap::Args)]
pub(crate) struct Levels {
    /// Run only the tests of this level [default: both levels]
    #[arg(long)]
    pub(crate) level: Option<Level>,
}

impl Levels {
    /// Returns `true` if the tests of `level` are selected.
    pub(crate) fn include(self, level: Level) -> bool {
        self.level.is_none_or(|selected| selected == level)
    }
}
