//! Generates the reference pages for the calls of the client and of the recipes.
//!
//! The prose is in the templates `calls/*.md.in`. The rest comes from the API table.

mod defaults;
pub(crate) mod names;

use std::path::PathBuf;

use pinfold_glue::api::{Arg, Default, Kind, Operation, RecordType};
use pinfold_glue::table::{API, Entry, Recipe};

use self::names::Names;
use crate::Outputs;

const CLIENT: &str = include_str!("calls/client.md.in");
const RECIPES: &str = include_str!("calls/recipes.md.in");

pub(super) fn outputs() -> Outputs {
    let client_call =
        |call: &Operation| section(call.name, call, &Names::of_session_operation(call.name));
    let client = CLIENT
        .replace("{options}\n", &API.options.iter().map(option_row).collect::<String>())
        .replace("{calls}\n", &API.operations.iter().map(client_call).collect::<String>())
        .replace("{stat}\n", &field_rows("stat"));

    let recipes = RECIPES
        .replace("{index}\n", &API.recipes.iter().map(index_item).collect::<String>())
        .replace("{recipes}\n", &API.recipes.iter().map(recipe_section).collect::<String>())
        .replace("{events}\n", &variant_rows("recipe_event_kind"));

    vec![
        (PathBuf::from("docs/reference/client.md"), client),
        (PathBuf::from("docs/reference/recipes.md"), recipes),
    ]
}

fn title(recipe: &Recipe) -> String {
    recipe.name[..1].to_uppercase() + &recipe.name[1..].replace('_', " ")
}

fn index_item(recipe: &Recipe) -> String {
    format!("- [{}](#{}): {}\n", title(recipe), recipe.name.replace('_', "-"), recipe.doc)
}

fn recipe_section(recipe: &Recipe) -> String {
    let entry = |entry: &Entry| {
        let names = Names::of_entry(recipe, entry);
        section(&names.heading(entry), entry, &names)
    };
    let calls: String = recipe.operations.iter().map(entry).collect();
    format!("\n## {}\n{calls}", title(recipe))
}

fn section(heading: &str, call: &Operation, names: &Names) -> String {
    let errors = call.errors;
    let mut text = format!("\n### {heading}\n\n{}\n\n{}\n", names.line(), call.doc());

    let arguments = argument_list(call, &names.c);
    if !arguments.is_empty() {
        text += &format!("\n{arguments}");
    }

    if let Some(result) = result(call) {
        text += &format!("\nResult: {result}.\n");
    }
    if !errors.is_empty() {
        text += &format!("\nErrors: `{}`.\n", errors.join("`, `"));
    }
    text
}

/// Names the fields of the result of `call`, if that is a record or a list of records.
fn result(call: &Operation) -> Option<String> {
    let name = call.result.trim_start_matches("nullable_");
    if name == "stat" {
        return Some("a [Stat](client.md#stat)".to_owned());
    }

    let (kind, record) = match find_record(name) {
        Some(record) => ("an object with", record),
        None => ("a list of objects with", find_record(name.strip_suffix('s')?)?),
    };
    let fields = record.fields.iter().filter(|field| field.kind != Kind::Recipe);
    let fields: Vec<&str> = fields.map(|field| field.name).collect();
    Some(format!("{kind} `{}`", fields.join("`, `")))
}

fn find_record(name: &str) -> Option<&'static RecordType> {
    API.records.iter().find(|record| record.name == name)
}

/// Lists the arguments of `call`, except for the leading path or handle, which the page explains
/// once.
fn argument_list(call: &Operation, function: &str) -> String {
    let (own, submit_options) = crate::c::recipes::split(call.args);
    let own = match own {
        [first, rest @ ..] if matches!(first.name, "path" | "root" | "recipe") => rest,
        all => all,
    };

    let mut list = String::new();
    for arg in own {
        let default = defaults::in_each_language(function, arg.name, default(arg));
        list += &format!("- `{}` ({default}): {}\n", arg.name, effect(arg));
    }
    if submit_options.is_some() {
        list += "- The [submit options](task-queue.md#submit-options).\n";
    }
    list
}

fn option_row(option: &Arg) -> String {
    format!("| `{}` | {} | {} |\n", option.name, default(option), effect(option))
}

fn default(arg: &Arg) -> String {
    match arg.default {
        None => "required".to_owned(),
        Some(Default::Number(number)) => number.to_string(),
        Some(Default::Real(number)) => number.to_string(),
        Some(Default::Bool(value)) => value.to_string(),
        Some(Default::Null) => "unset".to_owned(),
        Some(Default::Empty) => "empty".to_owned(),
        Some(Default::Variant(name)) => format!("`{name}`"),
        Some(Default::ClientAcl) => "the client's `default_acl`".to_owned(),
    }
}

/// Returns the documentation of `arg`, followed by its values if it is an enumeration.
fn effect(arg: &Arg) -> String {
    let Some(enumeration) = arg.kind.enumeration() else {
        return arg.doc();
    };
    let values: Vec<&str> = API.variants(enumeration).iter().map(|variant| variant.name).collect();
    format!("{} Values: `{}`.", arg.doc(), values.join("`, `"))
}

fn field_rows(name: &str) -> String {
    let fields = find_record(name).expect("the API table has the record").fields;
    fields.iter().map(|field| format!("| `{}` | {} |\n", field.name, field.doc)).collect()
}

fn variant_rows(enumeration: &str) -> String {
    let variants = API.variants(enumeration).iter();
    variants.map(|variant| format!("| `{}` | {} |\n", variant.name, variant.doc)).collect()
}
