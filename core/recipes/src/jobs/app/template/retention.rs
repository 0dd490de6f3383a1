//! How long an App keeps its finished jobs, and how many.

use pinfold_client::Error;
use serde::Serialize;
use serde_json::Value;

use super::dialect::Dialect;
use super::given::Given;
use crate::base::session::invalid_argument;
use crate::jobs::declared::periods::DEFAULT_KEEP_RESULTS;
use crate::jobs::model::options::millis;

/// The limits that an App's masters enforce. 0 means no limit.
#[derive(Debug, Serialize)]
pub struct Retention {
    keep_results_ms: u64,
    keep_failed_ms: u64,
    max_results: u64,
    /// The number of receipts that the relays keep, or 0 for their default.
    max_receipts: u64,
    /// The arguments of `task_queue_expect_retention`, if the App has set a period.
    expected: Option<[u64; 2]>,
}

impl Retention {
    /// Checks the App's options, which are a JSON object. Null means no limit.
    ///
    /// # Errors
    /// Returns `INVALID_ARGUMENT` with a message that starts with the invalid option.
    pub fn new(dialect: &Dialect, options: &str) -> Result<Retention, Error> {
        let given = Given::parse(options)?;
        let invalid =
            |name, problem| invalid_argument(format!("{} {problem}", dialect.option(name)));
        let period = |name, jobs| match given.get(name).map(|value| (value, value.as_u64())) {
            None => Ok(None),
            Some((Value::Null, _)) => Ok(Some(0)),
            Some((_, Some(0))) if !dialect.zero_keeps_forever => {
                Err(invalid(name, format!("must be positive, or None to keep {jobs} forever")))
            }
            Some((_, Some(ms))) => Ok(Some(ms)),
            Some((_, None)) => Err(invalid(name, "must not be negative".to_owned())),
        };
        let periods =
            [period("keep_results_ms", "results")?, period("keep_failed_ms", "failed jobs")?];
        let low = dialect.counts.start();
        let high = dialect.counts.end();
        let count = |name| match given.get(name).filter(|count| !count.is_null()) {
            Some(count) if count.as_i64().is_none_or(|count| !dialect.counts.contains(&count)) => {
                Err(invalid(name, format!("is {count}, but must be between {low} and {high}")))
            }
            count => Ok(count.and_then(Value::as_u64).unwrap_or(0)),
        };
        Ok(Retention {
            keep_results_ms: periods[0].unwrap_or(millis(DEFAULT_KEEP_RESULTS)),
            keep_failed_ms: periods[1].unwrap_or(0),
            max_results: count("max_results")?,
            max_receipts: count("max_receipts")?,
            // No master keeps a job for less than 1 ms.
            expected: (periods != [None, None]).then(|| periods.map(|ms| ms.unwrap_or(1))),
        })
    }
}
