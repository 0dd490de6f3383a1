//! A minimal JSON API for C programs that have no JSON library. With this API, a C program can
//! exchange tasks and results with programs in other languages.
//!
//! Locations in a document are addressed with JSON pointers (RFC 6901).

use std::collections::BTreeMap;
use std::ffi::c_char;
use std::mem::MaybeUninit;
use std::ptr;
use std::sync::{Arc, Mutex, MutexGuard};

use pinfold_glue::app::{self, Binary, Output};
use pinfold_system::internal::lock;
use rustc_hash::FxHashMap;
use serde_json::{Map, Number, Value, json};

use crate::argconv::{CBytes, CText, SizeLimit};
use crate::failure::{Failure, catch_panic, guard, guard_or};
use crate::job_handle::Job;
use crate::kinds::{pinfold_job_t, pinfold_json_t, pinfold_status_t};
use crate::registry::{self, HandleType};

/// The maximum depth of a JSON pointer, which matches the parser's limit. Values are encoded and
/// dropped recursively, so unlimited nesting could overflow the stack.
const MAX_DEPTH: usize = 128;

/// The state behind a `pinfold_json_t` handle. It holds a JSON document, and owns the strings that
/// we have returned to the C caller.
pub(crate) struct Json(Mutex<Document>);

impl HandleType for Json {
    type Opaque = pinfold_json_t;
    const NAME: &'static str = "JSON document";
}

struct Document {
    value: Value,
    /// NUL-terminated copies of the texts that have been returned to C, by JSON pointer.
    texts: FxHashMap<(String, View), Box<[u8]>>,
    /// The names of the fields of the objects that C has listed, by JSON pointer.
    keys: FxHashMap<String, Vec<Box<[u8]>>>,
    /// The cached encoding of the document, as NUL-terminated text. The buffer is empty until the
    /// document is encoded, and every change to the document clears it.
    encoded: Vec<u8>,
    /// The jobs whose results replace a `null` in the document, by JSON pointer.
    outputs: BTreeMap<String, app::Job<Value>>,
    /// The kind of access whose failures are recorded, if the document belongs to an attempt.
    audited: Option<Access>,
    /// The messages of the audited failures that have not been corrected, by JSON pointer. The key
    /// is `None` if the pointer was NULL or not UTF-8.
    failures: BTreeMap<Option<String>, String>,
}

/// The way in which a string has been read.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum View {
    Text,
    Bytes,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Access {
    Read,
    Write,
}

impl Document {
    /// Returns the outputs at and below `pointer`, with the rest of their own pointers.
    fn outputs_below(&self, pointer: &str) -> Vec<(String, app::Job<Value>)> {
        let exact = self.outputs.get_key_value(pointer);
        // '0' is the character after '/'.
        let below = self.outputs.range(format!("{pointer}/")..format!("{pointer}0"));
        let relative =
            |(at, job): (&String, &app::Job<_>)| (at[pointer.len()..].into(), job.clone());
        exact.into_iter().chain(below).map(relative).collect()
    }

    fn insert(&mut self, pointer: &str, fragment: Fragment) -> Result<(), Failure> {
        let Fragment { value, outputs } = fragment;
        let (target, pointer) = resolve_mut(&mut self.value, pointer)?;
        *target = value;

        // The new value replaces the outputs at and below it. An output above it is replaced too,
        // because its placeholder has become a container.
        if !self.outputs.is_empty() {
            let below =
                self.outputs_below(&pointer).into_iter().map(|(at, _)| pointer.clone() + &at);
            let above = pointer.match_indices('/').map(|(end, _)| pointer[..end].to_owned());
            for replaced in below.chain(above) {
                self.outputs.remove(&replaced);
            }
        }
        self.outputs.extend(outputs.into_iter().map(|(at, job)| (pointer.clone() + &at, job)));

        self.texts.clear();
        self.keys.clear();
        self.encoded.clear();
        Ok(())
    }
}

/// A value, and the outputs in it.
struct Fragment {
    value: Value,
    /// The jobs, by their JSON pointers relative to `value`.
    outputs: Vec<(String, app::Job<Value>)>,
}

