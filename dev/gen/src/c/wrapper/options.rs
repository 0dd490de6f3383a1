//! Generates the C++ option structs and their conversions to the C option structs.

use std::fmt::Write as _;

use pinfold_glue::api::{Arg, Kind};
use pinfold_glue::table::API;

use super::parameter::{value_type, without_unit};
use super::{comment, default};
use crate::c::{pascal, singular};

const HEAD: &str = "\n// ---- Options ----\n\n";

const CLIENT: &str = "\
    /// The scheme of the credentials to send on every connection, such as `digest`. If empty, no
    /// credentials are sent. Use Client::add_auth to add more credentials.
    std::string auth_scheme{};
    /// The credentials. The `digest` scheme expects `user:password`.
    std::string auth{};
    /// Called for each change of the session state, in order with all other callbacks.
    std::function<void(SessionState)> on_state{};
    /// If true, callbacks run inside Client::poll instead of on a dedicated thread.
    bool polled = false;
    /// If true, the variables that an App reads fill in the empty options: `PINFOLD_HOSTS`,
    /// `PINFOLD_AUTH`, `PINFOLD_DEFAULT_ACL`, `PINFOLD_TLS_*` and `PINFOLD_SASL_*`. The client then
    /// always renews its session, and the default for `hosts` is `127.0.0.1:2181`.
    bool from_env = false;
";

const STRING_STORE: &str = "\
namespace detail {

/// Converts a duration to milliseconds, clamped to the range of std::uint32_t.
inline std::uint32_t clamped(milliseconds time) {
    constexpr milliseconds limit(std::numeric_limits<std::uint32_t>::max());
    return static_cast<std::uint32_t>(std::clamp(time, milliseconds(0), limit).count());
}

/// Owns the strings that a C option struct points to.
class StringStore {
protected:
    /// Returns a pointer to a stored copy of `text`, or NULL if `text` is empty.
    const char* store(const std::string& text) {
        return text.empty() ? nullptr : texts_.emplace_back(text).c_str();
    }
    const char* const* store(const std::vector<std::string>& texts) {
        auto& list = lists_.emplace_back();
        for (const std::string& text : texts) list.push_back(texts_.emplace_back(text).c_str());
        return list.data();
    }
    const char* const* store(const std::map<std::string, std::string>& values) {
        auto& list = lists_.emplace_back();
        for (const auto& [name, value] : values)
            list.push_back(texts_.emplace_back(name + '=' + value).c_str());
        return list.data();
    }
    const pinfold_acl_t* store(const std::vector<Acl>& entries) {
        return acl_.emplace(entries).data();
    }

private:
    std::optional<Acls> acl_;
    std::deque<Text> texts_;
    std::deque<std::vector<const char*>> lists_;
};

/// Holds the C representation of an option struct for the duration of one call.
template <class Options>
class COptions;

";

pub(super) fn source() -> String {
    let mut out = HEAD.to_owned();
    for set in API.option_sets {
        structure(&mut out, set.name, set.doc, set.options, "");
    }
    let options = API.options;
    structure(
        &mut out,
        "client_options",
        "Options for a client. An empty string or list leaves an option unset.",
        options,
        CLIENT,
    );
    let options = API.server_options;
    structure(
        &mut out,
        "server_options",
        "Options for an embedded server. An empty string leaves an option unset.",
        options,
        "",
    );
    out.push_str(STRING_STORE);
    for set in API.option_sets {
        conversion(&mut out, set.name, set.options);
    }
    conversion(&mut out, "client_options", API.options);
    conversion(&mut out, "server_options", API.server_options);
    out + "}  // namespace detail\n"
}

fn structure(out: &mut String, name: &str, summary: &str, options: &[Arg], extra_fields: &str) {
    comment(out, "", summary);
    let _ = writeln!(out, "struct {} {{", pascal(name));
    for arg in options.iter().filter(|arg| arg.kind != Kind::AuthList) {
        comment(out, "    ", &arg.doc());
        let name = without_unit(arg.name);
        let enumeration = arg.kind.enumeration();
        let value = arg.default.map_or("{}".to_owned(), |value| default(value, enumeration));
        let kind = match (arg.kind, enumeration) {
            (Kind::Properties, _) => "std::map<std::string, std::string>".to_owned(),
            (_, Some(of)) => pascal(of),
            _ if name != arg.name => "milliseconds".to_owned(),
            (kind, None) => value_type(kind).to_owned(),
        };
        let _ = match value.as_str() {
            "{}" => writeln!(out, "    {kind} {name}{{}};"),
            number if kind == "milliseconds" => writeln!(out, "    {kind} {name}{{{number}}};"),
            value => writeln!(out, "    {kind} {name} = {value};"),
        };
    }
    out.push_str(extra_fields);
    out.push_str("};\n\n");
}

/// Appends the `COptions` specialization that converts a C++ option struct to its C counterpart.
fn conversion(out: &mut String, name: &str, options: &[Arg]) {
    let class = pascal(name);
    let _ = writeln!(out, "template <>\nclass COptions<{class}> : public StringStore {{\npublic:");
    let _ = writeln!(out, "    explicit COptions(const {class}& from) {{");
    let _ = writeln!(out, "        pinfold_{name}_init(&to, sizeof to);");
    for arg in options.iter().filter(|arg| arg.kind != Kind::AuthList) {
        let field = arg.name;
        let given = format!("from.{}", without_unit(arg.name));
        let value = match arg.kind {
            Kind::Text => format!("store({given})"),
            Kind::TextList | Kind::Properties => {
                let _ = writeln!(out, "        to.{}_count = {given}.size();", singular(field));
                format!("store({given})")
            }
            Kind::AclList => {
                let _ = writeln!(out, "        to.{field}_count = {given}.size();");
                format!("store({given})")
            }
            Kind::U32 if field.ends_with("_ms") => format!("clamped({given})"),
            _ if field.ends_with("_ms") => format!("{given}.count()"),
            kind if kind.enumeration().is_some() => format!("static_cast<std::int32_t>({given})"),
            _ => given,
        };
        let _ = writeln!(out, "        to.{field} = {value};");
    }
    let _ = writeln!(out, "    }}\n    const pinfold_{name}_t* get() const {{ return &to; }}\n");
    let _ = writeln!(out, "    pinfold_{name}_t to;\n}};\n");
}
