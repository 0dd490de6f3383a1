//! Converts Python arguments, such as byte strings, modes, ACLs and timeouts, to glue types.

use std::fmt::Display;
use std::time::Duration;

use bytes::Bytes;
use pinfold_glue::api::{Arg, Kind};
use pinfold_glue::{Acl, Argument, CreateMode, Error, WatcherType, enumeration};
use pyo3::exceptions::{PyOverflowError, PyTypeError, PyValueError};
use pyo3::prelude::*;
use pyo3::types::{PyByteArray, PyBytes, PyMapping, PyMemoryView, PyString, PyTuple};

use crate::job_handle::JobHandle;
use crate::multi;
use crate::provided_hold::ProvidedHold;
use crate::template::{self, Template};

/// Converts a `bytes`, `bytearray` or `memoryview` object to znode data.
///
/// A `str` is rejected, because the binding would have to guess an encoding. Other clients also
/// read the data, and they might expect a different encoding.
pub(crate) fn data(value: &Bound<'_, PyAny>) -> PyResult<Bytes> {
    if let Ok(bytes) = value.cast::<PyBytes>() {
        return Ok(Bytes::copy_from_slice(bytes.as_bytes()));
    }
    if let Ok(array) = value.cast::<PyByteArray>() {
        return Ok(array.to_vec().into());
    }
    if value.is_instance_of::<PyMemoryView>() {
        let copy = value.call_method0("tobytes")?;
        return Ok(Bytes::copy_from_slice(copy.cast::<PyBytes>()?.as_bytes()));
    }
    let name = value.get_type().name()?;
    Err(PyTypeError::new_err(format!("a bytes-like object is required, not '{name}'")))
}

/// Nullable znode data. `None` maps to ZooKeeper's null data, which is distinct from `b""`.
pub(crate) struct Data(pub(crate) Option<Bytes>);

impl Data {
    /// The default data of a new znode.
    pub(crate) const EMPTY: Data = Data(Some(Bytes::new()));
}

impl<'a, 'py> FromPyObject<'a, 'py> for Data {
    type Error = PyErr;

    fn extract(value: Borrowed<'a, 'py, PyAny>) -> PyResult<Data> {
        if value.is_none() {
            return Ok(Data(None));
        }
        data(&value).map(|data| Data(Some(data)))
    }
}

/// Converts an operation's arguments to the types that the API table specifies. `None` selects an
/// argument's default value.
pub(crate) fn convert_arguments(
    args: &[Arg],
    values: &Bound<'_, PyTuple>,
) -> PyResult<Vec<Argument>> {
    let convert = |(value, arg): (Bound<'_, PyAny>, &Arg)| match arg.kind {
        Kind::I32 | Kind::U32 | Kind::I64 | Kind::Recipe if !value.is_none() => {
            extract_integer(arg.name, &value, i64::MIN, i64::MAX).map(Argument::Number)
        }
        _ => convert_argument(arg, &value)
            .map_err(|error| with_argument_name(value.py(), arg.name, error)),
    };
    values.iter().zip(args).map(convert).collect()
}

pub(crate) fn convert_argument(arg: &Arg, value: &Bound<'_, PyAny>) -> PyResult<Argument> {
    if value.is_none() {
        return Ok(Argument::Absent);
    }
    if let Some(enumeration) = arg.kind.enumeration() {
        let name: String = value.extract()?;
        return Argument::variant(enumeration, &name)
            .map_err(|error| PyValueError::new_err(error.message));
    }
    Ok(match arg.kind {
        Kind::Path | Kind::Text => Argument::Text(value.extract()?),
        Kind::Bytes => Argument::Bytes(data(value)?),
        Kind::Bool => Argument::Bool(value.extract()?),
        Kind::F64 => Argument::Real(value.extract()?),
        Kind::TextList => Argument::Texts(value.extract()?),
        Kind::Properties => Argument::Properties(properties(value)?),
        Kind::BytesList => {
            let list = value.try_iter()?.map(|item| data(&item?));
            Argument::Payloads(list.collect::<PyResult<_>>()?)
        }
        Kind::MultiOps => Argument::MultiOps(multi::ops(value)?),
        Kind::Template => Argument::Template(value.cast::<Template>()?.get().0.resolve()),
        Kind::Calls => Argument::Calls(template::calls(value)?.into()),
        Kind::Job if value.is_instance_of::<PyString>() => Argument::Text(value.extract()?),
        Kind::Job => Argument::Job(value.cast::<JobHandle>()?.get().0.clone()),
        Kind::Hold => Argument::Hold(Box::new(value.cast::<ProvidedHold>()?.get().0.clone())),
        _ => Argument::Number(value.extract()?),
    })
}

