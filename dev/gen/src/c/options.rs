//! Generates the C option structs and the functions that initialize them with default values.

use std::fmt::Write as _;

use pinfold_glue::api::{Arg, Default, Kind};
use pinfold_glue::table::API;

use super::comment::{WIDTH, doc, doc_within, null_note, with_c_error_names};
use super::rust::{GENERATED_NOTICE, formatted, generated_path};
use super::{pascal, scalar_type, singular};
use crate::Outputs;

pub(super) fn outputs() -> Outputs {
    vec![(generated_path("options"), formatted(&source()))]
}

/// The members of `pinfold_client_options_t` in the order that the ABI fixes, which differs from
/// that of the API table. Any other option of the table follows them.
const CLIENT_LAYOUT: &str = "hosts session_timeout_ms connect_timeout_ms in_flight_limit callbacks \
    read_only auth on_state tls_ca_file tls_cert_file tls_key_file tls_store_password \
    tls_server_name sasl_user sasl_password tls_verify reserved renew_session host_silence_ms \
    default_acl max_request_bytes unread_event_limit from_env";

/// The number of submit options that the ABI lays out without padding.
const UNPADDED_SUBMIT_OPTIONS: usize = 17;

/// A struct field whose default is zero or NULL.
struct ZeroField {
    name: &'static str,
    kind: &'static str,
    doc: &'static str,
}

/// Returns the fields of a member of `CLIENT_LAYOUT` that the API table does not describe.
fn c_only_fields(member: &str) -> &'static [ZeroField] {
    match member {
        "callbacks" => &[ZeroField {
            name: "callbacks",
            kind: "i32",
            doc: "Where callbacks run, as a `PINFOLD_CALLBACKS_*` value. Defaults to \
                  `PINFOLD_CALLBACKS_THREAD`.",
        }],
        "auth" => &[
            ZeroField {
                name: "auth_scheme",
                kind: "*const c_char",
                doc: "The scheme of the credentials in `auth`, such as `digest`, or NULL for no \
                      credentials. The client sends the credentials on every connection. Use \
                      `pinfold_client_add_auth` to add more.",
            },
            ZeroField {
                name: "auth",
                kind: "*const c_void",
                doc: "The credentials. `digest` expects `user:password`.",
            },
            ZeroField {
                name: "auth_length",
                kind: "usize",
                doc: "The length of `auth`, in bytes.",
            },
        ],
        "on_state" => &[
            ZeroField {
                name: "on_state",
                kind: "pinfold_state_fn",
                doc: "The function to call when the session state changes, or NULL. It is called \
                      in order with the client's other callbacks.",
            },
            ZeroField {
                name: "on_state_user_data",
                kind: "*mut c_void",
                doc: "The first argument of `on_state`.",
            },
            ZeroField {
                name: "on_state_destroy",
                kind: "pinfold_destroy_fn",
                doc: "The function that destroys `on_state_user_data` after the client's last \
                      callback, or NULL if no cleanup is needed.",
            },
        ],
        "from_env" => &[
            ZeroField {
                name: "from_env",
                kind: "i32",
                doc: "Whether the variables that an App reads fill in the options that are NULL \
                      or empty: `PINFOLD_HOSTS`, `PINFOLD_AUTH`, `PINFOLD_DEFAULT_ACL`, \
                      `PINFOLD_TLS_*` and `PINFOLD_SASL_*`. The client then always renews its \
                      session, and the default for `hosts` is `127.0.0.1:2181`. Defaults to 0.",
            },
            ZeroField { name: "reserved_after_from_env", kind: "i32", doc: RESERVED },
        ],
        "reserved" => &[ZeroField { name: "reserved", kind: "i32", doc: RESERVED }],
        _ => &[],
    }
}

const RESERVED: &str = "Reserved. The library ignores this field.";

