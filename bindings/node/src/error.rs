//! Converts errors to JavaScript arrays, and panics to errors.

use std::panic::{AssertUnwindSafe, catch_unwind};

use napi::bindgen_prelude::Either;
use pinfold_glue::Error;

use crate::writer::Writer;

/// An error, returned as `[code, name, message, path, outcome, op_index]`. In the inbox, the
/// cause of a failed task follows as a seventh element.
pub(crate) type ErrorFields = (i32, String, String, Option<String>, i32, Option<u32>);

/// The ticket of a submitted operation, or the error that prevented its submission.
pub(crate) type Submitted = Either<f64, ErrorFields>;

pub(crate) fn to_fields(error: Error) -> ErrorFields {
    let op_index = error.op_index.and_then(|index| u32::try_from(index).ok());
    (error.code, error.name.to_owned(), error.message, error.path, error.outcome as i32, op_index)
}

/// Serializes an error inside an inbox item, using the layout of [`ErrorFields`].
pub(crate) fn write(writer: &mut Writer<'_>, error: &Error) {
    writer.list(7).int(error.code).text(error.name).text(&error.message);
    writer.optional(error.path.as_deref(), Writer::text).int(error.outcome as i32);
    writer.optional(error.op_index.as_ref(), |writer, index| writer.number(*index as u64));
    writer.optional(error.job_cause, Writer::text);
}

/// Runs `action` and converts any panic into an error. This prevents the panic from unwinding into
/// Node.
pub(crate) fn catch_panic<T>(action: impl FnOnce() -> Result<T, Error>) -> Result<T, Error> {
    catch_unwind(AssertUnwindSafe(action)).unwrap_or_else(|panic| {
        let text = panic
            .downcast_ref::<&str>()
            .map(|text| (*text).to_owned())
            .or_else(|| panic.downcast_ref::<String>().cloned());
        Err(Error::panic(text.unwrap_or_else(|| "panicked without a message".to_owned())))
    })
}
