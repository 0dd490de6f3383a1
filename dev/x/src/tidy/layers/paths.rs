//! Finds the paths by which a source file refers to other parts of its crate.
//!
//! A path is a list of names that starts at the crate's root, so `crate::lock::Hold` is
//! `["lock", "Hold"]`. Items with `#[cfg(test)]` are skipped.

use std::collections::BTreeMap;

use proc_macro2::{Ident, TokenStream, TokenTree};
use syn::ext::IdentExt;
use syn::parse::{ParseStream, Parser};
use syn::visit::{self, Visit};
use syn::{Attribute, ImplItem, Item, LitStr, Token, UseTree};

/// The keywords with which a path into the same crate starts.
const ANCHORS: [&str; 3] = ["crate", "self", "super"];

/// A place in a source file that refers to an item of the same crate.
pub(super) struct Reference {
    pub(super) line: usize,
    /// The module that contains the reference.
    pub(super) from: Vec<String>,
    pub(super) to: Vec<String>,
}

/// The paths in one source file.
#[derive(Default)]
pub(super) struct Paths {
    /// The paths that start with one of the [`ANCHORS`], in the order of the source.
    pub(super) references: Vec<Reference>,
    /// The modules that the file declares with `mod name;`.
    pub(super) modules: Vec<Vec<String>>,
    /// The names that a `use` binds in the crate's root, each with the path that it stands for.
    pub(super) exports: BTreeMap<String, Vec<String>>,
}

/// Returns the paths in `file`, which is the source of `module`.
pub(super) fn find(file: &syn::File, module: &[String]) -> Paths {
    let mut visitor = Visitor { module: module.to_vec(), paths: Paths::default() };
    visitor.visit_file(file);
    visitor.paths
}

struct Visitor {
    /// The module that is being visited, which can be an inline module.
    module: Vec<String>,
    paths: Paths,
}

impl Visitor {
    /// Converts a path as the current module writes it to one that starts at the crate's root.
    fn resolve(&self, written: &[Ident]) -> Vec<String> {
        let mut path = self.module.clone();
        for name in written.iter().map(|name| name.unraw().to_string()) {
            match name.as_str() {
                "crate" => path.clear(),
                "self" => {}
                "super" => drop(path.pop()),
                _ => path.push(name),
            }
        }
        path
    }

    /// Records a reference if the `written` path leads into the same crate.
    fn refer(&mut self, written: &[Ident]) {
        if let [first, _, ..] = written
            && ANCHORS.iter().any(|anchor| first == anchor)
        {
            let line = first.span().start().line;
            let (from, to) = (self.module.clone(), self.resolve(written));
            self.paths.references.push(Reference { line, from, to });
        }
    }

    /// Records each path of `tree`. For example, `a::{b, c::d}` has `a::b` and `a::c::d`.
    fn import(&mut self, prefix: &[Ident], tree: &UseTree) {
        let extended = |name: &Ident| [prefix, std::slice::from_ref(name)].concat();
        match tree {
            UseTree::Path(path) => self.import(&extended(&path.ident), &path.tree),
            UseTree::Group(group) => group.items.iter().for_each(|tree| self.import(prefix, tree)),
            UseTree::Glob(_) => self.refer(prefix),
            UseTree::Name(name) => self.bind(&extended(&name.ident), None),
            UseTree::Rename(name) => self.bind(&extended(&name.ident), Some(&name.rename)),
        }
    }

    /// Records the import of one item, under its own name or under an `alias`.
    fn bind(&mut self, written: &[Ident], alias: Option<&Ident>) {
        self.refer(written);
        let path = self.resolve(written);
        let name = alias.map(|alias| alias.unraw().to_string()).or_else(|| path.last().cloned());
        if self.module.is_empty() {
            self.paths.exports.extend(name.map(|name| (name, path)));
        }
    }

    /// Searches the input of a macro or the arguments of an attribute, whose grammar is unknown.
    fn search(&mut self, tokens: &TokenStream) {
        let parser = |input: ParseStream| {
            while !input.is_empty() {
                self.search_next(input)?;
            }
            Ok(())
        };
        parser.parse2(tokens.clone()).expect("the search accepts any tokens");
    }

    /// Consumes the next path or token of `input`.
    fn search_next(&mut self, input: ParseStream) -> syn::Result<()> {
        if input.peek(Ident::peek_any) {
            let mut names = vec![input.call(Ident::parse_any)?];
            while input.parse::<Option<Token![::]>>()?.is_some() {
                if input.peek(Ident::peek_any) {
                    names.push(input.call(Ident::parse_any)?);
                } else if let Ok(tree) = input.fork().parse() {
                    self.import(&names, &tree);
                    return Ok(());
                }
            }
            self.refer(&names);
        } else if let Some(text) = input.parse::<Option<LitStr>>()? {
            // An attribute can name a function in a string, as in `#[serde(with = "crate::a")]`.
            text.parse().iter().for_each(|path| self.visit_path(path));
        } else if let TokenTree::Group(group) = input.parse()? {
            self.search(&group.stream());
        }
        Ok(())
    }
}

