//! Samples and events. The sample tables have no key, and in old versions only an index on the module.

use crate::session::{Budget, text};
use crate::{Address, PAGE_MIB, ReadError, Reader, list};
use elpis_pandora::text::decode_secret;
use elpis_pandora::{Row, Source};
use sqlx::mysql::MySqlRow;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::ops::Range;

/// The approximate number of rows that one query counts. Meanwhile, a MyISAM table is locked against deletion.
const ROWS_PER_SURVEY: usize = 100_000;

/// A table of samples.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SampleTable {
    /// `tagente_datos`.
    Numbers,
    /// `tagente_datos_string`.
    Texts,
}

impl SampleTable {
    fn name(self) -> &'static str {
        match self {
            SampleTable::Numbers => "tagente_datos",
            SampleTable::Texts => "tagente_datos_string",
        }
    }
}

/// Module IDs, each with a period.
pub type Selection = [(i64, Range<i64>)];

/// A row of a module's history.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Sample {
    /// The module's ID.
    pub module: i64,
    /// The Unix time.
    pub at: i64,
    /// The value as it is stored, or the type of an event.
    pub value: String,
}

/// How a module's samples relate to a period.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Extent {
    /// The number of samples before the period, or without a time.
    pub older: u64,
    /// The number within it.
    pub count: u64,
    /// The number after it.
    pub newer: u64,
    /// The times of the first and the last one within it.
    pub span: Option<(i64, i64)>,
}

impl Extent {
    /// Adds further samples of the module.
    pub fn add(&mut self, other: Extent) {
        self.older += other.older;
        self.count += other.count;
        self.newer += other.newer;
        self.span = self.span.into_iter().chain(other.span).reduce(|a, b| (a.0.min(b.0), a.1.max(b.1)));
    }
}

impl Reader {
    /// Connects to the history database at `url` or, if that is empty, to the one that the source uses, if any.
    ///
    /// On the main server, the main account is the default. Its password is never sent to another one.
    pub async fn history(
        &mut self,
        source: &Source,
        url: &str,
        password: &str,
    ) -> Result<Option<Reader>, ReadError> {
        let main = self.address().clone();
        let address = match url {
            "" if source.setting("history_db_enabled") != "1" => return Ok(None),
            "" => configured_address(&main, source),
            url => Address::parse(url)?,
        };
        let is_main_server = address.server() == main.server();
        if is_main_server && address.database == main.database {
            return Err(ReadError::Url("of the history database must not be that of the main database"));
        }
        let password = match password {
            "" if is_main_server => self.session.password.clone(),
            "" if url.is_empty() => decode_secret(&source.setting("history_db_pass")).0,
            password => password.to_owned(),
        };
        Reader::open(address, &password, &["tagente_datos"]).await.map(Some)
    }

    /// Counts the samples of the next modules that have any, in the order of their IDs. At the end, there are none.
    pub async fn survey(
        &mut self,
        table: SampleTable,
        after_id: i64,
        period: &Range<i64>,
    ) -> Result<Vec<(i64, Extent)>, ReadError> {
        let (after, Range { start, end }) = (format!("WHERE id_agente_modulo > {after_id}"), period);
        let clauses = format!("{after} ORDER BY 1 LIMIT 1 OFFSET {ROWS_PER_SURVEY}");
        let last = self.select(table.name(), "id_agente_modulo AS id", &clauses).await?;
        let last = last.first().map_or(i64::MAX, |row| row.int("id"));
        let time = format!("IF(utimestamp >= {start} AND utimestamp < {end}, utimestamp, NULL)");
        let columns = format!(
            "id_agente_modulo AS id, COUNT(*) AS total, COUNT({time}) AS n, COUNT(IF(utimestamp >= {end}, 1, NULL)) AS newer, \
             MIN({time}) AS oldest, MAX({time}) AS newest"
        );
        let clauses = format!("{after} AND id_agente_modulo <= {last} GROUP BY 1 ORDER BY 1");
        let rows = self.select(table.name(), &columns, &clauses).await?;
        let extent = |row: &Row| {
            let [total, count, newer] = ["total", "n", "newer"].map(|column| row.int(column).unsigned_abs());
            let span = (count > 0).then(|| (row.int("oldest"), row.int("newest")));
            (row.int("id"), Extent { older: total.saturating_sub(count + newer), count, newer, span })
        };
        Ok(rows.iter().map(extent).collect())
    }

