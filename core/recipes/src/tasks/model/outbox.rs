//! The table in an application's database that holds jobs until a relay has submitted them.
//!
//! `row` defines the contents of a row, `query` what a relay asks of the database, and `sql` the
//! statements for each database. A binding only runs those statements.

pub(crate) mod query;
pub(crate) mod row;
pub(crate) mod sql;
