//! Creates jobs, each exactly once, with their keys, receipts and inputs.

pub(crate) mod call_receipts;
pub(crate) mod discards;
pub(crate) mod inputs;
pub(crate) mod row_receipts;
pub(crate) mod submission;