impl Json {
    pub(crate) fn new(value: Value, audited: Option<Access>) -> Arc<Json> {
        let state = Document {
            value,
            texts: FxHashMap::default(),
            keys: FxHashMap::default(),
            encoded: Vec::new(),
            outputs: BTreeMap::new(),
            audited,
            failures: BTreeMap::new(),
        };
        Arc::new(Json(Mutex::new(state)))
    }

    pub(crate) fn new_handle(value: Value) -> *mut pinfold_json_t {
        registry::insert(Json::new(value, None))
    }

    pub(crate) fn inspect<T>(&self, inspect: impl FnOnce(&Value) -> T) -> T {
        inspect(&self.state().value)
    }

    /// Returns the document with its outputs, as the arguments or the result of a job.
    pub(crate) fn to_output(&self) -> Output<Value> {
        let state = self.state();
        Output::with_inputs(&state.value, state.outputs_below(""))
    }

    /// Returns each element as the arguments of a job, if the document is an array of arrays.
    pub(crate) fn to_outputs(&self) -> Option<Vec<Output<Value>>> {
        let state = self.state();
        let call = |(index, args): (usize, &Value)| {
            let outputs = state.outputs_below(&format!("/{index}"));
            args.is_array().then(|| Output::with_inputs(args, outputs))
        };
        state.value.as_array()?.iter().enumerate().map(call).collect()
    }

    /// Stops recording failures, and returns one that has not been corrected.
    pub(crate) fn end_audit(&self) -> Option<String> {
        let mut state = self.state();
        state.audited = None;
        std::mem::take(&mut state.failures).into_values().next()
    }

    /// Reads or writes the value at `pointer` with `apply`, and audits the outcome. A success
    /// corrects an earlier failure at the same pointer.
    fn access<T>(
        &self,
        access: Access,
        pointer: CText,
        apply: impl FnOnce(&mut Document, &str) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let pointer = pointer.required("pointer");
        let mut state = self.state();
        let outcome = pointer.as_ref().map_err(Failure::clone).and_then(|at| apply(&mut state, at));
        match &outcome {
            _ if state.audited != Some(access) => {}
            Ok(_) => {
                state.failures.remove(&pointer.ok());
            }
            Err(error) => {
                state.failures.entry(pointer.ok()).or_insert_with(|| error.text());
            }
        }
        outcome
    }

    fn state(&self) -> MutexGuard<'_, Document> {
        lock(&self.0)
    }
}

/// The type of a JSON value.
pub(crate) struct JsonKind {
    /// The name of the type in error messages.
    pub(crate) description: &'static str,
    /// The `PINFOLD_JSON_*` constant.
    code: i32,
}

pub(crate) fn kind(value: &Value) -> JsonKind {
    match value {
        Value::Null => JsonKind { description: "null", code: 1 },
        Value::Bool(_) => JsonKind { description: "a boolean", code: 2 },
        Value::Number(_) => JsonKind { description: "a number", code: 3 },
        Value::String(_) => JsonKind { description: "a string", code: 4 },
        Value::Array(_) => JsonKind { description: "an array", code: 5 },
        Value::Object(_) => JsonKind { description: "an object", code: 6 },
    }
}

/// Returns the number of arrays and objects around the innermost value.
fn depth(value: &Value) -> usize {
    match value {
        Value::Array(items) => 1 + items.iter().map(depth).max().unwrap_or(0),
        Value::Object(fields) => 1 + fields.values().map(depth).max().unwrap_or(0),
        _ => 0,
    }
}

fn parse(data: CBytes, length: usize) -> Result<Value, Failure> {
    let data = data.copied(length, "data", SizeLimit::ANY)?;
    serde_json::from_slice(&data).map_err(|error| {
        let lines = data.split(|byte| *byte == b'\n').take(error.line().saturating_sub(1));
        let line_start: usize = lines.map(|line| line.len() + 1).sum();
        let offset =
            if error.is_eof() { data.len() } else { line_start + error.column().saturating_sub(1) };
        let text = error.to_string();
        let reason = text.split(" at line ").next().unwrap_or_default();
        Failure::argument(format!("data is not valid JSON: {reason} at offset {offset}"))
    })
}

