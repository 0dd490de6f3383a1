//! Formats JSON with the same whitespace as ZooKeeper, because some scripts search the output for
//! strings such as `"error" : null`.

use std::io::{self, Write};

use serde::Serialize;
use serde_json::ser::{Formatter, Serializer};

/// Serializes `value` to a string.
pub(super) fn text(value: &impl Serialize) -> String {
    let mut bytes = Vec::new();
    let formatter = JacksonFormatter { depth: 0, is_empty: true };
    // This cannot fail, since the output is in memory and all map keys are strings.
    let _ = value.serialize(&mut Serializer::with_formatter(&mut bytes, formatter));
    String::from_utf8(bytes).unwrap_or_default()
}

/// A formatter that puts each object entry on its own line and keeps arrays inline.
struct JacksonFormatter {
    depth: usize,
    /// `true` if no entry has been written to the innermost JSON object yet.
    is_empty: bool,
}

impl JacksonFormatter {
    fn line<W: ?Sized + Write>(&self, out: &mut W) -> io::Result<()> {
        out.write_all(b"\n")?;
        (0..self.depth).try_for_each(|_| out.write_all(b"  "))
    }
}

impl Formatter for JacksonFormatter {
    fn begin_array_value<W: ?Sized + Write>(&mut self, out: &mut W, first: bool) -> io::Result<()> {
        out.write_all(if first { b" " } else { b", " })
    }

    fn end_array<W: ?Sized + Write>(&mut self, out: &mut W) -> io::Result<()> {
        out.write_all(b" ]")
    }

    fn begin_object<W: ?Sized + Write>(&mut self, out: &mut W) -> io::Result<()> {
        self.depth += 1;
        self.is_empty = true;
        out.write_all(b"{")
    }

    fn begin_object_key<W: ?Sized + Write>(&mut self, out: &mut W, first: bool) -> io::Result<()> {
        if !first {
            out.write_all(b",")?;
        }
        self.line(out)
    }

    fn begin_object_value<W: ?Sized + Write>(&mut self, out: &mut W) -> io::Result<()> {
        out.write_all(b" : ")
    }

    fn end_object_value<W: ?Sized + Write>(&mut self, _: &mut W) -> io::Result<()> {
        self.is_empty = false;
        Ok(())
    }

    fn end_object<W: ?Sized + Write>(&mut self, out: &mut W) -> io::Result<()> {
        self.depth -= 1;
        if std::mem::take(&mut self.is_empty) {
            out.write_all(b" }")
        } else {
            self.line(out)?;
            out.write_all(b"}")
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    #[test]
    fn whitespace_matches_zookeeper() {
        let value = json!({"a": [], "b": [1, {"x": {}, "y": "\n"}], "c": null, "d": {"e": [2]}});
        let expected = "{\n  \"a\" : [ ],\n  \"b\" : [ 1, {\n    \"x\" : { },\n    \
                      \"y\" : \"\\n\"\n  } ],\n  \"c\" : null,\n  \
                      \"d\" : {\n    \"e\" : [ 2 ]\n  }\n}";
        assert_eq!(super::text(&value), expected);
    }
}
