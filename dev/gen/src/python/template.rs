//! Turns one source into the module for the blocking client, a pipeline or the asyncio client.
//!
//! - A line that ends with `# sync` or `# asyncio` is kept only for that client. So are the lines
//!   after `# sync:` or `# asyncio:`, up to the next such line or `# both:`.
//! - `Reply[T]` becomes `T` for the blocking client, and `Answer[T]` for the others.
//! - The line `# vocabulary` becomes the import of the records, enumerations and errors in use.
//! - An import from `pinfold` becomes relative.

use super::{HEAD, vocabulary};

/// The kind of object whose methods a module has, which decides what those methods return.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Flavour {
    Blocking,
    Pipeline,
    Asyncio,
}

/// The first lines of a module. Its methods return what `_submit` does, whose type is `Any`.
const DIRECTIVES: &str = "\
# mypy: disable-error-code=\"no-any-return\"
# ruff: noqa: I001
# fmt: off
";

impl Flavour {
    /// Returns the lines of `template` that belong to this flavour, without their markers.
    pub(super) fn select(self, template: &str) -> Vec<&str> {
        let own = if self == Flavour::Asyncio { "# asyncio" } else { "# sync" };
        let mut is_selected = true;
        let mut lines = Vec::new();
        for line in template.lines() {
            match line.trim().strip_suffix(':') {
                Some("# both") => is_selected = true,
                Some(marker @ ("# sync" | "# asyncio")) => is_selected = marker == own,
                _ if !is_selected => {}
                _ if line.ends_with("  # sync") || line.ends_with("  # asyncio") => {
                    lines.extend(line.strip_suffix(own).map(str::trim_end));
                }
                _ => lines.push(line),
            }
        }
        lines
    }

    /// Replaces `Reply[T]` in `text`, whose last closing bracket must be that of the `Reply`.
    pub(super) fn resolve_reply(self, text: &str) -> String {
        let Some((before, rest)) = text.split_once("Reply[") else { return text.to_owned() };
        let (value, after) = rest.rsplit_once(']').expect("`Reply[` is closed on its line");
        match self {
            Flavour::Blocking => format!("{before}{value}{after}"),
            Flavour::Pipeline | Flavour::Asyncio => format!("{before}Answer[{value}]{after}"),
        }
    }

    /// Adds the head to the `source` of a module, and completes its imports.
    pub(super) fn finish(self, source: &str) -> String {
        let package = if self == Flavour::Asyncio { "from .." } else { "from ." };
        let source = source
            .replace("# vocabulary\n", &vocabulary::imports(source))
            .replace("from pinfold.", package)
            .replace("from pinfold ", &format!("{package} "));
        format!("# {HEAD}\n{DIRECTIVES}{source}")
    }
}

#[cfg(test)]
mod tests {
    use super::Flavour;

    #[test]
    fn marked_lines_are_kept_for_one_flavour() {
        let template = "a  # sync\nb  # asyncio\n  # sync:\nc\n  # asyncio:\nd\n  # both:\ne";
        assert_eq!(Flavour::Blocking.select(template), ["a", "c", "e"]);
        assert_eq!(Flavour::Asyncio.select(template), ["b", "d", "e"]);
    }

    #[test]
    fn reply_types_with_nested_brackets_are_replaced() {
        let line = "def f(self) -> Reply[list[str]]:";
        assert_eq!(Flavour::Blocking.resolve_reply(line), "def f(self) -> list[str]:");
        assert_eq!(Flavour::Asyncio.resolve_reply(line), "def f(self) -> Answer[list[str]]:");
    }
}
