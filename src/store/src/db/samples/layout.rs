//! Which tables hold a database's numeric samples. Every operation reads that again, so no process can miss a switch or a
//! restore.

use sqlx::mysql::MySqlConnection;

const READ: &str = "SELECT value FROM tconfig WHERE token='sample_layout'";
const READ_LOCKED: &str = "SELECT value FROM tconfig WHERE token='sample_layout' LOCK IN SHARE MODE";

/// How a database stores numeric samples. It passes through the layouts in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Layout {
    /// One row per sample in the table `tagent_data`, which older versions can use.
    Rows,
    /// Like `Blocks`, but `tagent_data` may not have been renamed yet.
    Switching,
    /// A log and blocks. `tsample_row` has the rows that are not yet converted, and `tagent_data` is a view.
    Blocks,
    /// Like `Blocks`, but new blocks have a checksum and new rows of the log may be packed. 0.4.0 can read neither.
    Packed,
}

impl Layout {
    /// Returns the name under which the table with one row per sample is read and written.
    pub fn row_table(self) -> &'static str {
        if self == Layout::Rows { "tagent_data" } else { "tsample_row" }
    }
}

pub(crate) async fn layout(c: &mut MySqlConnection) -> Result<Layout, sqlx::Error> {
    query(c, READ).await
}

/// Reads the layout, and keeps it from changing until the transaction ends.
pub(super) async fn locked_layout(c: &mut MySqlConnection) -> Result<Layout, sqlx::Error> {
    query(c, READ_LOCKED).await
}

async fn query(c: &mut MySqlConnection, sql: &'static str) -> Result<Layout, sqlx::Error> {
    match sqlx::query_scalar::<_, String>(sql).fetch_optional(c).await?.as_deref() {
        None | Some("rows") => Ok(Layout::Rows),
        Some("switching") => Ok(Layout::Switching),
        Some("blocks") => Ok(Layout::Blocks),
        Some("packed") => Ok(Layout::Packed),
        Some(other) => Err(sqlx::Error::Decode(
            format!(
                "samples are stored in the layout {other:?}, which this version cannot use; update this node"
            )
            .into(),
        )),
    }
}
