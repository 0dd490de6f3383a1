//! The recipe methods of the native client. Recipe handles are plain JavaScript numbers.

use napi::ValueType;
use napi::bindgen_prelude::{BigInt, BufferSlice, ClassInstance, FromNapiValue, Unknown};
use napi_derive::napi;
use pinfold_glue::api::{API, Arg, Kind};
use pinfold_glue::{Argument, Op};

use crate::argument::{self, MultiEntry, bytes};
use crate::client::NativeClient;
use crate::error::Submitted;
use crate::template::NativeTemplate;

#[napi]
impl NativeClient {
    /// Submits the recipe operation `name`, with arguments in the order given by the API table. An
    /// `undefined` or `null` argument takes its default value.
    #[napi]
    pub fn recipe(&self, name: String, arguments: Vec<Unknown<'_>>) -> napi::Result<Submitted> {
        let arguments = convert_arguments(&name, arguments)?;
        Ok(self.submit(|| Op::recipe(&name, arguments?)))
    }

    /// Cancels a recipe operation. Returns `true` if the operation was still pending.
    #[napi]
    pub fn cancel(&self, ticket: f64) -> bool {
        // Tickets are small positive integers, so an `f64` represents them exactly.
        self.inner().cancel(ticket as u64)
    }

    /// Returns `true` if the client still holds a resource, such as a lock. `recipe` is the
    /// resource's handle. The check uses the local clock.
    #[napi]
    pub fn holds(&self, recipe: f64) -> bool {
        self.inner().holds(recipe as u64)
    }

    /// Returns `true` if an error of the leader's work only ends `term`.
    #[napi]
    pub fn ends_term(&self, term: f64, code: i32, path: Option<String>) -> bool {
        self.inner().ends_term(term as u64, code, path.as_deref())
    }

    /// Returns `true` if `task` is still assigned to `worker` under the fencing token `token`.
    #[napi]
    pub fn holds_task(&self, worker: f64, task: String, token: BigInt) -> bool {
        self.inner().holds_task(worker as u64, &task, token.get_i64().0)
    }

    /// Returns the details of an assigned task if its handler may be called now. They are JSON
    /// text, because each field of a JavaScript value would cost a call into the engine.
    #[napi]
    pub fn admit_task(&self, worker: f64, token: BigInt) -> Option<String> {
        serde_json::to_string(&self.inner().admit_task(worker as u64, token.get_i64().0)?).ok()
    }

    /// Commits the result of a task without a reply.
    #[napi]
    pub fn complete_task(&self, worker: f64, task: String, token: BigInt, result: BufferSlice<'_>) {
        self.inner().complete_task(worker as u64, &task, token.get_i64().0, bytes(result));
    }

    /// Sets whether the events that a master reports for every task are discarded.
    #[napi]
    pub fn mute_task_events(&self, master: f64, is_muted: bool) {
        self.inner().mute_task_events(master as u64, is_muted);
    }
}

/// Converts a JavaScript value to the argument type that the API table specifies.
///
/// The return type has two nested `Result`s. The outer one is an error if the value has the wrong
/// JavaScript type. The inner one is an error if the type is correct but the value is invalid.
pub(crate) fn convert_argument(
    arg: &Arg,
    value: Unknown<'_>,
) -> napi::Result<Result<Argument, pinfold_glue::Error>> {
    if matches!(value.get_type()?, ValueType::Undefined | ValueType::Null) {
        return Ok(Ok(Argument::Absent));
    }
    if value.get_type()? == ValueType::BigInt {
        // The TypeScript layer has already checked that the value fits in an `i64`.
        return Ok(Ok(Argument::Number(BigInt::from_unknown(value)?.get_i64().0)));
    }
    if let Some(enumeration) = arg.kind.enumeration() {
        let name = String::from_unknown(value)?;
        return Ok(Argument::variant(enumeration, &name));
    }
    Ok(Ok(match arg.kind {
        Kind::Path | Kind::Text => Argument::Text(String::from_unknown(value)?),
        Kind::Bytes => Argument::Bytes(bytes(BufferSlice::from_unknown(value)?)),
        Kind::Bool => Argument::Bool(bool::from_unknown(value)?),
        Kind::F64 => Argument::Real(f64::from_unknown(value)?),
        Kind::TextList => Argument::Texts(Vec::from_unknown(value)?),
        Kind::Properties => Argument::Properties(Vec::from_unknown(value)?),
        Kind::BytesList => {
            let list = Vec::<BufferSlice<'_>>::from_unknown(value)?;
            Argument::Payloads(list.into_iter().map(bytes).collect())
        }
        Kind::AclList => Argument::Acl(argument::acl(Vec::from_unknown(value)?)),
        Kind::AuthList => {
            let pairs = Vec::<(String, BufferSlice<'_>)>::from_unknown(value)?.into_iter();
            Argument::Credentials(pairs.map(|(scheme, secret)| (scheme, bytes(secret))).collect())
        }
        Kind::MultiOps => {
            let entries = Vec::<MultiEntry<'_>>::from_unknown(value)?;
            let ops: Result<_, _> = entries.into_iter().map(argument::multi).collect();
            return Ok(ops.map(Argument::MultiOps));
        }
        Kind::Template => {
            let template = ClassInstance::<NativeTemplate>::from_unknown(value)?;
            Argument::Template(template.inner.resolve())
        }
        _ => Argument::Number(i64::from_unknown(value)?),
    }))
}

/// Converts the arguments of the operation `name`. The results nest as in [`convert_argument`].
pub(crate) fn convert_arguments(
    name: &str,
    values: Vec<Unknown<'_>>,
) -> napi::Result<Result<Vec<Argument>, pinfold_glue::Error>> {
    let args = API.recipe(name).map(|(_, operation)| operation.args).unwrap_or_default();
    let mut list = Vec::with_capacity(values.len());
    for (value, arg) in values.into_iter().zip(args) {
        list.push(convert_argument(arg, value)?);
    }
    Ok(list.into_iter().collect())
}