/// Looks up the value at `pointer` and converts it. `expected` describes the required type for the
/// error message.
fn find<'a, T>(
    root: &'a Value,
    pointer: &str,
    expected: &str,
    convert: impl FnOnce(&'a Value) -> Option<T>,
) -> Result<T, Failure> {
    let Some(value) = root.pointer(pointer) else {
        return Err(Failure::argument(format!("there is no value at {pointer:?}")));
    };
    convert(value).ok_or_else(|| {
        let found = kind(value).description;
        Failure::argument(format!("expected {expected} at {pointer:?}, found {found}"))
    })
}

fn read<T>(
    json: *const pinfold_json_t,
    pointer: CText,
    expected: &str,
    convert: impl FnOnce(&Value) -> Option<T>,
) -> Result<T, Failure> {
    catch_panic(|| {
        registry::get::<Json>(json)?.access(Access::Read, pointer, |state, pointer| {
            find(&state.value, pointer, expected, convert)
        })
    })
}

/// Stores the result of a lookup in the caller's output parameter. Stores 0 if the lookup failed.
fn copy_out<T: Copy + Default>(
    found: Result<T, Failure>,
    target: Option<&mut MaybeUninit<T>>,
) -> pinfold_status_t {
    if let Some(target) = target {
        target.write(found.as_ref().copied().unwrap_or_default());
    }
    guard(|| found.map(drop))
}

/// Calls `text` to get a NUL-terminated string for the C caller. Returns the string and stores its
/// length in `length`. If `text` returns an error, the result is NULL and the length is 0.
fn return_string(
    text: impl FnOnce() -> Result<(*const u8, usize), Failure>,
    length: Option<&mut MaybeUninit<usize>>,
) -> *const c_char {
    let (text, count) = guard_or((ptr::null(), 0), text);
    if let Some(length) = length {
        length.write(count);
    }
    text.cast()
}

/// Returns the location that `pointer` addresses, creating it if necessary. Missing or null parents
/// are replaced with objects, or with arrays before `-`. Also returns the location's pointer with
/// an index for each `-`.
fn resolve_mut<'a>(root: &'a mut Value, pointer: &str) -> Result<(&'a mut Value, String), Failure> {
    if !pointer.is_empty() && !pointer.starts_with('/') {
        let text = format!("invalid JSON pointer {pointer:?}: it must start with '/'");
        return Err(Failure::argument(text));
    }
    if pointer.matches('/').count() > MAX_DEPTH {
        return Err(Failure::argument(format!("JSON pointer is deeper than {MAX_DEPTH} levels")));
    }
    let mut value = root;
    let mut resolved = String::new();
    for part in pointer.split('/').skip(1) {
        let name = part.replace("~1", "/").replace("~0", "~");
        if value.is_null() {
            *value = if name == "-" { Value::Array(Vec::new()) } else { Map::new().into() };
        }
        let found = kind(value).description;
        resolved.push('/');
        resolved.push_str(&match value {
            Value::Array(items) if name == "-" => items.len().to_string(),
            _ => name.replace('~', "~0").replace('/', "~1"),
        });
        let child = match value {
            Value::Object(fields) => Some(fields.entry(name).or_insert(Value::Null)),
            Value::Array(items) => {
                if name == "-" || name == items.len().to_string() {
                    items.push(Value::Null);
                    items.last_mut()
                } else {
                    let index = name.parse().ok().filter(|index: &usize| index.to_string() == name);
                    index.and_then(|index| items.get_mut(index))
                }
            }
            _ => None,
        };
        value = child.ok_or_else(|| {
            Failure::argument(format!("cannot set {pointer:?}: {found} has no element {part:?}"))
        })?;
    }
    Ok((value, resolved))
}

fn set(
    json: *mut pinfold_json_t,
    pointer: CText,
    value: impl FnOnce() -> Result<Value, Failure>,
) -> pinfold_status_t {
    set_fragment(json, pointer, || Ok(Fragment { value: value()?, outputs: Vec::new() }))
}

