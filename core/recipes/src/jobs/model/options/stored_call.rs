//! The options of a job in the form in which a row of an outbox stores them.

use std::collections::BTreeMap;

use pinfold_client::Error;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::{TaskOptions, input_id};
use crate::base::session::invalid_argument;
use crate::jobs::record::JobId;

/// The ID of the job whose result or outcome replaces each placeholder, by JSON pointer.
type Placeholders = BTreeMap<String, String>;

#[derive(Serialize, Deserialize)]
struct StoredCall {
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    inputs: Placeholders,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    outcomes: Placeholders,
    #[serde(flatten)]
    options: Map<String, Value>,
}

thread_local! {
    /// The values that absent options have. `own` is listed so that it counts as known.
    static DEFAULTS: Value = {
        let mut defaults = json!(TaskOptions::new());
        defaults["own"] = Value::Null;
        defaults
    };
}

impl TaskOptions {
    /// Returns the options that are not defaults, by their names in the API table.
    pub(crate) fn changed(&self) -> Map<String, Value> {
        let Value::Object(mut options) = json!(self) else { return Map::new() };
        DEFAULTS.with(|defaults| options.retain(|name, value| defaults[name] != *value));
        options
    }

    /// Returns a JSON object with the options that are not defaults. It omits the name and
    /// `max_waiting`, which have columns of their own.
    pub(crate) fn to_column(&self) -> String {
        let mut options = self.changed();
        options.retain(|name, _| name != "name" && name != "max_waiting");
        let [inputs, outcomes] = [&self.inputs, &self.outcomes]
            .map(|all| all.iter().map(|(at, job)| (at.clone(), job.to_string())).collect());
        json!(StoredCall { inputs, outcomes, options }).to_string()
    }

    /// Parses the result of [`TaskOptions::to_column`].
    ///
    /// # Errors
    /// Returns `INVALID_ARGUMENT` if it is malformed, or has an option that this release lacks.
    pub(crate) fn from_column(column: &str) -> Result<TaskOptions, Error> {
        let invalid = |error| invalid_argument(format!("invalid options: {error}"));
        let StoredCall { inputs, outcomes, options } =
            serde_json::from_str(column).map_err(invalid)?;
        if let Some(name) = DEFAULTS.with(|all| options.keys().find(|name| all.get(name).is_none()))
        {
            return Err(invalid_argument(describe_unknown_option(name)));
        }
        let parse = |all: Placeholders| -> Result<Vec<(String, JobId)>, Error> {
            all.into_iter().map(|(at, job)| Ok((at, input_id(&job)?.expand()))).collect()
        };
        let options: TaskOptions = serde_json::from_value(options.into()).map_err(invalid)?;
        Ok(TaskOptions { inputs: parse(inputs)?, outcomes: parse(outcomes)?, ..options })
    }
}

/// Returns the error with which a relay keeps a row that has the unknown option `name`.
pub(crate) fn describe_unknown_option(name: &str) -> String {
    format!("unknown option {name:?}; a later release may have written it")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::stored_form::read;
    use crate::jobs::model::options::key_policy::KeyUntil;
    use crate::jobs::record::option_set::OptionSet;

    /// Returns the default options of a task that the submitter defines.
    fn defined() -> TaskOptions {
        TaskOptions::new().with_own(None)
    }

    #[track_caller]
    fn assert_column(options: &TaskOptions, json: &str) {
        assert_eq!(read::<Value>(&options.to_column()), read::<Value>(json));
        assert_eq!(TaskOptions::from_column(json).as_ref(), Ok(options));
    }

    #[test]
    fn options_keep_their_stored_form() {
        let options = TaskOptions {
            name: None,
            key: Some("order-17".into()),
            key_until: "finished".into(),
            replace: true,
            needs: vec!["gpu".into()],
            priority: 1,
            delay_ms: 2,
            not_before_ms: Some(3),
            max_attempts: Some(4),
            initial_backoff_ms: 5,
            backoff_factor: 1.5,
            max_backoff_ms: 6,
            backoff_jitter: 0.25,
            schedule_to_start_ms: 7,
            start_to_close_ms: 8,
            heartbeat_ms: 9,
            keep_result_ms: 10,
            limit_key: "acme".into(),
            max_running: 11,
            max_starts: 12,
            period_ms: 13,
            max_waiting: 0,
            metadata: [("tenant".into(), "north".into())].into(),
            after: vec!["t-0000000001".into()],
            inputs: vec![("/0".into(), JobId::from_sequence(2))],
            outcomes: vec![("/1".into(), JobId::from_sequence(3))],
            on_failure: "alert".into(),
            share_last_attempt: true,
            fairness_key: "customer".into(),
            on_failure_options: None,
            submit_once: true,
            own: Some(OptionSet::EMPTY),
            aliases: Vec::new(),
            detached: false,
            receipt: String::new(),
        };
        let json = r#"{
            "key":"order-17","key_until":"finished","replace":true,"needs":["gpu"],"priority":1,
            "delay_ms":2,"not_before_ms":3,"max_attempts":4,"initial_backoff_ms":5,
            "backoff_factor":1.5,"max_backoff_ms":6,"backoff_jitter":0.25,"schedule_to_start_ms":7,
            "start_to_close_ms":8,"heartbeat_ms":9,"keep_result_ms":10,"limit_key":"acme",
            "max_running":11,"max_starts":12,"period_ms":13,"metadata":{"tenant":"north"},
            "after":["t-0000000001"],"inputs":{"/0":"t-0000000002"},
            "outcomes":{"/1":"t-0000000003"},"on_failure":"alert","share_last_attempt":true,
            "fairness_key":"customer","submit_once":true,"own":[]
        }"#;
        assert_column(&options, json);
    }

    #[test]
    fn row_does_not_store_detached() {
        assert_eq!(defined().detached(true).to_column(), "{}");
    }

    #[test]
    fn nested_options_keep_their_stored_form() {
        let nested = defined().name("alert").max_waiting(1);
        let json = r#"{"on_failure_options":{
            "name":"alert","key":null,"key_until":"","replace":false,"needs":[],"priority":0,
            "delay_ms":0,"not_before_ms":null,"max_attempts":null,"initial_backoff_ms":1000,
            "backoff_factor":2.0,"max_backoff_ms":60000,"backoff_jitter":0.0,
            "schedule_to_start_ms":0,"start_to_close_ms":0,"heartbeat_ms":0,"keep_result_ms":0,
            "limit_key":"","max_running":0,"max_starts":0,"period_ms":0,"max_waiting":1,
            "metadata":{},"after":[],"on_failure":"","share_last_attempt":false,"fairness_key":"",
            "on_failure_options":null,"submit_once":false
        }}"#;
        assert_column(&defined().on_failure_options(nested), json);
    }

    #[test]
    fn flags_and_key_lifetimes_keep_their_stored_form() {
        for (options, json) in [
            (defined().replace(true), r#"{"replace":true}"#),
            (defined().share_last_attempt(true), r#"{"share_last_attempt":true}"#),
            (defined().submit_once(true), r#"{"submit_once":true}"#),
            (defined().key_until(KeyUntil::Started), r#"{"key_until":"started"}"#),
            (defined().key_until(KeyUntil::Finished), r#"{"key_until":"finished"}"#),
            (defined().key_until(KeyUntil::Deleted), r#"{"key_until":"deleted"}"#),
        ] {
            assert_column(&options, json);
        }
    }
}
