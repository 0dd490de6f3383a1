//! Writes metrics in the Prometheus text format. This is not a stable API.

use std::collections::BTreeMap;
use std::fmt::{Display, Write as _};

/// The media type of [`Exposition::into_text`].
pub const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// The name and value of each label of a sample.
pub type Labels<'a> = &'a [(&'a str, &'a str)];

/// A set of metric families. The samples of different families may be added in any order.
#[derive(Debug, Default)]
pub struct Exposition(BTreeMap<&'static str, String>);

/// The name and the help text of a metric family.
#[derive(Clone, Copy, Debug)]
pub struct Family(pub &'static str, pub &'static str);

impl Exposition {
    /// Adds a sample of a gauge.
    pub fn gauge(&mut self, family: Family, labels: Labels<'_>, value: impl Display) {
        self.add(family, "gauge", "", labels, value);
    }

    /// Adds a sample of a counter.
    pub fn counter(&mut self, family: Family, labels: Labels<'_>, value: impl Display) {
        self.add(family, "counter", "", labels, value);
    }

    /// Adds a histogram. Each bucket is an upper bound and the number of values up to that bound.
    pub fn histogram(
        &mut self,
        family: Family,
        labels: Labels<'_>,
        buckets: impl IntoIterator<Item = (f64, u64)>,
        (count, sum): (u64, f64),
    ) {
        let finite = buckets.into_iter().map(|(bound, count)| (bound.to_string(), count));
        for (bound, count) in finite.chain([("+Inf".to_owned(), count)]) {
            let labels = [labels, &[("le", &bound)]].concat();
            self.add(family, "histogram", "_bucket", &labels, count);
        }
        self.add(family, "histogram", "_count", labels, count);
        self.add(family, "histogram", "_sum", labels, sum);
    }

    /// Adds a summary from its quantiles and their values.
    pub(crate) fn summary(
        &mut self,
        family: Family,
        quantiles: impl IntoIterator<Item = (f64, f64)>,
        (count, sum): (u64, u64),
    ) {
        for (quantile, value) in quantiles {
            self.add(family, "summary", "", &[("quantile", &quantile.to_string())], value);
        }
        self.add(family, "summary", "_count", &[], count);
        self.add(family, "summary", "_sum", &[], sum);
    }

    /// Returns the text of all families, sorted by name.
    pub fn into_text(self) -> String {
        self.0.into_values().collect()
    }

    fn add(
        &mut self,
        Family(name, help): Family,
        kind: &str,
        suffix: &str,
        labels: Labels<'_>,
        value: impl Display,
    ) {
        let header = || format!("# HELP {name} {help}\n# TYPE {name} {kind}\n");
        let text = self.0.entry(name).or_insert_with(header);
        text.extend([name, suffix]);
        for (index, (label, value)) in labels.iter().enumerate() {
            text.extend([if index == 0 { "{" } else { "," }, label, "=\""]);
            push_escaped(text, value);
            text.push('"');
        }
        // Writing to a `String` never fails.
        let _ = writeln!(text, "{} {value}", if labels.is_empty() { "" } else { "}" });
    }
}

/// Appends a label value. It comes from a client, so it must not be able to end the quotes or the
/// line, or to control a terminal. The format can only escape one control character, the newline.
fn push_escaped(text: &mut String, value: &str) {
    for letter in value.chars() {
        match letter {
            '\\' | '"' | '\n' => text.extend(letter.escape_default()),
            _ if letter.is_control() => {
                text.extend(['\\'].into_iter().chain(letter.escape_default()))
            }
            _ => text.push(letter),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn samples_are_grouped_by_family_and_labels_stay_text() {
        let mut exposition = Exposition::default();
        let family = Family("b", "Help.");
        exposition.gauge(family, &[("x", "a\"} 1\nb\\\r\u{1b}"), ("y", "é")], 1);
        exposition.histogram(Family("a", "Times."), &[("x", "")], [(0.5, 2)], (3, 1.25));
        exposition.gauge(family, &[], 2);
        let expected = r#"# HELP a Times.
# TYPE a histogram
a_bucket{x="",le="0.5"} 2
a_bucket{x="",le="+Inf"} 3
a_count{x=""} 3
a_sum{x=""} 1.25
# HELP b Help.
# TYPE b gauge
b{x="a\"} 1\nb\\\\r\\u{1b}",y="é"} 1
b 2
"#;
        assert_eq!(exposition.into_text(), expected);
    }
}
