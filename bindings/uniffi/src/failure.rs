//! The error types that are passed to Kotlin.

/// The details of a failed operation, from which the Kotlin package builds its exceptions.
#[derive(Debug, Clone, PartialEq, Eq, uniffi::Record)]
pub struct Failure {
    pub code: i32,
    pub message: String,
    pub path: Option<String>,
    /// Whether the operation may have been applied, as a value of the API table's `outcome` enum.
    pub outcome: i32,
    pub op_index: Option<i32>,
    /// The cause of the dead letter, if a task failed.
    #[uniffi(default = None)]
    pub task_cause: Option<String>,
}

/// The exception that is thrown when a native call fails.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, uniffi::Error)]
pub enum NativeException {
    #[error("{failure:?}")]
    Failed { failure: Failure },
}

impl From<pinfold_glue::Error> for Failure {
    fn from(error: pinfold_glue::Error) -> Failure {
        Failure {
            code: error.code,
            message: error.message,
            path: error.path,
            outcome: error.outcome as i32,
            op_index: error.op_index.and_then(|index| i32::try_from(index).ok()),
            task_cause: error.job_cause.map(str::to_owned),
        }
    }
}

impl From<pinfold_glue::Error> for NativeException {
    fn from(error: pinfold_glue::Error) -> NativeException {
        NativeException::Failed { failure: error.into() }
    }
}
