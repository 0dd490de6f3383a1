//! Tests of attempts that fail, and of what follows them.

mod attempts;
mod dead_letter;
mod ordinary;
mod retry;
mod supervision;
