//! Finds a text in the key, the arguments or the error message of a job.

use std::fmt::Write as _;
use std::str::FromStr;

use memchr::memmem::{self, Finder};
use pinfold_client::Error;

use crate::base::session::invalid_argument;
use crate::tasks::model::job_key::job_key;
use crate::tasks::model::task::FoundTask;

/// The text that precedes the positional and the keyword arguments in the payload of an App's job.
const ARGUMENT_LABELS: [&[u8]; 2] = [br#"{"args":"#, br#","kwargs":"#];

/// The part of a job in which a text is searched.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SearchScope {
    /// The key, the arguments or the error message must contain the text.
    Anywhere,
    /// The key must equal the text, with or without the task's name that an App puts before it.
    Key,
    /// The arguments must contain the text.
    Arguments,
    /// The error message must contain the text.
    Error,
}

impl FromStr for SearchScope {
    type Err = Error;

    fn from_str(name: &str) -> Result<SearchScope, Error> {
        match name {
            "key" => Ok(SearchScope::Key),
            "arguments" => Ok(SearchScope::Arguments),
            "error" => Ok(SearchScope::Error),
            _ => Err(invalid_argument(format!(
                "cannot search in {name:?}: use key, arguments or error"
            ))),
        }
    }
}

/// A search for a text. Except for an exact key, it ignores the case of ASCII letters.
#[derive(Clone, Debug)]
pub struct TextSearch {
    text: String,
    scope: SearchScope,
    /// The text in lower case, and the other forms that it can have in a JSON string.
    forms: Vec<Finder<'static>>,
    /// The text as it is stored if it was copied from the arguments that the console shows.
    stored_form: Option<Finder<'static>>,
}

impl TextSearch {
    /// Prepares to find `text`.
    pub fn new(text: &str, scope: SearchScope) -> TextSearch {
        let quoted = serde_json::Value::from(text).to_string();
        let escaped = &quoted[1..quoted.len() - 1];
        let mut ascii = String::new();
        for unit in escaped.encode_utf16() {
            match u8::try_from(unit) {
                Ok(byte) if byte.is_ascii() => ascii.push(byte.into()),
                _ => _ = write!(ascii, "\\u{unit:04x}"),
            }
        }
        let mut forms = Vec::from([text, escaped, &ascii].map(str::to_ascii_lowercase));
        forms.dedup();
        let forms = forms.iter().map(|form| Finder::new(form).into_owned()).collect();
        let stored = Some(stored_form(text)).filter(|stored| stored != text);
        let stored_form = stored.map(|text| Finder::new(&text.to_ascii_lowercase()).into_owned());
        TextSearch { text: text.to_owned(), scope, forms, stored_form }
    }

    fn is_in(&self, data: &[u8]) -> bool {
        contains_any(data, &self.forms)
    }

    fn is_in_arguments(&self, payload: &[u8]) -> bool {
        let forms = || self.forms.iter().chain(&self.stored_form);
        without_labels(payload).iter().any(|part| contains_any(part, forms()))
    }

    pub(super) fn matches(&self, job: &FoundTask) -> bool {
        let key = &job.head.options.key;
        let is_in_arguments =
            || job.payload.as_ref().is_some_and(|(data, _)| self.is_in_arguments(data));
        let is_in_error = || self.is_in(job.error_message().as_bytes());
        match self.scope {
            SearchScope::Anywhere => {
                self.is_in(key.as_bytes()) || is_in_error() || is_in_arguments()
            }
            SearchScope::Key => *key == self.text || *key == job_key(job.function(), &self.text),
            SearchScope::Arguments => is_in_arguments(),
            SearchScope::Error => is_in_error(),
        }
    }
}

fn contains_any<'a>(data: &[u8], forms: impl IntoIterator<Item = &'a Finder<'static>>) -> bool {
    let data = data.to_ascii_lowercase();
    forms.into_iter().any(|form| form.find(&data).is_some())
}

/// Converts `width=640` and `"width": 640, "dpi"` to the compact JSON in which an App stores them.
fn stored_form(text: &str) -> String {
    let compact = text.replace("\": ", "\":").replace(", \"", ",\"");
    let is_name = |name: &str| name.chars().all(|c| c.is_alphanumeric() || c == '_');
    match compact.split_once('=') {
        Some((name, value)) if is_name(name) => format!("\"{name}\":{value}"),
        _ => compact,
    }
}

/// Returns the parts of a payload around [`ARGUMENT_LABELS`], which would match in every job.
fn without_labels(payload: &[u8]) -> [&[u8]; 2] {
    let [positional, keyword] = ARGUMENT_LABELS;
    let Some(call) = payload.strip_prefix(positional) else { return [payload, &[]] };
    memmem::find(call, keyword).map_or([call, &[]], |at| [&call[..at], &call[at + keyword.len()..]])
}
