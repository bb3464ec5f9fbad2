//! Figures with their names and units, for people and for programs.

use std::{fmt, time::Duration};

use serde_json::{Map, Value, json};
use strongroom_benches::{load::Slice, stats::Sample};

/// Figures in the order in which they are shown.
#[derive(Clone, Default)]
pub(crate) struct Figures(Vec<(String, Value, &'static str)>);

impl Figures {
    /// A figure; its unit is the end of its name in JSON.
    pub(crate) fn add(
        &mut self,
        name: impl Into<String>,
        value: impl Into<Value>,
        unit: &'static str,
    ) {
        self.0.push((name.into(), value.into(), unit));
    }

    /// A figure with some digits after the point.
    pub(crate) fn round(
        &mut self,
        name: impl Into<String>,
        value: f64,
        digits: i32,
        unit: &'static str,
    ) {
        let scale = 10f64.powi(digits);
        self.add(name, (value * scale).round() / scale, unit);
    }

    /// The median of a figure's rounds, and their spread.
    pub(crate) fn rounds(&mut self, name: &str, values: Vec<f64>, digits: i32, unit: &'static str) {
        let sample = Sample::new(values);
        self.round(name, sample.median(), digits, unit);
        let spread = (sample.quantile(1.0) - sample.quantile(0.0)) / 2.0 / sample.median();
        self.round(format!("{name}: half the range of the rounds"), spread * 100.0, 0, "%");
    }

    /// The median rate of some rounds of calls, and the median CPU time of each side.
    pub(crate) fn calls<'a>(
        &mut self,
        name: &str,
        rounds: impl Iterator<Item = &'a Slice> + Clone,
    ) {
        let mut median = |what, of: fn(&Slice) -> f64, unit| {
            let sample = Sample::new(rounds.clone().map(of));
            self.round(format!("{name}: {what}"), sample.median(), 0, unit);
        };
        median("calls a second", Slice::rate, "/s");
        median("server CPU for each", Slice::server_cpu_us, "µs");
        median("client CPU for each", Slice::client_cpu_us, "µs");
    }

    /// A time in milliseconds.
    pub(crate) fn ms(&mut self, name: impl Into<String>, time: Duration) {
        self.round(name, time.as_secs_f64() * 1000.0, 1, "ms");
    }

    /// Bytes, shown in MiB.
    #[expect(clippy::cast_precision_loss, reason = "rounded anyway")]
    pub(crate) fn mib(&mut self, name: impl Into<String>, bytes: u64) {
        self.round(name, bytes as f64 / f64::from(1 << 20), 1, "MiB");
    }

    /// All of them as one object.
    pub(crate) fn to_json(&self) -> Value {
        let figures: Map<_, _> = self
            .0
            .iter()
            .map(|(name, value, unit)| (name.clone(), json!({ "value": value, "unit": unit })))
            .collect();
        Value::Object(figures)
    }
}

fn text(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), ToOwned::to_owned)
}

impl fmt::Display for Figures {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (name, value, unit) in &self.0 {
            match value {
                Value::Null => writeln!(f, "{name:<76} no valid round")?,
                _ => writeln!(f, "{name:<76} {:>14} {unit}", text(value))?,
            }
        }
        Ok(())
    }
}

/// The same figures of several things, each in a column under its name.
pub(crate) fn side_by_side(columns: &[(String, Figures)]) -> Vec<Vec<String>> {
    let heads = columns.iter().map(|(name, _)| name.clone());
    let mut rows = vec![std::iter::once("what".to_owned()).chain(heads).collect()];
    let Some((_, first)) = columns.first() else { return Vec::new() };
    for (name, _, unit) in &first.0 {
        let cell = |figures: &Figures| {
            let found = figures.0.iter().find(|(other, ..)| other == name);
            found.map(|(_, value, _)| text(value)).unwrap_or_default()
        };
        let name = if unit.is_empty() { name.clone() } else { format!("{name}, {unit}") };
        let cells = columns.iter().map(|(_, figures)| cell(figures));
        rows.push(std::iter::once(name).chain(cells).collect());
    }
    rows
}

/// Writes rows, of which the first is the head, as a table that is Markdown too.
pub(crate) fn table(f: &mut fmt::Formatter<'_>, rows: &[Vec<String>]) -> fmt::Result {
    let columns = rows.first().map_or(0, Vec::len);
    let width = |column: usize| rows.iter().map(|row| row[column].chars().count()).max();
    let widths: Vec<_> = (0..columns).map(|column| width(column).unwrap_or(0)).collect();
    for (position, row) in rows.iter().enumerate() {
        for (cell, width) in row.iter().zip(&widths) {
            write!(f, "| {cell:<width$} ")?;
        }
        writeln!(f, "|")?;
        if position == 0 {
            for width in &widths {
                write!(f, "|-{:-<width$}-", "")?;
            }
            writeln!(f, "|")?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn figures_stand_beside_those_of_the_same_name() {
        let (mut few, mut many) = (Figures::default(), Figures::default());
        few.add("keys", 1, "");
        few.add("size", 2, "MiB");
        many.add("size", 3, "MiB");
        let rows = side_by_side(&[("few".to_owned(), few), ("many".to_owned(), many)]);
        assert_eq!(rows, [["what", "few", "many"], ["keys", "1", ""], ["size, MiB", "2", "3"]]);
    }
}