fn source() -> String {
    let mut out = format!(
        "//! The option structs of the client and of recipe operations.\n//!\n\
         //! {GENERATED_NOTICE}\n\n"
    );
    let sets: Vec<String> = API.option_sets.iter().map(|set| pascal(set.name)).collect();
    let wrapper_types = sets.iter().map(|name| format!("C{name}, C{name}Out")).collect::<Vec<_>>();
    let wrapper_types = wrapper_types.join(", ");
    let readers = "acls, credentials, properties, text, texts";
    let _ = writeln!(out, "use crate::argconv::{{{wrapper_types}, {readers}}};");
    out.push_str(
        "use crate::failure::{Failure, guard};\n\
         use crate::kinds::{pinfold_acl_t, pinfold_destroy_fn, pinfold_state_fn, \
         pinfold_status_t};\nuse pinfold_glue::{Argument, Options};\n\
         use std::ffi::{c_char, c_void};\nuse std::ptr;\n\n",
    );
    client_options(&mut out);
    for set in API.option_sets {
        let mut fields = Fields::default();
        for (index, arg) in set.options.iter().enumerate() {
            fields.option(arg, null_note(arg.kind), index >= UNPADDED_SUBMIT_OPTIONS);
        }
        fields.write(&mut out, set.name, set.doc);
        set_functions(&mut out, set.name, set.options);
    }
    out
}

fn client_options(out: &mut String) {
    let fixed: Vec<&str> = CLIENT_LAYOUT.split_whitespace().collect();
    let added = API.options.iter().map(|arg| arg.name).filter(|name| !fixed.contains(name));
    let mut fields = Fields::default();
    for member in fixed.iter().copied().chain(added) {
        for ZeroField { name, kind, doc } in c_only_fields(member) {
            fields.zero(name, kind, doc);
        }
        let is_member = |arg: &&Arg| arg.name == member && arg.kind != Kind::AuthList;
        if let Some(arg) = API.options.iter().find(is_member) {
            fields.option(arg, &client_note(arg), !fixed.contains(&member));
        }
    }
    fields.write(out, "client_options", "Options for creating a client.");
    out.push_str(
        "impl pinfold_client_options_t {\n\
         /// Copies the options, which must have come from C in the current call.\n\
         pub(crate) fn to_glue(self) -> Result<Options, Failure> {\n\
         let given = self;\n\
         let mut options = Options::default();\n",
    );
    for arg in API.options {
        let _ = writeln!(out, "options.set({:?}, {})?;", arg.name, value(arg));
    }
    out.push_str("Ok(options)\n}\n}\n\n");
}

/// Returns the sentences that adapt the documentation of a client option to C.
fn client_note(arg: &Arg) -> String {
    let note = match (arg.default, arg.kind.enumeration()) {
        (None, _) => " Must not be NULL, unless `from_env` is set.".to_owned(),
        (_, Some(name)) => {
            format!(" Takes a `PINFOLD_{}_*` value, or 0 if unset.", name.to_uppercase())
        }
        (Some(Default::Null), _) => " NULL leaves it unset.".to_owned(),
        _ => format!(" Defaults to {}.", literal(arg)),
    };
    match arg.name {
        "unread_event_limit" => {
            note + " The last event of a removed watch is `PINFOLD_EVENT_PERSISTENT_WATCH_REMOVED` \
                    with a zxid of -2."
        }
        _ => note,
    }
}

/// The declarations of a struct's fields, and the initializers of their defaults.
#[derive(Default)]
struct Fields {
    declarations: String,
    defaults: String,
}

impl Fields {
    fn push(&mut self, name: &str, kind: &str, default: &str, doc: &str) {
        doc_within(&mut self.declarations, doc, WIDTH - 4);
        let _ = writeln!(self.declarations, "pub {name}: {kind},");
        let _ = writeln!(self.defaults, "{name}: {default},");
    }

    fn zero(&mut self, name: &str, kind: &str, doc: &str) {
        let default = match kind {
            _ if kind.starts_with("*const") => "ptr::null()",
            _ if kind.starts_with("*mut") => "ptr::null_mut()",
            _ if kind.ends_with("_fn") => "None",
            _ => "0",
        };
        self.push(name, kind, default, doc);
    }

