//! Finds the differences between two servers' observations and matches them against `accepted.txt`.

use std::collections::BTreeSet;

use anyhow::{Result, bail};
use pinfold_conformance::pattern::glob_matches;
use serde::Serialize;

use super::probe::Observations;

/// An item for which Pinfold and Apache ZooKeeper report different values.
#[derive(Debug, Serialize)]
pub(crate) struct Mismatch {
    #[serde(rename = "form")]
    pub(crate) sample: String,
    /// The query, such as `conf tickTime`.
    pub(crate) item: String,
    /// The IDs of the servers that differ. Empty if the item describes the whole ensemble.
    servers: Vec<u64>,
    pub(crate) zookeeper: String,
    pub(crate) pinfold: String,
    /// The reason why the difference is accepted, or `None` if it is unexpected.
    pub(crate) reason: Option<String>,
}

/// One line of `accepted.txt`, which describes a deliberate difference.
#[derive(Debug)]
pub(crate) struct AcceptedDifference {
    /// Glob patterns for the sample, the item, ZooKeeper's value and Pinfold's value.
    patterns: [String; 4],
    pub(crate) reason: String,
}

impl AcceptedDifference {
    /// Parses lines of the form `sample | item | ZooKeeper's value | Pinfold's value | reason`.
    pub(crate) fn parse_all(text: &str) -> Result<Vec<AcceptedDifference>> {
        let lines = (1..).zip(text.lines()).filter(|(_, line)| !line.trim().is_empty());
        let parse = |(number, line): (usize, &str)| {
            let columns: Vec<&str> = line.split(" | ").map(str::trim).collect();
            let [sample, item, zookeeper, pinfold, reason] = columns[..] else {
                bail!("line {number} has {} columns, expected 5", columns.len());
            };
            let patterns = [sample, item, zookeeper, pinfold].map(str::to_owned);
            Ok(AcceptedDifference { patterns, reason: reason.to_owned() })
        };
        lines.map(parse).collect()
    }

    /// Returns `true` if all four patterns match `mismatch`.
    pub(crate) fn covers(&self, mismatch: &Mismatch) -> bool {
        let values = [&mismatch.sample, &mismatch.item, &mismatch.zookeeper, &mismatch.pinfold];
        self.patterns.iter().zip(values).all(|(pattern, value)| glob_matches(pattern, value))
    }
}

/// Returns the differences for one sample. Servers that differ in the same way share one entry.
pub(crate) fn compare(
    sample: &str,
    zookeeper: &Observations,
    pinfold: &Observations,
    accepted: &[AcceptedDifference],
) -> Vec<Mismatch> {
    // If an ensemble failed to start, the `starts` item is the only item recorded for it.
    let is_comparable = |item: &str| match (zookeeper.len() > 1, pinfold.len() > 1) {
        (true, true) => true,
        (false, false) => false,
        _ => item == "starts",
    };
    let mut mismatches: Vec<Mismatch> = Vec::new();
    for key @ (item, server) in zookeeper.keys().chain(pinfold.keys()).collect::<BTreeSet<_>>() {
        let [zookeeper, pinfold] =
            [zookeeper, pinfold].map(|values| values.get(key).map_or("-", |v| v).to_owned());
        if zookeeper == pinfold || !is_comparable(item) {
            continue;
        }
        let values = (item, &zookeeper, &pinfold);
        match mismatches.iter_mut().find(|m| (&m.item, &m.zookeeper, &m.pinfold) == values) {
            Some(mismatch) => mismatch.servers.push(*server),
            None => {
                let servers = if *server == 0 { Vec::new() } else { vec![*server] };
                let (sample, item) = (sample.to_owned(), item.clone());
                let mismatch = Mismatch { sample, item, servers, zookeeper, pinfold, reason: None };
                let entry = accepted.iter().find(|entry| entry.covers(&mismatch));
                mismatches.push(Mismatch { reason: entry.map(|e| e.reason.clone()), ..mismatch });
            }
        }
    }
    mismatches
}

#[cfg(test)]
mod tests {
    use super::{AcceptedDifference, Observations, compare};

    fn observed(values: &[(&str, u64, &str)]) -> Observations {
        values.iter().map(|&(item, server, value)| ((item.into(), server), value.into())).collect()
    }

    #[test]
    fn equal_differences_are_merged_and_get_their_reason() {
        let zookeeper = observed(&[
            ("starts", 0, "yes"),
            ("conf a", 1, "x"),
            ("conf a", 2, "x"),
            ("b", 1, "1"),
        ]);
        let pinfold = observed(&[
            ("starts", 0, "yes"),
            ("conf a", 1, "y"),
            ("conf a", 2, "y"),
            ("b", 1, "2"),
        ]);
        let accepted = AcceptedDifference::parse_all("* | conf a | x | * | deliberate\n").unwrap();
        let mismatches = compare("sample", &zookeeper, &pinfold, &accepted);
        let actual: Vec<_> =
            mismatches.iter().map(|m| (&*m.item, &*m.servers, m.reason.as_deref())).collect();
        assert_eq!(actual, [("b", &[1][..], None), ("conf a", &[1, 2], Some("deliberate"))]);
        let error = AcceptedDifference::parse_all("\na | b\n").unwrap_err();
        assert!(error.to_string().contains("line 2"));
    }

    #[test]
    fn a_failure_to_start_is_the_only_reported_difference() {
        let started = observed(&[("starts", 0, "yes"), ("conf a", 1, "x")]);
        let failed = observed(&[("starts", 0, "no: bad line")]);
        assert_eq!(compare("sample", &started, &failed, &[]).len(), 1);
        assert!(compare("sample", &failed, &observed(&[("starts", 0, "no: x")]), &[]).is_empty());
    }
}
