//! The table in an application's database that holds jobs until a relay has submitted them.
//!
//! `row` defines the contents of a row, `query` what a relay asks of the database, and `sql` the
//! statements for each database. A binding only runs those statements. The `relay` reads the rows,
//! and `submission` turns them into jobs with receipts.

pub(crate) mod query;
pub(crate) mod receipt_removal;
pub(crate) mod relay;
pub(crate) mod row;
pub(crate) mod shortage;
pub(crate) mod sql;
pub(crate) mod submission;