fn set_fragment(
    json: *mut pinfold_json_t,
    pointer: CText,
    fragment: impl FnOnce() -> Result<Fragment, Failure>,
) -> pinfold_status_t {
    guard(|| {
        let json = registry::get::<Json>(json)?;
        let fragment = fragment();
        json.access(Access::Write, pointer, |state, pointer| state.insert(pointer, fragment?))
    })
}

/// Creates a JSON document that contains an empty object. The caller must free it with
/// `pinfold_json_free`. Returns NULL only after an internal error.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_json_new() -> *mut pinfold_json_t {
    guard_or(ptr::null_mut(), || Ok(Json::new_handle(Value::Object(Map::new()))))
}

/// Parses JSON text, such as the payload of a task, and stores the new document in `*json`. The
/// document does not refer to `data` after the call, and the caller must free it with
/// `pinfold_json_free`. On failure, `*json` is set to NULL.
///
/// Errors: `PINFOLD_ERR_INVALID_ARGUMENT` if `data` is not valid JSON. `pinfold_last_message`
/// returns the reason and the byte offset.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_json_parse(
    data: CBytes,
    length: usize,
    json: Option<&mut MaybeUninit<*mut pinfold_json_t>>,
) -> pinfold_status_t {
    guard(|| {
        let json = json.ok_or_else(|| Failure::argument("json is NULL".into()))?;
        json.write(ptr::null_mut());
        json.write(Json::new_handle(parse(data, length)?));
        Ok(())
    })
}

/// Frees a JSON document and invalidates all strings obtained from it. Does nothing if `json` is
/// NULL.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_json_free(json: *mut pinfold_json_t) -> pinfold_status_t {
    guard(|| registry::remove::<Json>(json).map(drop))
}

/// Returns the type of the value at `pointer` as a `PINFOLD_JSON_*` value. Returns
/// `PINFOLD_JSON_NOTHING` if there is no such value or an argument is invalid.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_json_kind(json: *const pinfold_json_t, pointer: CText) -> i32 {
    let kind = || {
        let json = registry::get::<Json>(json)?;
        let pointer = pointer.required("pointer")?;
        Ok(json.inspect(|root| root.pointer(&pointer).map_or(0, |value| kind(value).code)))
    };
    catch_panic(kind).unwrap_or(0)
}

/// Returns the size of the array or object at `pointer`. The size is the number of elements or
/// fields. Returns 0 for any other value.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_json_count(json: *const pinfold_json_t, pointer: CText) -> usize {
    let count = |value: &Value| match value {
        Value::Array(items) => Some(items.len()),
        Value::Object(fields) => Some(fields.len()),
        _ => None,
    };
    read(json, pointer, "an array or an object", count).unwrap_or(0)
}

/// Returns the NUL-terminated string at `pointer`, and stores its length in `*length` unless
/// `length` is NULL. The document owns the string, which is valid until the document is modified or
/// freed.
///
/// Returns NULL if the value is missing or is not a string. `pinfold_last_message` then returns the
/// reason.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_json_text(
    json: *const pinfold_json_t,
    pointer: CText,
    length: Option<&mut MaybeUninit<usize>>,
) -> *const c_char {
    let text = || {
        registry::get::<Json>(json)?.access(Access::Read, pointer, |state, pointer| {
            let Document { value, texts, .. } = state;
            let text = find(value, pointer, "a string", Value::as_str)?;
            let copy = texts.entry((pointer.to_owned(), View::Text));
            Ok((copy.or_insert_with(|| terminated(text.as_bytes())).as_ptr(), text.len()))
        })
    };
    return_string(text, length)
}

/// Returns the bytes that the Base64 string at `pointer` stands for, such as the `bytes` of a
/// Python task, and stores their number in `*length` unless `length` is NULL. The document owns the
/// bytes, which are valid until the document is modified or freed.
///
/// Returns NULL if the value is missing or is not Base64. `pinfold_last_message` then returns the
/// reason.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_json_bytes(
    json: *const pinfold_json_t,
    pointer: CText,
    length: Option<&mut MaybeUninit<usize>>,
) -> *const u8 {
    let bytes = || {
        registry::get::<Json>(json)?.access(Access::Read, pointer, |state, pointer| {
            let decode = |value: &Value| serde_json::from_value::<Binary>(value.clone()).ok();
            let Binary(bytes) = find(&state.value, pointer, "a Base64 string", decode)?;
            let copy = state.texts.entry((pointer.to_owned(), View::Bytes));
            Ok((copy.or_insert_with(|| terminated(&bytes)).as_ptr(), bytes.len()))
        })
    };
    return_string(bytes, length).cast()
}

