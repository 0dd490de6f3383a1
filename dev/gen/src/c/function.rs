//! Generates the blocking and asynchronous forms of a C function.
//!
//! The two forms differ only in their names and trailing parameters, so both are generated from one
//! description.

use std::fmt::Write as _;

use super::comment::doc;
use super::rust::{GENERATED_NOTICE, formatted};

/// The description of the C function for one operation.
#[derive(Default)]
pub(super) struct Function {
    /// The function name without the `pinfold_` prefix.
    pub(super) name: String,
    /// The doc comment of the blocking form, already formatted as `///` lines.
    pub(super) doc: String,
    /// The sentences that explain how to read the reply.
    pub(super) reply_doc: String,
    /// Text to append to the standard doc comment of the asynchronous form.
    pub(super) async_doc: &'static str,
    /// The parameters that follow `client` in both forms.
    pub(super) parameters: String,
    /// An `Armed` expression for the watcher or listener that the call registers.
    pub(super) armed: &'static str,
    /// Statements that both forms run before building the operation.
    pub(super) prelude: String,
    /// Statements that only the blocking form runs, before `prelude`.
    pub(super) blocking_prelude: &'static str,
    /// An expression that builds the `Op`.
    pub(super) op: String,
}

impl Function {
    /// Appends the blocking and asynchronous forms to `out`.
    fn write(&self, out: &mut String) {
        let Function { name, doc: text, parameters, .. } = self;
        let _ = write!(
            out,
            "{text}#[unsafe(no_mangle)]\n\
             pub extern \"C\" fn pinfold_{name}(client: *mut pinfold_client_t, {parameters}\
             timeout_ms: i64, reply: Option<&mut MaybeUninit<*mut pinfold_reply_t>>,\
             ) -> pinfold_status_t {{"
        );
        self.write_body(out, self.blocking_prelude, "call(client, timeout_ms, reply, armed");
        doc(
            out,
            &format!(
                "Asynchronous form of `pinfold_{name}`. Returns immediately and passes the reply \
                 to `callback`. {} If this function returns a status other than `PINFOLD_OK`, \
                 nothing was submitted and `callback` is not called. {}",
                self.reply_doc, self.async_doc
            ),
        );
        let _ = write!(
            out,
            "#[unsafe(no_mangle)]\n\
             pub extern \"C\" fn pinfold_{name}_async(client: *mut pinfold_client_t, {parameters}\
             callback: pinfold_reply_fn, user_data: *mut c_void, destroy: pinfold_destroy_fn,\
             ) -> pinfold_status_t {{\
             let completion = Completion::new(callback, user_data, destroy);"
        );
        self.write_body(out, "", "submit(client, completion, armed");
    }

    fn write_body(&self, out: &mut String, prelude: &str, call_prefix: &str) {
        let Function { armed, op, .. } = self;
        let prelude = format!("{prelude}{}", self.prelude);
        let body = if prelude.is_empty() {
            format!("Ok({op})")
        } else {
            format!("{{ {prelude} Ok({op}) }}")
        };
        let limit = if has_word(&body, "max_bytes") { "max_bytes" } else { "_" };
        let _ = writeln!(out, "let armed = {armed}; {call_prefix}, |{limit}| {body}) }}\n");
    }
}

/// The items that generated functions may need to import, grouped by module.
const IMPORTS: &[(&str, &[&str])] = &[
    (
        "crate::argconv",
        &["CAcls", "CBytes", "CPayloads", "CSubmitOptions", "CText", "CTexts", "SizeLimit"],
    ),
    ("crate::callbacks", &["Armed", "Completion", "check_listener", "watched"]),
    ("crate::dispatch", &["call", "check_result", "may_drain", "submit"]),
    (
        "crate::kinds",
        &[
            "pinfold_client_t",
            "pinfold_destroy_fn",
            "pinfold_listener_t",
            "pinfold_multi_read_t",
            "pinfold_multi_t",
            "pinfold_reply_fn",
            "pinfold_reply_t",
            "pinfold_status_t",
            "pinfold_watcher_t",
        ],
    ),
    ("crate::multi", &["Multi"]),
    ("crate::multi_read", &["MultiRead"]),
    ("pinfold_glue", &["Op", "Request", "enumeration"]),
    ("std::ffi", &["c_void"]),
    ("std::mem", &["MaybeUninit"]),
];

/// Returns the formatted source of a module that defines `functions`.
pub(super) fn module(summary: &str, functions: &[Function]) -> String {
    let mut body = String::new();
    for function in functions {
        function.write(&mut body);
    }
    let mut out = format!("//! {summary}\n//!\n//! {GENERATED_NOTICE}\n\n");
    for (path, names) in IMPORTS {
        let used: Vec<&str> = names.iter().copied().filter(|name| has_word(&body, name)).collect();
        if !used.is_empty() {
            let _ = writeln!(out, "use {path}::{{{}}};", used.join(", "));
        }
    }
    formatted(&format!("{out}\n{body}"))
}

/// Returns `true` if `word` occurs in `text` as a whole identifier outside of doc comments.
fn has_word(text: &str, word: &str) -> bool {
    let is_identifier_char = |ch: char| ch.is_ascii_alphanumeric() || ch == '_';
    let code = text.lines().filter(|line| !line.starts_with("///"));
    code.into_iter().any(|line| {
        line.match_indices(word).any(|(index, _)| {
            !line[..index].ends_with(is_identifier_char)
                && !line[index + word.len()..].starts_with(is_identifier_char)
        })
    })
}
