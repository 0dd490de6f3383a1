//! Tests the oldest supported versions of the runtimes, libraries and compilers.
//!
//! A normal run has the tests that have failed on such a version before. With `--long`, all tests
//! of each integration run. The Kotlin package has its own pins in [`crate::build::kotlin`].

mod compilers;
mod node;
mod python;
mod table;

use super::{Kind, Step};

pub(super) const STEPS: &[Step] = &[
    Step { description: "checking the table of versions", kind: Kind::Install, run: table::check },
    Step { description: "testing Python's minimums", kind: Kind::Install, run: python::test },
    Step { description: "testing Node's minimums", kind: Kind::Install, run: node::test },
    Step { description: "testing the oldest compilers", kind: Kind::Long, run: compilers::test },
];

/// The oldest supported version of a runtime, a compiler or a database.
#[derive(Clone, Copy)]
struct Minimum {
    /// The first cell of its row in the manual's table.
    name: &'static str,
    /// The argument that makes micromamba install it.
    package: &'static str,
}

impl Minimum {
    const fn new(name: &'static str, package: &'static str) -> Minimum {
        Minimum { name, package }
    }

    fn version(&self) -> &'static str {
        self.package.rsplit('=').next().unwrap_or_default()
    }
}
