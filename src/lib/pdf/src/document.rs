//! The content of a document, without layout. All text is plain text.

/// A document of A4 pages.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Document {
    pub title: String,
    /// Lines below the title, such as the period that a report covers.
    pub subtitle: Vec<String>,
    /// The text at the bottom of every page, beside the page number.
    pub footer: String,
    /// The creation time, in Unix seconds.
    pub created_at: i64,
    pub blocks: Vec<Block>,
}

/// A part of a document that takes the full width of the page.
#[derive(Clone, Debug, PartialEq)]
pub enum Block {
    /// Starts a section, and adds an entry to the outline.
    Heading(String),
    Subheading(String),
    /// Line breaks in the text are preserved.
    Paragraph(String),
    /// Small print, such as a remark about missing data.
    Note(String),
    /// A highlighted message, such as the reason why a section has no data.
    Warning(String),
    /// A row of large values with labels.
    Metrics(Vec<Metric>),
    Table(Table),
    LineChart(LineChart),
    Timeline(Timeline),
}

/// The meaning of a colour. The text must convey it too, because documents are also printed in greyscale.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Tone {
    #[default]
    Plain,
    Good,
    Warning,
    Bad,
    /// Unknown, or not applicable.
    Muted,
    /// Planned, such as a scheduled downtime.
    Info,
}

/// A key result.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Metric {
    pub label: String,
    pub value: String,
    /// A line below the value; may be empty.
    pub detail: String,
    pub tone: Tone,
}

/// A table that continues across pages, with its header repeated on each.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Table {
    pub columns: Vec<Column>,
    /// One cell per column in each row.
    pub rows: Vec<Vec<Cell>>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Column {
    pub heading: String,
    pub align: Align,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Align {
    #[default]
    Left,
    /// For numbers.
    Right,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Cell {
    pub text: String,
    pub tone: Tone,
}

/// The labelled range of a chart's axis.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Axis {
    pub min: f64,
    pub max: f64,
    /// The position and label of each tick, in ascending order.
    pub ticks: Vec<(f64, String)>,
}

/// A chart of values over time, with a legend.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct LineChart {
    pub x: Axis,
    pub y: Axis,
    pub series: Vec<Series>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Series {
    pub label: String,
    /// Runs of connected (x, y) points. The space between two runs is a gap in the data.
    pub runs: Vec<Vec<(f64, f64)>>,
}

/// A horizontal bar of coloured periods, with a legend.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Timeline {
    pub x: Axis,
    /// The start, end and colour of each period.
    pub periods: Vec<(f64, f64, Tone)>,
    pub legend: Vec<(Tone, String)>,
}
