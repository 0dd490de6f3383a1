//! Converts the results of a multi or a multi read into C-compatible types.

use std::ffi::CString;

use bytes::Bytes;
use pinfold_glue::{Error, MultiResult, ReadResult};

use crate::failure::{Failure, c_string};
use crate::kinds::pinfold_stat_t;

/// The result of one operation of a multi or a multi read.
#[derive(Default)]
pub(crate) struct PartResult {
    pub(crate) failure: Option<Failure>,
    pub(crate) path: Option<CString>,
    pub(crate) stat: Option<pinfold_stat_t>,
    pub(crate) data: Option<Bytes>,
    pub(crate) names: Vec<CString>,
}

impl From<&MultiResult> for PartResult {
    fn from(result: &MultiResult) -> PartResult {
        match result {
            MultiResult::Created { path, stat } => PartResult {
                path: Some(c_string(path)),
                stat: Some(stat.into()),
                ..PartResult::default()
            },
            MultiResult::Stat(stat) => {
                PartResult { stat: Some(stat.into()), ..PartResult::default() }
            }
            MultiResult::Deleted | MultiResult::Checked => PartResult::default(),
        }
    }
}

impl From<Result<ReadResult, Error>> for PartResult {
    fn from(result: Result<ReadResult, Error>) -> PartResult {
        match result {
            Ok(ReadResult::Data { data, stat }) => {
                PartResult { data, stat: Some((&stat).into()), ..PartResult::default() }
            }
            Ok(ReadResult::Children { names }) => {
                let names = names.iter().map(|name| c_string(name)).collect();
                PartResult { names, ..PartResult::default() }
            }
            Err(error) => PartResult { failure: Some(error.into()), ..PartResult::default() },
        }
    }
}
