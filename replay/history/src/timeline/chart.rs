//! Renders a timeline as SVG.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Write};

use statemachine::{Role, TaskState, Time};

use super::{Gap, Timeline, axis};
use crate::moment;

const WIDTH: f64 = 1200.0;
const HEIGHT: f64 = 680.0;
const LEFT: f64 = 64.0;
const RIGHT: f64 = 980.0;
const LEGEND: f64 = 1004.0;
/// Top and bottom of the two panels.
const SHARES: (f64, f64) = (112.0, 352.0);
const TASKS: (f64, f64) = (404.0, 644.0);
/// The y position of election markers, above the panels. Agent loss markers are one row higher.
const MARKERS: f64 = 86.0;
const LINE: f64 = 20.0;
/// Maximum number of roles drawn. Those with the largest total share are chosen.
const ROLES_MAX: usize = 8;
/// Maximum number of ticks on the time axis.
const TIMES_MAX: u64 = 10;

/// The colour-blind-safe palette of Okabe and Ito.
const BLUE: &str = "#0072b2";
const ORANGE: &str = "#e69f00";
const GREEN: &str = "#009e73";
const PURPLE: &str = "#cc79a7";
const SKY: &str = "#56b4e9";
const RED: &str = "#d55e00";
const BLACK: &str = "#222222";
const GREY: &str = "#999999";
const COLOURS: [&str; ROLES_MAX] = [BLUE, ORANGE, GREEN, PURPLE, SKY, RED, BLACK, GREY];

/// The stacked task categories, from the bottom up.
const STATES: [(&str, &str, &[TaskState]); 5] = [
    ("running", BLUE, &[TaskState::Running]),
    ("staging or starting", SKY, &[TaskState::Staging, TaskState::Starting]),
    ("being killed", PURPLE, &[TaskState::Killing]),
    ("on unreachable agents", RED, &[TaskState::Unreachable]),
    ("terminal, unacknowledged", GREY, &[]),
];

impl Timeline {
    /// Renders the timeline as an SVG document.
    pub fn svg(&self) -> String {
        let mut svg = String::new();
        // Writing to a `String` cannot fail.
        let _ = Chart { line: self, svg: &mut svg }.draw();
        svg
    }
}

struct Chart<'a> {
    line: &'a Timeline,
    svg: &'a mut String,
}

