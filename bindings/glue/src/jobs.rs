//! The parts of the core with which a binding checks and describes the jobs of an App.

pub use pinfold_recipes::internal::{
    JobHandle, check_task_name, describe_foreign_job, parse_job_id, queue_identity,
};