/// Returns the NUL-terminated name of the field at `index` in the object at `pointer`, and stores
/// its length in `*length` unless `length` is NULL. The fields are in the order of their names, and
/// `pinfold_json_count` returns their number. The name is valid until the document is modified or
/// freed. In a pointer to the field, write `~` as `~0` and `/` as `~1`.
///
/// Returns NULL if the value is not an object, or has too few fields.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_json_key(
    json: *const pinfold_json_t,
    pointer: CText,
    index: usize,
    length: Option<&mut MaybeUninit<usize>>,
) -> *const c_char {
    let key = || {
        let found =
            registry::get::<Json>(json)?.access(Access::Read, pointer, |state, pointer| {
                let fields = find(&state.value, pointer, "an object", Value::as_object)?;
                let copy = || fields.keys().map(|key| terminated(key.as_bytes())).collect();
                let keys = state.keys.entry(pointer.to_owned()).or_insert_with(copy);
                Ok(keys.get(index).map(|key| (key.as_ptr(), key.len() - 1)))
            })?;
        // A loop may read until it receives NULL, which must not fail its attempt.
        found.ok_or_else(|| Failure::argument(format!("the object has no field at index {index}")))
    };
    return_string(key, length)
}

fn terminated(text: &[u8]) -> Box<[u8]> {
    [text, b"\0"].concat().into_boxed_slice()
}

/// Stores the integer at `pointer` in `*number`. Stores 0 on failure.
///
/// Errors: `PINFOLD_ERR_INVALID_ARGUMENT` if the value is missing or is not an integer that fits in
/// `int64_t`.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_json_integer(
    json: *const pinfold_json_t,
    pointer: CText,
    number: Option<&mut MaybeUninit<i64>>,
) -> pinfold_status_t {
    copy_out(read(json, pointer, "a 64-bit integer", Value::as_i64), number)
}

/// Stores the number at `pointer` in `*number`. Stores 0 on failure.
///
/// Errors: `PINFOLD_ERR_INVALID_ARGUMENT` if the value is missing or is not a number.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_json_number(
    json: *const pinfold_json_t,
    pointer: CText,
    number: Option<&mut MaybeUninit<f64>>,
) -> pinfold_status_t {
    copy_out(read(json, pointer, "a number", Value::as_f64), number)
}

/// Stores the boolean at `pointer` in `*truth`, as 1 or 0. Stores 0 on failure.
///
/// Errors: `PINFOLD_ERR_INVALID_ARGUMENT` if the value is missing or is not a boolean.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_json_truth(
    json: *const pinfold_json_t,
    pointer: CText,
    truth: Option<&mut MaybeUninit<i32>>,
) -> pinfold_status_t {
    let convert = |value: &Value| value.as_bool().map(i32::from);
    copy_out(read(json, pointer, "a boolean", convert), truth)
}

/// Parses `data` as JSON and stores the resulting value at `pointer`. For example, `data` can be
/// `null`, `[]` or the output of `pinfold_json_encode`.
///
/// Missing parents are created. To append to an array, use `-` as the index.
///
/// Errors: `PINFOLD_ERR_INVALID_ARGUMENT` if `data` is not valid JSON, or if `pointer` does not
/// address a location that can hold a value.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_json_set(
    json: *mut pinfold_json_t,
    pointer: CText,
    data: CBytes,
    length: usize,
) -> pinfold_status_t {
    set(json, pointer, || parse(data, length))
}

/// Stores a copy of the string `text` at `pointer`. See `pinfold_json_set` for how `pointer` is
/// resolved.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_json_set_text(
    json: *mut pinfold_json_t,
    pointer: CText,
    text: CText,
) -> pinfold_status_t {
    set(json, pointer, || Ok(Value::String(text.required("text")?)))
}

