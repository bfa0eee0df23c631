//! The database's size and growth rate, and the time until the disks are full.

use super::service::Storage;
use crate::app::App;
use crate::auth::Caller;
use crate::http::json::{ApiResult, json_response};
use axum::extract::State;
use elpis_api::database::{DatabaseInfo, SampleGrowth, TableSize};
use std::sync::Arc;

pub(crate) async fn show(caller: Caller, State(app): State<Arc<App>>) -> ApiResult {
    let (storage, now) = (Storage::read(&caller, &app).await?, app.now());
    let growth = storage.samples.growth(now);
    let samples = SampleGrowth {
        oldest: storage.samples.oldest,
        rows_per_day: growth.map(|growth| growth.rows.round()),
        bytes_per_day: growth.map(|growth| growth.bytes.round()),
        expected_per_day: storage.samples.expected_per_day.round(),
        saved: storage.samples.saved_fraction(now),
        next_purge: storage.next_purge().map(|(_, at)| at),
    };
    let tables = storage.info.tables.into_iter().map(|table| TableSize {
        name: table.name,
        rows: table.rows,
        data_bytes: table.data_bytes,
        index_bytes: table.index_bytes,
    });
    Ok(json_response(&DatabaseInfo {
        server: storage.info.server,
        schema: storage.info.schema,
        tables: tables.collect(),
        samples,
        disks: storage.disks,
    }))
}
