//! The JSON Lines format that `export` writes and `import` reads. Each line describes one znode.
//!
//! A reader rejects a line without a znode, and ignores unknown fields. The start and the end are
//! therefore recorded in fields of the first and the last znode.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufRead, BufReader};
use std::path::Path;

use serde::Deserialize;
use serde_json::{Value, json};

use super::copy::{MAX_SEQUENCE, Tree, Znode, parent, too_large_counter};
use super::text;
use crate::commands::Failure;
use crate::commands::session::{RAISE_LIMIT, input_failure};
use crate::input::read_line;
use crate::output::Progress;

/// The version of the format. Version 1 has no `format` field and does not mark its end.
const FORMAT: u32 = 2;
/// How many times larger than a request a line may be. JSON needs up to six bytes for each byte of
/// data.
const LINE_EXPANSION: usize = 8;
/// The number of digits that the server appends to the name of a sequential znode.
const SEQUENCE_DIGITS: usize = 10;
/// The limit for a sequence number that is guessed from a name. A larger number is more likely a
/// timestamp or an ID, and advancing a counter to it would take hours.
const MAX_GUESSED_SEQUENCE: u64 = 10_000_000;

/// One line of an export.
#[derive(Deserialize)]
struct Exported {
    /// The path relative to the exported root. It is empty for the root itself.
    path: String,
    #[serde(default)]
    data: String,
    data_hex: Option<String>,
    /// `true` if the empty `data` stands for null data.
    #[serde(default)]
    data_null: bool,
    acl: Vec<String>,
    /// The number of the next sequential child. Omitted if it is 0, and by older releases.
    #[serde(default)]
    sequence: u64,
    /// The numbers after `sequence` that a restore has skipped.
    #[serde(default)]
    skipped: u32,
    /// The version of the format, on the first line only.
    format: Option<u32>,
    /// The number of znodes in the export, on the last line only.
    total: Option<u64>,
}

/// Formats an export. It holds back one line, because the last line marks the end.
#[derive(Default)]
pub(super) struct Formatter {
    last: Option<Value>,
    count: u64,
}

impl Formatter {
    /// Adds a znode, and returns the previous line. `path` is relative to the exported root.
    pub(super) fn push(&mut self, path: &str, znode: &Znode) -> String {
        let acl: Vec<String> = znode.acl.iter().map(text::acl).collect();
        let mut line = json!({ "path": if path == "/" { "" } else { path }, "acl": acl });
        text::add_data(&mut line, znode.data.as_deref().unwrap_or_default());
        if znode.data.is_none() {
            line["data_null"] = true.into();
        }
        if znode.sequence > 0 {
            line["sequence"] = znode.sequence.into();
        }
        if znode.skipped > 0 {
            line["skipped"] = znode.skipped.into();
        }
        if self.count == 0 {
            line["format"] = FORMAT.into();
        }
        self.count += 1;
        self.last.replace(line).map_or_else(String::new, |line| format!("{line}\n"))
    }

    /// Returns the last line, or `None` if there are no znodes.
    pub(super) fn finish(&mut self) -> Option<String> {
        let mut line = self.last.take()?;
        line["total"] = self.count.into();
        Some(format!("{line}\n"))
    }
}

/// The framing that the lines of an input carry. The input may be several exports, or be reordered.
#[derive(Default)]
struct Framing {
    starts: u64,
    ends: u64,
    /// The number of znodes that the ends announce.
    total: u64,
    lines: u64,
}

impl Framing {
    fn add(&mut self, line: &Exported) {
        self.starts += u64::from(line.format.is_some_and(|format| format > 1));
        self.ends += u64::from(line.total.is_some());
        self.total = self.total.saturating_add(line.total.unwrap_or(0));
        self.lines += 1;
    }

    /// Fails if an export in the input `name` lacks its end.
    fn check(&self, name: &str) -> Result<(), Failure> {
        let Framing { lines, total, .. } = self;
        if *lines == 0 {
            let reason = "contains no znodes; expected the output of `pinfold export`";
            return Err(Failure::System(format!("{name} {reason}")));
        }
        if self.ends < self.starts {
            return Err(Failure::System(format!(
                "{name} is incomplete: it ends after {lines} znodes, without the line that has the \
                 field \"total\"; export again, or remove the field \"format\" from the first line \
                 to import this part"
            )));
        }
        // A failure cannot lose lines in the middle, but a filter such as grep removes them.
        if lines < total {
            crate::print_error(format_args!(
                "warning: {name} has only {lines} of the {total} znodes that were exported"
            ));
        }
        Ok(())
    }
}