/// Converts a mapping from `str` to `str`. An error names the entry that has another type.
pub(crate) fn properties(value: &Bound<'_, PyAny>) -> PyResult<Vec<(String, String)>> {
    let Ok(mapping) = value.cast::<PyMapping>() else {
        let kind = value.get_type().name()?;
        return Err(PyTypeError::new_err(format!("expected a dict of strings, not {kind}")));
    };
    let pair = |item: Bound<'_, PyAny>| {
        let (name, text): (Bound<'_, PyAny>, Bound<'_, PyAny>) = item.extract()?;
        for (part, value) in [("name", &name), ("value of", &text)] {
            if !value.is_instance_of::<PyString>() {
                let name = name.repr()?;
                let kind = value.get_type().name()?;
                let message = format!("the {part} {name} must be a str, not {kind}");
                return Err(PyTypeError::new_err(message));
            }
        }
        Ok((name.extract()?, text.extract()?))
    };
    mapping.items()?.iter().map(pair).collect()
}

/// Converts the name of an enum variant, such as `"ephemeral_sequential"`, to its Rust value.
pub(crate) fn variant<T>(
    enumeration: &str,
    name: &str,
    from_value: impl FnOnce(i32) -> Result<T, Error>,
) -> PyResult<T> {
    let variant = enumeration::value_of(enumeration, name).and_then(from_value);
    variant.map_err(|error| PyValueError::new_err(error.message))
}

/// Parses the name of a create mode.
pub(crate) fn create_mode(name: &str) -> PyResult<CreateMode> {
    variant("create_mode", name, enumeration::create_mode)
}

/// Parses the name of a watch type.
pub(crate) fn watch_type(name: &str) -> PyResult<WatcherType> {
    variant("watch_type", name, enumeration::watch_type)
}

/// Converts a sequence of `(perms, scheme, id)` tuples to an ACL.
pub(crate) fn acl(value: &Bound<'_, PyAny>) -> PyResult<Vec<Acl>> {
    let mut list = Vec::new();
    for entry in value.try_iter()? {
        let (perms, scheme, id): (i32, String, String) = entry?.extract()?;
        list.push(Acl { perms, id: pinfold_glue::Id { scheme, id } });
    }
    Ok(list)
}

/// Converts the ACL of a create, where `None` stands for the client's default ACL.
pub(crate) fn acl_or_default(value: Option<&Bound<'_, PyAny>>) -> PyResult<Vec<Acl>> {
    value.map_or_else(|| Ok(Acl::client_default()), acl)
}

/// Converts a timeout in seconds to a `Duration`.
///
/// A negative timeout is treated as zero. `None`, or a value too large for a `Duration`, means no
/// timeout.
pub(crate) fn timeout(seconds: Option<f64>) -> PyResult<Option<Duration>> {
    let Some(seconds) = seconds else { return Ok(None) };
    if seconds.is_nan() {
        let message = "timeout is nan: pass a number of seconds, or None to wait indefinitely";
        return Err(PyValueError::new_err(message));
    }
    Ok(Duration::try_from_secs_f64(seconds.max(0.0)).ok())
}

/// Extracts the expected version of a znode.
pub(crate) fn version(value: &Bound<'_, PyAny>) -> PyResult<i32> {
    extract_integer("version", value, i32::MIN, i32::MAX)
}

/// Extracts a non-negative option, such as a count or a duration in milliseconds.
pub(crate) fn extract_u32(name: &str, value: &Bound<'_, PyAny>) -> PyResult<u32> {
    extract_integer(name, value, 0, u32::MAX)
}

/// Extracts an integer. If it overflows `T`, the error names the argument and the valid range.
fn extract_integer<'py, T>(name: &str, value: &Bound<'py, PyAny>, min: T, max: T) -> PyResult<T>
where
    T: for<'a> FromPyObject<'a, 'py, Error = PyErr> + Display,
{
    value.extract().map_err(|error: PyErr| {
        if error.is_instance_of::<PyOverflowError>(value.py()) {
            PyOverflowError::new_err(format!(
                "{name} is {value}, but must be between {min} and {max}"
            ))
        } else if let Ok(kind) = value.get_type().name()
            && error.is_instance_of::<PyTypeError>(value.py())
        {
            PyTypeError::new_err(format!("{name} must be an int, not {kind}"))
        } else {
            error
        }
    })
}

/// Prefixes the message of a Python exception with the name of the argument that caused it.
pub(crate) fn with_argument_name(py: Python<'_>, name: &str, error: PyErr) -> PyErr {
    let kind = error.get_type(py);
    // Adding the prefix means creating a new exception from a message. This does not work for types
    // that need more arguments, such as `UnicodeEncodeError`.
    let is_message_only = kind.is(py.get_type::<PyTypeError>())
        || kind.is(py.get_type::<PyValueError>())
        || kind.is(py.get_type::<PyOverflowError>());
    if !is_message_only {
        return error;
    }
    PyErr::from_type(kind, format!("{name}: {}", error.value(py)))
}