/// Stores `length` bytes at `pointer` as a Base64 string, which a Python task receives as `bytes`
/// if the parameter has that type. See `pinfold_json_set` for how `pointer` is resolved.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_json_set_bytes(
    json: *mut pinfold_json_t,
    pointer: CText,
    data: CBytes,
    length: usize,
) -> pinfold_status_t {
    set(json, pointer, || Ok(json!(Binary(data.copied(length, "data", SizeLimit::ANY)?.into()))))
}

/// Stores an integer at `pointer`. See `pinfold_json_set` for how `pointer` is resolved.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_json_set_integer(
    json: *mut pinfold_json_t,
    pointer: CText,
    number: i64,
) -> pinfold_status_t {
    set(json, pointer, || Ok(number.into()))
}

/// Stores a floating-point number at `pointer`. See `pinfold_json_set` for how `pointer` is
/// resolved.
///
/// Errors: `PINFOLD_ERR_INVALID_ARGUMENT` if `number` is infinite or NaN.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_json_set_number(
    json: *mut pinfold_json_t,
    pointer: CText,
    number: f64,
) -> pinfold_status_t {
    set(json, pointer, || {
        let finite = Number::from_f64(number).map(Value::Number);
        finite.ok_or_else(|| Failure::argument(format!("number is {number}, but must be finite")))
    })
}

/// Stores a boolean at `pointer`, which is false if `truth` is 0 and true otherwise. See
/// `pinfold_json_set` for how `pointer` is resolved.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_json_set_truth(
    json: *mut pinfold_json_t,
    pointer: CText,
    truth: i32,
) -> pinfold_status_t {
    set(json, pointer, || Ok((truth != 0).into()))
}

/// Stores a copy of the value at `source_pointer` in `source`, including its outputs, at `pointer`.
/// See `pinfold_json_set` for how `pointer` is resolved. `source` may be `json` itself.
///
/// Errors: `PINFOLD_ERR_INVALID_ARGUMENT` if `source` has no such value, or if the copy would be
/// nested more than 128 levels deep.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_json_set_copy(
    json: *mut pinfold_json_t,
    pointer: CText,
    source: *const pinfold_json_t,
    source_pointer: CText,
) -> pinfold_status_t {
    set_fragment(json, pointer, || {
        let source = registry::get::<Json>(source)?;
        let (value, outputs) = source.access(Access::Read, source_pointer, |state, from| {
            Ok((find(&state.value, from, "a value", Some)?.clone(), state.outputs_below(from)))
        })?;
        if pointer.required("pointer")?.matches('/').count() + depth(&value) > MAX_DEPTH {
            return Err(Failure::argument(format!("the copy is deeper than {MAX_DEPTH} levels")));
        }
        Ok(Fragment { value, outputs })
    })
}

/// Stores the output of `job` at `pointer`, which is a placeholder for its result. The document
/// shows it as null. See `pinfold_json_set` for how `pointer` is resolved.
///
/// A job whose arguments contain an output waits for that result. If the whole result of an attempt
/// is an output, its job ends as the other job ends. `job` may be freed after this call.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_json_set_output(
    json: *mut pinfold_json_t,
    pointer: CText,
    job: *const pinfold_job_t,
) -> pinfold_status_t {
    set_fragment(json, pointer, || {
        let job = registry::get::<Job>(job)?.job.clone();
        Ok(Fragment { value: Value::Null, outputs: vec![(String::new(), job)] })
    })
}

/// Encodes the document as NUL-terminated UTF-8 text, for example to use it as the result of a
/// task. Stores the length in `*length` unless `length` is NULL. Returns NULL if the handle is
/// invalid.
///
/// The document owns the string, which is valid until the document is modified or freed.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_json_encode(
    json: *const pinfold_json_t,
    length: Option<&mut MaybeUninit<usize>>,
) -> *const c_char {
    let text = || {
        let json = registry::get::<Json>(json)?;
        let Document { value, encoded, .. } = &mut *json.state();
        if encoded.is_empty() {
            *encoded = value.to_string().into_bytes();
            encoded.push(0);
        }
        Ok((encoded.as_ptr(), encoded.len() - 1))
    };
    return_string(text, length)
}
