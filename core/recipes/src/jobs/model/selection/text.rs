//! Finds a text in the key, the arguments or the error message of a job.

use std::str::FromStr;

use memchr::memmem::Finder;
use pinfold_client::Error;

use super::arguments::{ArgumentSearch, without_labels};
use super::json::{ascii, is_json};
use crate::base::session::invalid_argument;
use crate::jobs::model::job::FoundJob;
use crate::jobs::model::job_key::job_key;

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
    /// The text as it is stored if it is a part of the JSON that the console shows.
    stored_form: Option<Finder<'static>>,
    /// The values that the text lists. Such a text never matches a part of a longer value.
    arguments: Option<ArgumentSearch>,
}

impl TextSearch {
    /// Prepares to find `text`.
    pub fn new(text: &str, scope: SearchScope) -> TextSearch {
        let quoted = serde_json::Value::from(text).to_string();
        let escaped = &quoted[1..quoted.len() - 1];
        let mut forms = Vec::from([text, escaped, &ascii(escaped)].map(str::to_ascii_lowercase));
        forms.dedup();
        let forms = forms.iter().map(|form| Finder::new(form).into_owned()).collect();
        let stored = Some(stored_form(text)).filter(|stored| stored != text);
        let stored_form = stored.map(|text| Finder::new(&text.to_ascii_lowercase()).into_owned());
        let arguments = ArgumentSearch::parse(text);
        TextSearch { text: text.to_owned(), scope, forms, stored_form, arguments }
    }

    fn is_in(&self, data: &[u8]) -> bool {
        match self.arguments {
            Some(_) => contains_whole(data, &self.forms),
            None => contains_any(data, &self.forms),
        }
    }

    fn is_in_arguments(&self, payload: &[u8]) -> bool {
        let parts = without_labels(payload);
        let has_text = || parts.iter().any(|part| self.is_in(part));
        let has_stored_form = |form: &Finder<'static>| {
            parts.iter().any(|part| contains_any(part, std::slice::from_ref(form)))
        };
        match &self.arguments {
            // In JSON, the text `name=value` can only be inside a string, which is no argument.
            Some(list) => {
                list.is_in(payload) || (has_text() && !(list.names_argument() && is_json(payload)))
            }
            None => self.stored_form.as_ref().is_some_and(has_stored_form) || has_text(),
        }
    }

    /// Also finds a text that was copied from a page, which shows line breaks as spaces.
    fn is_in_error(&self, message: &str) -> bool {
        let one_line = || Vec::from_iter(message.split_ascii_whitespace()).join(" ");
        let is_reflowed = message.contains(['\n', '\t']) || message.contains("  ");
        self.is_in(message.as_bytes()) || (is_reflowed && self.is_in(one_line().as_bytes()))
    }

    pub(super) fn matches(&self, job: &FoundJob) -> bool {
        let key = &job.head.options.key;
        let is_in_arguments =
            || job.payload.as_ref().is_some_and(|(data, _)| self.is_in_arguments(data));
        let is_in_error = || self.is_in_error(job.error_message());
        match self.scope {
            SearchScope::Anywhere => {
                self.is_in(key.as_bytes()) || is_in_error() || is_in_arguments()
            }
            SearchScope::Key => *key == self.text || *key == job_key(job.task(), &self.text),
            SearchScope::Arguments => is_in_arguments(),
            SearchScope::Error => is_in_error(),
        }
    }

    /// Returns `true` if the search covers arguments that the record of `job` lacks.
    pub(super) fn may_miss(&self, job: &FoundJob) -> bool {
        matches!(self.scope, SearchScope::Anywhere | SearchScope::Arguments)
            && job.payload.as_ref().is_none_or(|(kept, bytes)| kept.len() < *bytes)
    }
}

