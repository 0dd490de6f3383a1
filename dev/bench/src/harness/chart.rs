//! Draws the results of docs/reference/performance.md as a grid of bar charts in SVG.
//!
//! Each chart has its own linear scale, which starts at zero. A style sheet switches between the
//! light and the dark colours.

use super::headlines::Figure;

// All lengths are in pixels.
const MARGIN: usize = 16;
const COLUMNS: usize = 2;
const COLUMN_WIDTH: usize = 440;
const LINE_HEIGHT: usize = 20;
/// The space for the names to the left of the bars.
const NAME_WIDTH: usize = 240;
const LONGEST_BAR: f64 = 120.0;

/// The image has its own background, so it stays legible if the page's theme differs from the
/// system's theme.
const STYLE: &str = "\
text { font: 12px system-ui, sans-serif; fill: #1f2328 }
.title { font-size: 13px; font-weight: 600 }
.hint { font-size: 11px; font-weight: 400; fill: #59636e }
.background { fill: #ffffff } .ours { fill: #0969da } .theirs { fill: #9aa4af }
@media (prefers-color-scheme: dark) {
  text { fill: #e6edf3 } .hint { fill: #9198a1 }
  .background { fill: #0d1117 } .ours { fill: #4493f8 } .theirs { fill: #656c76 }
}";

/// Returns an SVG document with one chart for each figure.
pub(super) fn draw(figures: &[Figure]) -> String {
    let (mut charts, mut height) = (String::new(), MARGIN);
    for row in figures.chunks(COLUMNS) {
        for (column, figure) in row.iter().enumerate() {
            let (x, chart) = (MARGIN + column * COLUMN_WIDTH, bar_chart(figure));
            charts += &format!("<g transform='translate({x} {height})'>\n{chart}</g>\n");
        }
        // A chart has a line for its title, one for Pinfold, and one for each baseline.
        let lines = row.iter().map(|figure| 2 + figure.ratios.len()).max().unwrap_or(0);
        height += lines * LINE_HEIGHT + MARGIN;
    }
    let width = MARGIN + COLUMNS * COLUMN_WIDTH;
    format!(
        "<svg xmlns='http://www.w3.org/2000/svg' width='{width}' height='{height}' \
         viewBox='0 0 {width} {height}'>\n<style>\n{STYLE}\n</style>\n\
         <rect class='background' width='100%' height='100%' rx='6'/>\n{charts}</svg>\n"
    )
}

fn bar_chart(figure: &Figure) -> String {
    let Figure { title, metric, .. } = figure;
    let better = if metric.is_higher_better() { "higher" } else { "lower" };
    let mut svg = format!(
        "<text class='title' y='12'>{title}<tspan class='hint' dx='8'>{better} is better</tspan>\
         </text>\n"
    );
    let mut bars = vec![("ours", "Pinfold", figure.ours)];
    bars.extend(figure.ratios.iter().map(|ratio| ("theirs", ratio.against, ratio.theirs)));
    let largest = bars.iter().map(|(_, _, value)| *value).fold(f64::MIN_POSITIVE, f64::max);
    for (line, (class, name, value)) in (1..).zip(bars) {
        let (top, length) = (line * LINE_HEIGHT + 1, value / largest * LONGEST_BAR);
        let (text_y, value_x) = (top + 11, NAME_WIDTH as f64 + length + 6.0);
        svg += &format!(
            "<text y='{text_y}'>{name}</text>\
             <rect class='{class}' x='{NAME_WIDTH}' y='{top}' width='{length:.1}' height='14'/>\
             <text x='{value_x:.1}' y='{text_y}'>{}</text>\n",
            metric.format(value)
        );
    }
    svg
}

#[cfg(test)]
mod tests {
    use super::super::headlines::{figures, tests::outcomes};
    use super::bar_chart;

    #[test]
    fn bar_lengths_are_proportional_to_the_values() {
        let svg = bar_chart(&figures(&outcomes()).unwrap()[0]);
        let lengths = svg.split(" width='").skip(1).filter_map(|rest| rest.split('\'').next());
        assert_eq!(lengths.collect::<Vec<_>>(), ["120.0", "40.0", "40.0", "40.0"]);
    }
}