    /// Counts samples.
    pub async fn count_samples(
        &mut self,
        table: SampleTable,
        selection: &Selection,
    ) -> Result<u64, ReadError> {
        let rows =
            self.select(table.name(), "COUNT(*) AS n", &condition("id_agente_modulo", selection)).await?;
        Ok(rows.first().map_or(0, |row| row.int("n").unsigned_abs()))
    }

    /// Reads samples, in no order. Fails with [`ReadError::TooLarge`] if there are more than `limit`.
    pub async fn samples(
        &mut self,
        table: SampleTable,
        selection: &Selection,
        limit: usize,
    ) -> Result<Vec<Sample>, ReadError> {
        let condition = condition("id_agente_modulo", selection);
        self.series(table.name(), "id_agente_modulo, utimestamp, datos", &condition, limit).await
    }

    /// Like [`Reader::samples`], for the events of status changes.
    pub async fn status_events(
        &mut self,
        selection: &Selection,
        limit: usize,
    ) -> Result<Vec<Sample>, ReadError> {
        let condition = condition("id_agentmodule", selection) + " AND event_type LIKE 'going%'";
        self.series("tevento", "id_agentmodule, utimestamp, event_type", &condition, limit).await
    }

    async fn series(
        &mut self,
        table: &'static str,
        columns: &str,
        condition: &str,
        limit: usize,
    ) -> Result<Vec<Sample>, ReadError> {
        let sql = format!("SELECT {columns} FROM `{table}` {condition} LIMIT {}", limit + 1);
        let mut convert = |row: &MySqlRow| {
            let [module, at] = [0, 1].map(|index| text(row, index).parse().unwrap_or(0));
            Sample { module, at, value: text(row, 2).into_owned() }
        };
        let rows = self.session.fetch(table, &sql, &mut Budget::mib(PAGE_MIB), &mut convert).await?;
        Some(rows.unwrap_or_default())
            .filter(|rows| rows.len() <= limit)
            .ok_or(ReadError::TooLarge(table, PAGE_MIB))
    }

    /// Returns the number of events from a time on, and the lowest of their IDs.
    pub async fn events_since(&mut self, since: i64) -> Result<(u64, i64), ReadError> {
        let condition = format!("WHERE utimestamp >= {since}");
        let rows = self.select("tevento", "COUNT(*) AS n, MIN(id_evento) AS id", &condition).await?;
        Ok(rows.first().map_or((0, 0), |row| (row.int("n").unsigned_abs(), row.int("id"))))
    }
}

/// Returns the history database of `tconfig`. Its `localhost` is the source's machine, and never this one.
fn configured_address(main: &Address, source: &Source) -> Address {
    let mut address = main.clone();
    let host = source.setting("history_db_host").trim().to_ascii_lowercase();
    let is_local = matches!(host.as_str(), "" | "localhost" | "localhost.localdomain")
        || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback() || ip.is_unspecified());
    let port = source.setting("history_db_port").trim().parse().unwrap_or(crate::address::DEFAULT_PORT);
    // A local server on the default port is the main one, which Elpis may reach through a forwarded port.
    if !is_local || port != crate::address::DEFAULT_PORT {
        address.port = port;
    }
    if !is_local {
        address.host = host;
    }
    if address.server() != main.server() {
        address.user = source.setting("history_db_user");
    }
    address.database = source.setting("history_db_name");
    address
}

/// The server tests each row against all alternatives, so modules with the same period share one.
fn condition(column: &str, selection: &Selection) -> String {
    let mut by_period: BTreeMap<(i64, i64), Vec<i64>> = BTreeMap::new();
    for (module, period) in selection {
        by_period.entry((period.start, period.end)).or_default().push(*module);
    }
    let alternatives = by_period.iter().map(|((start, end), modules)| {
        format!(" OR ({column} IN ({}) AND utimestamp >= {start} AND utimestamp < {end})", list(modules))
    });
    format!("WHERE (FALSE{})", alternatives.collect::<String>())
}