impl Visit<'_> for Visitor {
    fn visit_item(&mut self, item: &Item) {
        if !is_test_only(attributes(item)) {
            visit::visit_item(self, item);
        }
    }

    fn visit_impl_item(&mut self, item: &ImplItem) {
        if !matches!(item, ImplItem::Fn(function) if is_test_only(&function.attrs)) {
            visit::visit_impl_item(self, item);
        }
    }

    fn visit_item_mod(&mut self, item: &syn::ItemMod) {
        self.module.push(item.ident.unraw().to_string());
        if item.content.is_none() {
            self.paths.modules.push(self.module.clone());
        }
        visit::visit_item_mod(self, item);
        self.module.pop();
    }

    fn visit_item_use(&mut self, item: &syn::ItemUse) {
        self.import(&[], &item.tree);
    }

    fn visit_path(&mut self, path: &syn::Path) {
        self.refer(&Vec::from_iter(path.segments.iter().map(|segment| segment.ident.clone())));
        visit::visit_path(self, path);
    }

    fn visit_macro(&mut self, invocation: &syn::Macro) {
        visit::visit_macro(self, invocation);
        self.search(&invocation.tokens);
    }

    fn visit_meta_list(&mut self, list: &syn::MetaList) {
        visit::visit_meta_list(self, list);
        self.search(&list.tokens);
    }
}

/// Returns the attributes of the kinds of item that unit tests add to a module.
fn attributes(item: &Item) -> &[Attribute] {
    match item {
        Item::Fn(item) => &item.attrs,
        Item::Impl(item) => &item.attrs,
        Item::Mod(item) => &item.attrs,
        Item::Use(item) => &item.attrs,
        _ => &[],
    }
}

fn is_test_only(attributes: &[Attribute]) -> bool {
    let mut conditions = attributes.iter().filter(|attribute| attribute.path().is_ident("cfg"));
    conditions.any(|condition| condition.parse_args::<Ident>().is_ok_and(|name| name == "test"))
}

#[cfg(test)]
mod tests {
    /// Returns the paths to which `text` refers as the source of `lock::hold`.
    fn paths(text: &str) -> Vec<String> {
        let module = ["lock", "hold"].map(str::to_owned);
        let found = super::find(&syn::parse_file(text).unwrap(), &module);
        found.references.iter().map(|reference| reference.to.join("::")).collect()
    }

    #[test]
    fn expands_use_trees() {
        let text = "use crate::{base::Session as S, data::*, lock::{self, Hold}};";
        assert_eq!(paths(text), ["base::Session", "data", "lock", "lock::Hold"]);
        assert_eq!(paths("use {crate::data::Cache, std::io};"), ["data::Cache"]);
    }

    #[test]
    fn resolves_relative_paths_in_their_own_module() {
        assert_eq!(paths("use super::super::Job; use super::Lock;"), ["Job", "lock::Lock"]);
        assert_eq!(paths("use super::{super::data::Cache};"), ["data::Cache"]);
        assert_eq!(paths("mod inner { use super::super::Lock; }"), ["lock::Lock"]);
    }

    #[test]
    fn finds_paths_in_types_patterns_and_expressions() {
        let text = "fn f(crate::a::P(x): Vec<crate::b::T>) { <crate::c::T as crate::d::U>::g() }";
        assert_eq!(paths(text), ["a::P", "b::T", "c::T", "d::U::g"]);
    }

    #[test]
    fn finds_paths_in_macros_and_attributes() {
        let text = "crate::a::m!(x => [super::f::<crate::b::T>()], use crate::{c::C, d::D};);";
        assert_eq!(paths(text), ["a::m", "lock::f", "b::T", "c::C", "d::D"]);
        assert_eq!(paths("macro_rules! m { ($f:ident) => { $crate::a::$f() } }"), ["a"]);
        let text = r#"#[derive(crate::a::D)] struct S(#[serde(with = "crate::b")] u8);"#;
        assert_eq!(paths(text), ["a::D", "b"]);
    }

    #[test]
    fn ignores_comments_prose_and_other_crates() {
        let text = r#"
            /// See [`crate::a`].
            pub(crate) fn f() { /* crate::b */ log!("see crate::c", self.d, std::e::f()) }"#;
        assert_eq!(paths(text), [""; 0]);
    }

    #[test]
    fn skips_unit_tests_but_not_the_code_after_them() {
        let text = "
            #[cfg(test)] mod tests { use crate::a::A; }
            impl S { #[cfg(test)] fn f(_: crate::b::B) {} }
            #[cfg(not(test))] use crate::c::C;";
        assert_eq!(paths(text), ["c::C"]);
    }
}