fn contains_any(data: &[u8], forms: &[Finder<'static>]) -> bool {
    let data = data.to_ascii_lowercase();
    forms.iter().any(|form| form.find(&data).is_some())
}

/// Returns `true` if `data` contains a form that is not part of a longer name or value, as
/// `width=640` is in `max_width=640` and in `width=640.5`.
fn contains_whole(data: &[u8], forms: &[Finder<'static>]) -> bool {
    let data = data.to_ascii_lowercase();
    let is_letter = |byte: &u8| byte.is_ascii_alphanumeric() || *byte == b'_' || !byte.is_ascii();
    let is_continued = |rest: &[u8]| match rest {
        [b'.' | b'-' | b'+' | b'@' | b'/' | b':', next, ..] | [next, ..] => is_letter(next),
        [] => false,
    };
    forms.iter().any(|form| {
        form.find_iter(&data).any(|at| {
            let (found, rest) = data.split_at(at + form.needle().len());
            let is_cut_at_start = is_letter(&data[at]) && data[..at].last().is_some_and(is_letter);
            let is_cut_at_end = found.last().is_some_and(is_letter) && is_continued(rest);
            !is_cut_at_start && !is_cut_at_end
        })
    })
}

/// Converts `"width": 640, "dpi"` to the compact JSON in which an App stores it.
fn stored_form(text: &str) -> String {
    text.replace("\": ", "\":").replace(", \"", ",\"")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn list_of_values_matches_only_whole_values() {
        let call = r#"{"args":[12, "a, \"b\""],"kwargs":{"width":640,"customer":"Zo\u00eb",
            "zip":"123","crop":{"x":1,"y":[2,3]},"url":"/a?dpi=3000&q=1.5","max_depth":7}}"#;
        let finds =
            |text| TextSearch::new(text, SearchScope::Arguments).is_in_arguments(call.as_bytes());
        for text in [
            "width=640",
            "width=",
            "customer=zoë",
            r#"customer="Zo\u00eb""#,
            "zip=123",
            "crop.x=1",
            "crop.y=[2, 3]",
            "crop.y=",
            "?dpi=3000",
            r#""x": 1"#,
            "customer='Zoë'",
            "crop={'x': 1, 'y': [2, 3]}",
            r#"(12, 'a, "b"')"#,
            "width=640 zip=123",
            "zip = '123'  crop.x = 1, width=640",
            r#"crop={"x": 1, "y": [2, 3]}"#,
            "zip=123, width=640",
            r#"(12, "a, \"b\"", width=640)"#,
            r#""width": 640"#,
            r#""zip": "12"#,
            "64",
        ] {
            assert!(finds(text), "{text}");
        }
        for text in [
            "width=64",
            "customer=zo",
            "depth=7",
            "x=1",
            "dpi=3000",
            "crop.x=2",
            "crop.width=640",
            "width='640'",
            "width=640 zip=12",
            "width=640 x=1",
            "width=640, zip=12",
            r#"2, "a, \"b\"""#,
            r#""width": 64"#,
            "(1)",
        ] {
            assert!(!finds(text), "{text}");
        }

        let cut_off = br#"{"args":[],"kwargs":{"width":640"#;
        assert!(!TextSearch::new("width=640", SearchScope::Arguments).is_in_arguments(cut_off));
    }

    #[test]
    fn name_matches_only_an_argument_or_a_property_of_a_positional_object() {
        let finds = |text, payload: &str| {
            TextSearch::new(text, SearchScope::Arguments).is_in_arguments(payload.as_bytes())
        };
        for (payload, is_found) in [
            (r#"{"args":[1,{"width":640}],"kwargs":{}}"#, true),
            (r#"{"args": [], "kwargs": {"a\"": "]", "width": 640}}"#, true),
            (r#"{"args":[{"width":640,"note":"cut o"#, true),
            (r#"{"width":640}"#, true),
            (r#"[{"width":640}]"#, true),
            ("[resize] width=640", true),
            (r#"{"args":[[{"width":640}]],"kwargs":{}}"#, false),
            (r#"{"args":[{"crop":{"width":640}}],"kwargs":{}}"#, false),
            (r#"{"args":[],"kwargs":{"crop":{"width":640}}}"#, false),
            (r#"{"args":[],"kwargs":{"note":"was width=640"}}"#, false),
            (r#"{"args":["was width=640 and is cut o"#, false),
            (r#"{"crop":{"width":640}}"#, false),
        ] {
            assert_eq!(finds("width=640", payload), is_found, "{payload}");
        }
        let call =
            r#"{"args":[{"crop":{"width":640}}],"kwargs":{"to":"o'neil o'day","n":"a.b=1"}}"#;
        for text in ["crop.width=640", "a.b=1", "to=o'neil o'day", r"to='o\'neil o\'day'"] {
            assert!(finds(text, call), "{text}");
        }
    }
}
