//! Generates `docs/reference/errors.md`, the reference page for error codes.
//!
//! The introduction is the template `errors.md.in`. The table of codes comes from the API table.

use std::path::PathBuf;

use pinfold_glue::Outcome;
use pinfold_glue::api::ErrorCode;
use pinfold_glue::table::API;

use crate::Outputs;

const INTRODUCTION: &str = include_str!("errors.md.in");

pub(super) fn outputs() -> Outputs {
    let rows: String = API.errors.iter().map(row).collect();
    vec![(PathBuf::from("docs/reference/errors.md"), format!("{INTRODUCTION}{rows}"))]
}

fn row(error: &ErrorCode) -> String {
    let ErrorCode { name, code, doc, retry, .. } = error;
    format!("| `{name}` | {code} | {doc} | {} | {retry} |\n", outcome_cell(error))
}

/// Describes the outcomes of `error`, listing the conditional outcomes before the default.
fn outcome_cell(error: &ErrorCode) -> String {
    let default = label(error.default_outcome());
    if error.other_outcomes.is_empty() {
        return default.to_owned();
    }
    let describe =
        |(outcome, condition): &(Outcome, &str)| format!("{} if {condition}. ", label(*outcome));
    let cases: String = error.other_outcomes.iter().map(describe).collect();
    format!("**Depends on the call.** {cases}Otherwise {}.", default.to_lowercase())
}

fn label(outcome: Outcome) -> &'static str {
    match outcome {
        Outcome::NotApplied => "Not applied",
        Outcome::MaybeApplied => "Maybe applied",
        Outcome::SessionOver => "Session over",
    }
}
