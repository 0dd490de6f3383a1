//! The handle of a job, which Apps create and JSON documents refer to.

use std::ffi::CString;
use std::sync::Arc;

use pinfold_glue::app as glue;
use serde_json::Value;

use crate::failure::c_string;
use crate::kinds::pinfold_job_t;
use crate::registry::{self, HandleType};

/// The state behind a `pinfold_job_t` handle.
pub(crate) struct Job {
    pub(crate) job: glue::Job<Value>,
    pub(crate) id: CString,
}

impl HandleType for Job {
    type Opaque = pinfold_job_t;
    const NAME: &'static str = "job";
}

impl Job {
    pub(crate) fn new_handle(job: glue::Job<Value>) -> *mut pinfold_job_t {
        registry::insert(Arc::new(Job { id: c_string(job.id().as_str()), job }))
    }
}