    /// Adds the fields of `arg`. If `is_padded` is set, they fill a multiple of 8 bytes.
    ///
    /// The size of a struct includes any padding at its end. Without explicit padding, the next
    /// option could lie within the size that an older program reports, and be read uninitialized.
    fn option(&mut self, arg: &Arg, note: &str, is_padded: bool) {
        let name = arg.name;
        let doc = with_c_error_names(&arg.doc()) + note;
        match arg.kind {
            Kind::Text => self.zero(name, "*const c_char", &doc),
            Kind::TextList | Kind::Properties | Kind::AclList => {
                let is_acl = arg.kind == Kind::AclList;
                self.zero(
                    name,
                    if is_acl { "*const pinfold_acl_t" } else { "*const *const c_char" },
                    &doc,
                );
                let doc = format!("The number of elements in `{name}`.");
                self.zero(&format!("{}_count", singular(name)), "usize", &doc);
            }
            kind => {
                self.push(name, scalar_type(kind), &literal(arg), &doc);
                if is_padded && scalar_type(kind).ends_with("32") {
                    self.zero(&format!("reserved_after_{name}"), "i32", RESERVED);
                }
            }
        }
    }

    /// Appends the struct `pinfold_NAME_t` and its `Default` implementation.
    fn write(self, out: &mut String, name: &str, summary: &str) {
        doc(
            out,
            &format!(
                "{summary} Initialize the struct with `pinfold_{name}_init`, then override the \
                 fields that you need. Strings and lists must stay valid until the call that takes \
                 the options returns. Future versions only add fields at the end."
            ),
        );
        let Fields { declarations, defaults } = self;
        let _ = writeln!(
            out,
            "#[repr(C)]\n#[derive(Clone, Copy)]\npub struct pinfold_{name}_t {{\n\
             /// The size of this struct in the caller's header, in bytes. The init function sets \
             it.\npub size: usize,\n{declarations}}}\n\nimpl Default for pinfold_{name}_t {{\n\
             fn default() -> Self {{ pinfold_{name}_t {{ size: size_of::<Self>(),\n\
             {defaults}}} }} }}\n"
        );
    }
}

/// Appends the conversion of an option set to arguments, and its init function.
fn set_functions(out: &mut String, name: &str, options: &[Arg]) {
    let type_name = pascal(name);
    let _ = writeln!(out, "impl C{type_name} {{");
    out.push_str("/// Converts the options to arguments, in the order of the API table.\n");
    out.push_str("pub(crate) fn arguments(self) -> Result<Vec<Argument>, Failure> {\n");
    out.push_str("let given = self.read()?;\nOk(vec![");
    for arg in options {
        let _ = writeln!(out, "{}.into(),", value(arg));
    }
    out.push_str("])\n}\n}\n\n");
    doc(
        out,
        &format!(
            "Initializes `options` with the default values. Pass `sizeof(pinfold_{name}_t)` as \
             `size`, so that the library knows which fields the caller's header has. Returns \
             `PINFOLD_ERR_INVALID_ARGUMENT` if `options` is NULL. May be called from any thread."
        ),
    );
    let _ = writeln!(
        out,
        "#[unsafe(no_mangle)]\npub extern \"C\" fn pinfold_{name}_init(options: C{type_name}Out, \
         size: usize) -> pinfold_status_t {{ guard(|| options.fill(size)) }}"
    );
}

/// Returns the expression that copies the option `arg` out of the struct `given`.
fn value(arg: &Arg) -> String {
    let field = format!("given.{}", arg.name);
    let name = format!("\"options.{}\"", arg.name);
    let count = format!("given.{}_count", singular(arg.name));
    match (arg.kind, arg.default) {
        (Kind::Text, None) => format!("text({field}).required({name})?"),
        (Kind::Text, Some(Default::Null)) => format!("text({field}).optional({name})?"),
        (Kind::Text, _) => format!("text({field}).optional({name})?.unwrap_or_default()"),
        (Kind::TextList, _) => format!("texts({field}).copied({count}, {name})?"),
        (Kind::Properties, _) => format!("properties({field}, {count}, {name})?"),
        (Kind::AclList, _) => format!("acls({field}).optional({count})?"),
        (Kind::AuthList, _) => "credentials(&given)?".to_owned(),
        (Kind::Bool, _) => format!("{field}.ne(&0)"),
        (_, Some(Default::Null)) => format!("({field} != 0).then_some(i64::from({field}))"),
        (kind, _) if scalar_type(kind) == "i32" => format!("i64::from({field})"),
        _ => field,
    }
}

fn literal(arg: &Arg) -> String {
    match arg.default {
        Some(Default::Number(number)) => number.to_string(),
        Some(Default::Real(number)) => format!("{number:?}"),
        Some(Default::Bool(true)) => "1".to_owned(),
        _ => "0".to_owned(),
    }
}
