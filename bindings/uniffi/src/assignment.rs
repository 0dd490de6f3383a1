//! Decodes the requests that a master sends to an application's custom assignment strategy.

use pinfold_glue::table::API;
use serde_json::Value as Json;

use crate::Value;

/// Decodes the payload of a `worker_wanted` event.
///
/// Returns two values: the task as a `waiting_task` record, and the eligible workers as a list of
/// `free_worker` records.
#[uniffi::export]
pub fn assignment_request(payload: Vec<u8>) -> Vec<Value> {
    let json: Json = serde_json::from_slice(&payload).unwrap_or_default();
    let workers = json["workers"].as_array().map_or(&[][..], Vec::as_slice);
    let workers = workers.iter().map(|worker| record("free_worker", worker)).collect();
    vec![record("waiting_task", &json), Value::Sequence { values: workers }]
}

fn record(name: &str, json: &Json) -> Value {
    let record = API.records.iter().find(|record| record.name == name);
    let fields = record.map_or(&[][..], |record| record.fields);
    Value::Sequence { values: fields.iter().map(|field| value(&json[field.name])).collect() }
}

fn value(json: &Json) -> Value {
    match json {
        Json::Array(values) => Value::Sequence { values: values.iter().map(value).collect() },
        Json::String(text) => Value::Text { value: text.clone() },
        Json::Number(number) => Value::Number { value: number.as_i64().unwrap_or_default() },
        _ => Value::Null,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn assignment_request_follows_the_api_table_field_order() {
        let payload = br#"{"task":"t-1","priority":0,"attempt":1,"needs":[],"size":3,
            "workers":[{"worker":"w","load":0,"capacity":2,"abilities":["gpu"]}]}"#;
        let request = assignment_request(payload.into());
        let [Value::Sequence { values: task }, Value::Sequence { values: workers }] = &request[..]
        else {
            panic!("{request:?}");
        };
        assert_eq!(task[0], Value::Text { value: "t-1".into() });
        let Value::Sequence { values: worker } = &workers[0] else { panic!("{workers:?}") };
        assert_eq!(worker[2], Value::Number { value: 2 });
    }
}