impl Chart<'_> {
    fn draw(&mut self) -> fmt::Result {
        let font = "font-family=\"Helvetica, Arial, sans-serif\" font-size=\"13\"";
        let size =
            format!("viewBox=\"0 0 {WIDTH} {HEIGHT}\" width=\"{WIDTH}\" height=\"{HEIGHT}\"");
        writeln!(self.svg, r#"<svg xmlns="http://www.w3.org/2000/svg" {size} {font}>"#)?;
        writeln!(self.svg, r##"<rect width="100%" height="100%" fill="#ffffff"/>"##)?;
        let Timeline { cluster, from, to, .. } = self.line;
        let title = format!("Cluster {cluster}");
        writeln!(
            self.svg,
            r#"<text x="{LEFT}" y="28" font-size="18">{}</text>"#,
            escape_xml(&title)
        )?;
        let range = format!("{} to {} (UTC)", moment::text(*from), moment::text(*to));
        self.text((LEFT, 50.0), "start", &range)?;
        self.shares()?;
        self.tasks()?;
        self.gaps()?;
        self.markers(&self.line.elections, BLACK, "leader changed", 0.0)?;
        self.markers(&self.line.losses, RED, "agent lost", 1.0)?;
        writeln!(self.svg, "</svg>")
    }

    /// Draws one line per role.
    fn shares(&mut self) -> fmt::Result {
        let roles = self.roles();
        let shares = self.line.samples.iter().flat_map(|sample| sample.shares.values());
        let top = shares.copied().fold(0.01, f64::max);
        let percent = |value: f64| format!("{}%", (value * 1000.0).round() / 10.0);
        let top = self.panel(SHARES, "Dominant share by role", top, percent)?;
        for (position, (role, colour)) in roles.iter().zip(COLOURS).enumerate() {
            let share = |shares: &BTreeMap<Role, f64>| shares.get(role).copied().unwrap_or(0.0);
            let points = self.steps(SHARES, top, |at| share(&self.line.samples[at].shares));
            let style = format!(r#"fill="none" stroke="{colour}" stroke-width="2""#);
            writeln!(self.svg, r#"<path d="M{}" {style}/>"#, points.join("L"))?;
            self.legend((SHARES.0, position), colour, role)?;
        }
        let all: BTreeSet<&Role> =
            self.line.samples.iter().flat_map(|sample| sample.shares.keys()).collect();
        match all.len() - roles.len() {
            0 => Ok(()),
            more => {
                let y = SHARES.0 + LINE * (roles.len() as f64 + 0.5);
                self.text((LEGEND, y), "start", &format!("and {more} smaller roles"))
            }
        }
    }

    /// Returns the roles with the largest total share, sorted by name.
    fn roles(&self) -> Vec<Role> {
        let mut sums: BTreeMap<&Role, f64> = BTreeMap::new();
        for (role, share) in self.line.samples.iter().flat_map(|sample| &sample.shares) {
            *sums.entry(role).or_default() += share;
        }
        let mut roles: Vec<_> = sums.into_iter().collect();
        roles.sort_by(|a, b| b.1.total_cmp(&a.1));
        roles.truncate(ROLES_MAX);
        let mut roles: Vec<_> = roles.into_iter().map(|(role, _)| role.clone()).collect();
        roles.sort();
        roles
    }

    /// Draws one stacked area per task category.
    fn tasks(&mut self) -> fmt::Result {
        let counts: Vec<_> =
            self.line.samples.iter().map(|sample| stacked(&sample.tasks)).collect();
        let top = counts.iter().map(|sums| sums[STATES.len()]).fold(4.0, f64::max);
        let top = self.panel(TASKS, "Tasks", top, |value| value.to_string())?;
        for (position, (name, colour, _)) in STATES.iter().enumerate() {
            let upper = self.steps(TASKS, top, |at| counts[at][position + 1]);
            let mut lower = self.steps(TASKS, top, |at| counts[at][position]);
            lower.reverse();
            let area = [upper, lower].concat().join("L");
            writeln!(self.svg, r#"<path d="M{area}Z" fill="{colour}" fill-opacity="0.8"/>"#)?;
            // List the legend in the order of the areas, from the top down.
            self.legend((TASKS.0, STATES.len() - 1 - position), colour, name)?;
        }
        Ok(())
    }

    /// Shades the periods without history.
    fn gaps(&mut self) -> fmt::Result {
        for Gap { entries: (first, last), from, to } in &self.line.gaps {
            let x = self.x(*from);
            let width = (self.x(*to) - x).max(1.0);
            writeln!(self.svg, "<g><title>no file holds entries {first} to {last}</title>")?;
            for (top, bottom) in [SHARES, TASKS] {
                let size = format!(r#"width="{width:.1}" height="{}""#, bottom - top);
                writeln!(self.svg, r##"<rect x="{x:.1}" y="{top}" {size} fill="#eeeeee"/>"##)?;
            }
            writeln!(self.svg, "</g>")?;
        }
        Ok(())
    }

    /// Draws a panel's title and axes, and returns the value at its top.
    fn panel(
        &mut self,
        (top, bottom): (f64, f64),
        title: &str,
        highest: f64,
        label: impl Fn(f64) -> String,
    ) -> Result<f64, fmt::Error> {
        self.text((LEFT, top - 10.0), "start", title)?;
        let values = axis::values(highest);
        let highest = values.last().copied().unwrap_or(highest);
        for value in values {
            let y = height((top, bottom), value / highest);
            let ends = format!(r#"x1="{LEFT}" x2="{RIGHT}" y1="{y:.1}" y2="{y:.1}""#);
            writeln!(self.svg, r##"<line {ends} stroke="#dddddd"/>"##)?;
            self.text((LEFT - 8.0, y + 4.0), "end", &label(value))?;
        }
        for (time, text) in axis::times(self.line.from, self.line.to, TIMES_MAX) {
            let x = self.x(time);
            let ends = format!(r#"x1="{x:.1}" x2="{x:.1}" y1="{bottom}" y2="{}""#, bottom + 5.0);
            writeln!(self.svg, r#"<line {ends} stroke="{BLACK}"/>"#)?;
            self.text((x, bottom + 19.0), "middle", &text)?;
        }
        Ok(highest)
    }

    /// Returns the points of a step line that holds each sample's value until the next.
    fn steps(&self, panel: (f64, f64), top: f64, value: impl Fn(usize) -> f64) -> Vec<String> {
        let mut points = Vec::new();
        let mut before = None;
        for (at, sample) in self.line.samples.iter().enumerate() {
            let (x, y) = (self.x(sample.at), height(panel, value(at) / top));
            if before == Some(y) && at + 1 < self.line.samples.len() {
                continue;
            }
            if let Some(before) = before.replace(y) {
                points.push(format!("{x:.1} {before:.1}"));
            }
            points.push(format!("{x:.1} {y:.1}"));
        }
        points
    }

    /// Draws a marker above the panels and a line through them for each time. Times on the same pixel are merged.
    fn markers(&mut self, times: &[Time], colour: &str, name: &str, position: f64) -> fmt::Result {
        let mut counts: BTreeMap<u32, usize> = BTreeMap::new();
        for time in times {
            *counts.entry(self.x(*time).round() as u32).or_default() += 1;
        }
        for (x, count) in &counts {
            let y = MARKERS - position * 13.0;
            let ends = format!(r#"x1="{x}" x2="{x}" y1="{y}" y2="{}""#, TASKS.1);
            let dashes = r#"stroke-dasharray="4 4" stroke-opacity="0.7""#;
            writeln!(self.svg, "<g><title>{name}: {count}</title>")?;
            writeln!(self.svg, r#"<line {ends} stroke="{colour}" {dashes}/>"#)?;
            self.marker((f64::from(*x), y), colour, position)?;
            writeln!(self.svg, "</g>")?;
        }
        let y = 28.0 + position * LINE;
        self.marker((LEGEND + 7.0, y - 4.0), colour, position)?;
        self.text((LEGEND + 22.0, y), "start", &format!("{name}: {}", times.len()))
    }

    /// Draws a downward triangle in row 0, otherwise a cross.
    fn marker(&mut self, (x, y): (f64, f64), colour: &str, position: f64) -> fmt::Result {
        let (left, right, top, bottom) = (x - 5.0, x + 5.0, y - 5.0, y + 5.0);
        if position == 0.0 {
            let corners = format!("M{left} {top}H{right}L{x} {bottom}Z");
            writeln!(self.svg, r#"<path d="{corners}" fill="{colour}"/>"#)
        } else {
            let strokes = format!("M{left} {top}L{right} {bottom}M{left} {bottom}L{right} {top}");
            writeln!(self.svg, r#"<path d="{strokes}" stroke="{colour}" stroke-width="2.5"/>"#)
        }
    }

    fn legend(&mut self, (top, position): (f64, usize), colour: &str, name: &str) -> fmt::Result {
        let y = top + LINE * position as f64;
        let size = r#"width="14" height="14""#;
        writeln!(self.svg, r#"<rect x="{LEGEND}" y="{y}" {size} fill="{colour}"/>"#)?;
        self.text((LEGEND + 22.0, y + 11.0), "start", &shortened(name))
    }

    fn text(&mut self, (x, y): (f64, f64), anchor: &str, text: &str) -> fmt::Result {
        let position = format!(r#"x="{x:.1}" y="{y:.1}" text-anchor="{anchor}""#);
        writeln!(self.svg, r#"<text {position} fill="{BLACK}">{}</text>"#, escape_xml(text))
    }

    fn x(&self, time: Time) -> f64 {
        let length = self.line.to.since_ms(self.line.from).max(1) as f64;
        LEFT + (RIGHT - LEFT) * (time.since_ms(self.line.from) as f64 / length).min(1.0)
    }
}

/// Converts a fraction of a panel's range to a y position.
fn height((top, bottom): (f64, f64), part: f64) -> f64 {
    bottom - (bottom - top) * part
}

/// Returns the cumulative task counts in the order of [`STATES`].
fn stacked(tasks: &BTreeMap<TaskState, usize>) -> [f64; STATES.len() + 1] {
    let mut sums = [0.0; STATES.len() + 1];
    for (state, count) in tasks {
        let position = STATES.iter().position(|(_, _, states)| states.contains(state));
        let position = position.unwrap_or(STATES.len() - 1);
        sums[position + 1..].iter_mut().for_each(|sum| *sum += *count as f64);
    }
    sums
}

/// Truncates a role name to fit the legend, keeping its more specific end.
fn shortened(name: &str) -> String {
    const LENGTH_MAX: usize = 22;
    let length = name.chars().count();
    if length <= LENGTH_MAX {
        return name.to_owned();
    }
    format!("…{}", name.chars().skip(length - LENGTH_MAX + 1).collect::<String>())
}

/// Escapes text for SVG.
fn escape_xml(text: &str) -> String {
    let text: String = text.chars().filter(|c| !crate::steers(*c)).collect();
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::timeline::Sample;

    fn line(roles: &[String], ends: u64) -> Timeline {
        let sample = |at: u64| Sample {
            at: Time(at),
            shares: roles.iter().map(|role| (Role::from(&**role), 0.1 * at as f64)).collect(),
            tasks: [(TaskState::Running, 3), (TaskState::Finished, at as usize)].into(),
        };
        Timeline {
            cluster: "c".into(),
            from: Time(1),
            to: Time(ends),
            samples: (1..=ends).map(sample).collect(),
            elections: vec![Time(1)],
            losses: vec![Time(ends), Time(ends)],
            gaps: Vec::new(),
        }
    }

    #[test]
    fn chart_contains_all_series() {
        let svg = line(&["a<b".into(), "eng".into()], 4).svg();
        let shown = ["a&lt;b", ">eng<", "running", "leader changed: 1", "agent lost: 2", "40%"];
        for text in shown {
            assert!(svg.contains(text), "{text} is not in {svg}");
        }
    }

    #[test]
    fn zero_length_timeline_renders() {
        let svg = line(&[], 1).svg();
        assert!(!svg.contains("NaN") && !svg.contains("inf"), "{svg}");
    }

    #[test]
    fn only_the_largest_roles_are_drawn() {
        let names: Vec<_> = (0..20).map(|number| format!("role-{number}")).collect();
        let svg = line(&names, 2).svg();
        assert_eq!(svg.matches(">role-").count(), ROLES_MAX);
        assert!(svg.contains("and 12 smaller roles"), "{svg}");
    }

    #[test]
    fn long_names_keep_their_end() {
        assert_eq!(shortened("engineering"), "engineering");
        assert_eq!(shortened("company/engineering/team/web"), "…/engineering/team/web".to_owned());
    }
}
