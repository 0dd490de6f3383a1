//! Converts and checks options, which JavaScript passes in the order of the API table.

use napi::ValueType;
use napi::bindgen_prelude::{Either, Object, Unknown};
use napi_derive::napi;
use pinfold_glue::table::API;
use pinfold_glue::{Error, Options};

use crate::argument::convert_argument;
use crate::error::{ErrorFields, catch_panic, to_fields};

/// Converts the options that are not `undefined`. The results nest as in [`convert_argument`].
pub(crate) fn convert(values: Vec<Unknown<'_>>) -> napi::Result<Result<Options, Error>> {
    let mut options = Options::default();
    for (value, arg) in values.into_iter().zip(API.options) {
        if value.get_type()? != ValueType::Undefined
            && let Err(error) =
                convert_argument(arg, value)?.and_then(|value| options.set(arg.name, value))
        {
            return Ok(Err(error));
        }
    }
    Ok(Ok(options))
}

/// Returns a function that looks up a variable in `env`, an object such as `process.env`.
pub(crate) fn lookup(env: Object<'_>) -> impl Fn(&str) -> Option<String> {
    move |name| env.get(name).ok().flatten()
}

/// Completes the client options of an App from `variables`. Returns the fields that a child reports
/// to `pinfold work`, as JSON.
#[napi]
pub(crate) fn describe_options(
    options: Vec<Unknown<'_>>,
    variables: Object<'_>,
) -> napi::Result<Either<String, ErrorFields>> {
    let options = convert(options)?;
    let described = catch_panic(|| options?.describe(lookup(variables)));
    Ok(described.map_or_else(|error| Either::B(to_fields(error)), Either::A))
}

/// Checks a task's metadata as a submission does. Returns the error, if there is one.
#[napi]
pub(crate) fn check_metadata(entries: Vec<(String, String)>) -> Option<ErrorFields> {
    catch_panic(|| pinfold_glue::check_metadata(entries)).err().map(to_fields)
}