/// Reads a whole export from `file` or from standard input. Returns the znodes by their path
/// relative to the exported root, which has the path `/`.
pub(super) fn read_export(file: Option<&Path>, max_request: usize) -> Result<Tree, Failure> {
    let name = file.map_or("standard input".to_owned(), |file| file.display().to_string());
    let failed = |error: io::Error| Failure::System(format!("{name}: {error}"));
    let mut input: Box<dyn BufRead> = match file {
        Some(file) => Box::new(BufReader::new(File::open(file).map_err(failed)?)),
        None => Box::new(io::stdin().lock()),
    };
    let max_line = (max_request + 1).saturating_mul(LINE_EXPANSION);
    let mut znodes = BTreeMap::new();
    let progress = Progress::counting("reading lines", None);
    let mut framing = Framing::default();
    for number in 1_u64.. {
        let place = || format!("{name}, line {number}");
        let line = read_line(&mut input, max_line).map_err(|error| input_failure(&place(), &error));
        let Some(line) = line? else { break };
        let invalid =
            |reason: String| Failure::System(format!("{}: {}", place(), text::line(&reason)));
        let Some(exported) = parse_line(&line).map_err(invalid)? else { continue };
        framing.add(&exported);
        znodes.extend([to_znode(exported, max_request).map_err(invalid)?]);
        progress.add(1);
    }
    drop(progress);
    framing.check(&name)?;
    guess_missing_sequences(&mut znodes);
    Ok(znodes)
}

/// Parses one line. Returns `None` if it is blank.
fn parse_line(line: &[u8]) -> Result<Option<Exported>, String> {
    let line = std::str::from_utf8(line).ok().filter(|line| !line.contains('\0'));
    let line = line.ok_or("the input is not UTF-8 text; decompress it or convert it to UTF-8")?;
    let line = line.trim_start_matches('\u{feff}').trim_end();
    if line.is_empty() {
        return Ok(None);
    }
    serde_json::from_str(line).map(Some).map_err(|error| {
        let reason = error.to_string().replace(" at line 1 column ", " at column ");
        format!("{reason}; each line must be one JSON object, as `pinfold export` writes it")
    })
}

/// Validates a line, and returns its path and its znode.
fn to_znode(exported: Exported, max_request: usize) -> Result<(String, Znode), String> {
    let Exported { path, data, data_hex, data_null, acl, sequence, skipped, format, .. } = exported;
    if let Some(format) = format.filter(|format| *format > FORMAT) {
        return Err(format!(
            "the export has format {format}, but this release reads up to {FORMAT}"
        ));
    }
    let path = if path.is_empty() { "/".to_owned() } else { path };
    pinfold_client::path::validate(&path)
        .map_err(|error| format!("invalid znode path: {error}"))?;
    let data = match data_hex {
        Some(hex) => text::unhex(&hex).ok_or("data_hex is not valid hexadecimal")?,
        None => data.into_bytes(),
    };
    if path.len() + data.len() > max_request {
        return Err(format!(
            "the path and data exceed the limit of {max_request} bytes; {RAISE_LIMIT}"
        ));
    }
    if acl.is_empty() {
        return Err("acl is empty; it needs an entry such as world:anyone:cdrwa".to_owned());
    }
    let next = sequence.saturating_add(skipped.into());
    if next > MAX_SEQUENCE {
        let reason = too_large_counter(next);
        return Err(format!(
            "{reason}, or remove the field \"sequence\" to import {path} without it"
        ));
    }
    let acl = text::parse_acls(&acl).map_err(|error| error.to_string())?;
    let data = (!data_null || !data.is_empty()).then(|| data.into());
    Ok((path, Znode { data, acl, sequence, skipped }))
}

/// Gives each parent without a counter the lowest one that is above the numbers of its children.
fn guess_missing_sequences(znodes: &mut Tree) {
    let mut guesses = BTreeMap::<String, u64>::new();
    for path in znodes.keys().filter(|path| *path != "/") {
        if znodes.get(parent(path)).is_none_or(|parent| parent.sequence > 0) {
            continue;
        }
        let digits = path.len().checked_sub(SEQUENCE_DIGITS).and_then(|start| path.get(start..));
        let number = digits.and_then(|digits| digits.parse::<u64>().ok());
        let number = number.filter(|number| *number < MAX_GUESSED_SEQUENCE).unwrap_or(0);
        let guess = guesses.entry(parent(path).to_owned()).or_default();
        *guess = (number + 1).max(*guess);
    }
    for (path, guess) in guesses {
        znodes.entry(path).and_modify(|znode| znode.sequence = guess);
    }
}
