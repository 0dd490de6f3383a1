//! Converts the submit options of a call.

use bytes::Bytes;
use pinfold_recipes::TaskOptions;
use pinfold_recipes::internal::inherit_defaults;
use serde::Deserialize;
use serde::de::value::MapDeserializer;
use serde_json::Value as Json;

use crate::Error;
use crate::api::{Kind, SUBMIT_OPTIONS};
use crate::invocation::Invocation;

/// Pairs each payload with the options of `call` and, if there are `keys`, with its own key.
pub(super) fn batch(
    payloads: Vec<Bytes>,
    keys: Option<Vec<String>>,
    call: &mut Invocation,
) -> Result<Vec<(Bytes, TaskOptions)>, Error> {
    let count = payloads.len();
    let has_key = !call.is_empty_text("key");
    let options = task_options(call)?;
    if has_key && (count > 1 || keys.is_some()) {
        let message = "key identifies a single job; pass one key per payload in keys instead";
        return Err(Error::invalid_argument(message));
    }
    let Some(keys) = keys else {
        return Ok(payloads.into_iter().map(|payload| (payload, options.clone())).collect());
    };
    if keys.len() != count {
        let message = format!("keys has {} entries, but payloads has {count}", keys.len());
        return Err(Error::invalid_argument(message));
    }
    let keyed = |key| options.clone().key(key);
    Ok(payloads.into_iter().zip(keys.into_iter().map(keyed)).collect())
}

/// Takes the submit options of a call. They are passed by name, so this function lists none.
pub(crate) fn task_options(call: &mut Invocation) -> Result<TaskOptions, Error> {
    let mut values = Vec::with_capacity(SUBMIT_OPTIONS.len());
    for arg in SUBMIT_OPTIONS {
        let value = match arg.kind {
            Kind::Text => Json::from(call.text(arg.name)?),
            Kind::TextList => call.strings(arg.name)?.into(),
            Kind::Properties => call.properties(arg.name)?.into_iter().collect(),
            Kind::Bool => call.boolean(arg.name)?.into(),
            Kind::F64 => match call.float(arg.name)? {
                number if number.is_finite() => number.into(),
                number => {
                    let message = format!("{} is {number}, but must be finite", arg.name);
                    return Err(Error::invalid_argument(message));
                }
            },
            Kind::I64 if arg.name == "keep_result_ms" && call.is_number(arg.name, -1) => {
                i64::MAX.into()
            }
            // Every option of this type is a duration or a time.
            Kind::I64 => call.milliseconds(arg.name)?.into(),
            _ => call.number(arg.name)?.into(),
        };
        values.push((arg.name, value));
    }
    let deserializer = MapDeserializer::<_, serde_json::Error>::new(values.into_iter());
    TaskOptions::deserialize(deserializer)
        .map(inherit_defaults)
        .map_err(|error| Error::invalid_argument(format!("invalid job option: {error}")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::code;
    use crate::table::API;
    use crate::{Argument, RecipeCall};

    fn options_from(values: Vec<Argument>) -> TaskOptions {
        let arguments = [vec!["/queue".into(), Bytes::new().into()], values].concat();
        task_options(&mut RecipeCall::new("task_queue_submit", arguments).unwrap().invocation)
            .unwrap()
    }

    #[test]
    fn the_key_option_applies_only_to_a_batch_of_one() {
        let batch_with_key = |count: usize, key: &str| {
            let submit = API.entry("task_queue_submit_many").unwrap();
            let payloads = vec![Bytes::new(); count];
            let arguments = submit.args.iter().map(|arg| match arg.name {
                "root" => "/queue".into(),
                "payloads" => payloads.clone().into(),
                "key" => key.into(),
                _ => Argument::Absent,
            });
            let mut call = RecipeCall::new(submit.name, arguments.collect()).unwrap().invocation;
            batch(payloads, None, &mut call)
        };
        assert_eq!(batch_with_key(1, "k").unwrap()[0].1, TaskOptions::new().key("k"));
        assert_eq!(batch_with_key(2, "").unwrap()[1].1, TaskOptions::new());
        assert_eq!(batch_with_key(2, "k").unwrap_err().code, code::INVALID_ARGUMENT);
    }

    #[test]
    fn every_option_of_the_table_reaches_the_core() {
        assert_eq!(options_from(Vec::new()), TaskOptions::new(), "the defaults differ");
        let submit = API.entry("task_queue_submit").unwrap();
        for (index, arg) in submit.args[2..].iter().enumerate() {
            let mut values = vec![Argument::Absent; index];
            values.push(match arg.kind {
                Kind::Text => "a".into(),
                Kind::TextList => vec!["a".to_owned()].into(),
                Kind::Properties => vec![("a".to_owned(), "b".to_owned())].into(),
                Kind::Bool => true.into(),
                Kind::F64 => 7.0.into(),
                _ => Argument::Number(7),
            });
            assert_ne!(options_from(values), TaskOptions::new(), "{} is ignored", arg.name);
        }
    }
}
