//! Parses `samples.txt`.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};

/// A published zoo.cfg, together with the files and JVM flags that its source adds.
#[derive(Debug, Default)]
pub(crate) struct Sample {
    pub(crate) name: String,
    /// The zoo.cfg lines that all servers share.
    pub(super) lines: Vec<String>,
    /// Per-server settings, as `(server ID, line)` pairs. Each line replaces the shared zoo.cfg
    /// line that has the same key.
    pub(super) overrides: Vec<(u64, String)>,
    /// The paths and contents of additional files. A path that ends with `/` is a directory.
    pub(super) files: Vec<(String, String)>,
    pub(super) jvm_flags: Vec<String>,
    /// The JVM flags to add at a restart, if the servers are restarted before they are queried.
    pub(super) restart_flags: Option<Vec<String>>,
    /// The clients that ZooKeeper's first server admits, if the servers are compared in this.
    pub(crate) admitted: Option<String>,
    /// The texts that Pinfold must log.
    pub(super) logged: Vec<String>,
}

impl Sample {
    /// Returns the IDs in the sample's `server.N` lines. The set is empty for a standalone server.
    pub(super) fn server_ids(&self) -> BTreeSet<u64> {
        let file_lines = self.files.iter().flat_map(|(_, text)| text.lines());
        self.lines.iter().map(String::as_str).chain(file_lines).filter_map(server_id).collect()
    }
}

/// Returns `N` if `line` has the form `server.N=...`.
pub(super) fn server_id(line: &str) -> Option<u64> {
    let (key, _) = line.split_once('=')?;
    key.trim().strip_prefix("server.")?.parse().ok()
}

/// Loads the samples in `dir` and checks that the README credits the source of each one.
pub(crate) fn load_all(dir: &Path) -> Result<Vec<Sample>> {
    let read = |name| fs::read_to_string(dir.join(name)).context(format!("cannot read {name}"));
    let samples = parse(&read("samples.txt")?).context("invalid samples.txt")?;
    let readme = read("README.md")?;
    for Sample { name, .. } in &samples {
        ensure!(readme.contains(&format!("\n| {name} |")), "README.md lists no source for {name}");
    }
    Ok(samples)
}

fn parse(text: &str) -> Result<Vec<Sample>> {
    let mut samples: Vec<Sample> = Vec::new();
    let mut in_file = false;
    for (number, line) in (1..).zip(text.lines()) {
        let expected = |syntax: &str| format!("line {number}: expected `{syntax}`");
        if let Some(name) = line.strip_prefix("== ") {
            samples.push(Sample { name: name.to_owned(), ..Sample::default() });
            in_file = false;
            continue;
        }
        let sample = samples.last_mut().with_context(|| expected("== NAME"))?;
        if let Some(path) = line.strip_prefix("@file ") {
            sample.files.push((path.to_owned(), String::new()));
            in_file = true;
        } else if let Some(flags) = line.strip_prefix("@flags ") {
            sample.jvm_flags.extend(flags.split(' ').map(str::to_owned));
            in_file = false;
        } else if let Some(flags) = line.strip_prefix("@restart") {
            sample.restart_flags = Some(flags.split_whitespace().map(str::to_owned).collect());
            in_file = false;
        } else if let Some(clients) = line.strip_prefix("@admits ") {
            sample.admitted = Some(clients.to_owned());
            in_file = false;
        } else if let Some(text) = line.strip_prefix("@logs ") {
            sample.logged.push(text.to_owned());
            in_file = false;
        } else if let Some(rest) = line.strip_prefix("@only ") {
            let parsed = rest.split_once(' ').and_then(|(id, line)| Some((id.parse().ok()?, line)));
            let (id, line) = parsed.with_context(|| expected("@only N KEY=VALUE"))?;
            sample.overrides.push((id, line.to_owned()));
            in_file = false;
        } else if let (true, Some((_, text))) = (in_file, sample.files.last_mut()) {
            text.push_str(line);
            text.push('\n');
        } else if !line.is_empty() {
            sample.lines.push(line.to_owned());
        }
    }
    Ok(samples)
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::{Sample, load_all, parse};

    #[test]
    fn parses_lines_overrides_files_and_flags() {
        let text = "== a\nx=1\n\n== b\n@only 2 server.2=c:1:2\n@file /d/dynamic\nserver.2=b:1:2\n\
                    @flags -Da=b -Dc\n@restart -Dd\n@admits e, f\n@logs g h\n";
        let [a, b] = <[Sample; 2]>::try_from(parse(text).unwrap()).unwrap();
        assert_eq!((a.server_ids(), a.lines), ([].into(), vec!["x=1".to_owned()]));
        assert_eq!(b.overrides, [(2, "server.2=c:1:2".to_owned())]);
        assert_eq!(b.files, [("/d/dynamic".to_owned(), "server.2=b:1:2\n".to_owned())]);
        assert_eq!((b.jvm_flags.len(), b.server_ids()), (2, [2].into()));
        assert_eq!(b.restart_flags.unwrap(), ["-Dd"]);
        assert_eq!((b.admitted.unwrap(), b.logged), ("e, f".to_owned(), vec!["g h".to_owned()]));
        assert!(parse("x=1\n").unwrap_err().to_string().contains("line 1"));
    }

    #[test]
    fn every_sample_parses_and_has_a_source() {
        let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("configurations");
        assert!(load_all(&dir).unwrap().len() >= 40);
    }
}
