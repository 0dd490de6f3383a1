//! Converts client options, which Python passes as a dictionary with the names of the API table.

use bytes::Bytes;
use pinfold_glue::api::{Arg, Default, Kind};
use pinfold_glue::table::API;
use pinfold_glue::{Argument, Options};
use pyo3::exceptions::PyTypeError;
use pyo3::prelude::*;
use pyo3::types::{PyDict, PyString};

use crate::argument::{self, convert_argument, with_argument_name};
use crate::error::to_py_err;

/// Converts the options in `given`. Every error names the option that caused it.
pub(crate) fn convert(given: &Bound<'_, PyDict>) -> PyResult<Options> {
    let mut options = Options::default();
    for arg in API.options {
        let Some(value) = given.get_item(arg.name)? else { continue };
        let value = convert_option(arg, &value)?;
        options.set(arg.name, value).map_err(|error| to_py_err(given.py(), &error))?;
    }
    Ok(options)
}

fn convert_option(arg: &Arg, value: &Bound<'_, PyAny>) -> PyResult<Argument> {
    let py = value.py();
    let name = arg.name;
    let named = |prefix: &str, error| with_argument_name(py, prefix, error);
    match arg.kind {
        _ if value.is_none() && matches!(arg.default, Some(Default::Null)) => Ok(Argument::Absent),
        _ if value.is_none() => Err(PyTypeError::new_err(format!("{name} must not be None"))),
        Kind::U32 => argument::extract_u32(name, value).map(Argument::from),
        Kind::AclList => argument::acl(value)
            .map(Argument::Acl)
            .map_err(|error| named(&format!("{name} must be a sequence of pinfold.Acl"), error)),
        Kind::AuthList => credentials(value).map(Argument::Credentials).map_err(|error| {
            let form = r#"a list of (str, bytes) pairs, such as [("digest", b"USER:PASSWORD")]"#;
            named(&format!("{name} must be {form}"), error)
        }),
        Kind::Text if name.ends_with("_file") => {
            let path = py.import("os")?.call_method1("fspath", (value,));
            path.and_then(|path| convert_argument(arg, &path)).map_err(|error| named(name, error))
        }
        _ => convert_argument(arg, value).map_err(|error| named(name, error)),
    }
}

fn credentials(value: &Bound<'_, PyAny>) -> PyResult<Vec<(String, Bytes)>> {
    let pair = |entry: PyResult<Bound<'_, PyAny>>| {
        let entry: Vec<Bound<'_, PyAny>> = entry?.extract()?;
        match &entry[..] {
            [scheme, secret] => Ok((scheme.extract()?, argument::data(secret)?)),
            _ => Err(PyTypeError::new_err(format!("an entry has {} elements", entry.len()))),
        }
    };
    value.try_iter()?.map(pair).collect()
}

/// Returns a function that looks up a variable in `environ`, a mapping such as `os.environ`.
pub(crate) fn lookup(environ: &Bound<'_, PyAny>) -> impl Fn(&str) -> Option<String> {
    |name| Some(environ.get_item(name).ok()?.cast::<PyString>().ok()?.to_string_lossy().into())
}

/// Checks the client options of an App, and completes them from `environ`. Returns the fields that
/// a child reports to `pinfold work`, as JSON.
#[pyfunction]
pub(crate) fn describe_options(
    options: &Bound<'_, PyDict>,
    environ: &Bound<'_, PyAny>,
) -> PyResult<String> {
    convert(options)?.describe(lookup(environ)).map_err(|error| to_py_err(options.py(), &error))
}
