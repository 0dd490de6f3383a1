//! Cargo compiles a dependency again whenever a build enables other features of it, and the
//! features depend on the selected packages. Every development build therefore also selects this
//! package, whose manifest enables all of them.
//!
//! The package is a program, so that a build with `--lib` uses its manifest without compiling it.

fn main() {}
