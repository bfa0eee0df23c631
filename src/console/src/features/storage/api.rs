//! The database's size and growth rate, and the time until the disks are full.

use super::service::{Disk, Storage};
use crate::app::App;
use crate::auth::Caller;
use crate::http::json::{ApiResult, json_response};
use axum::extract::State;
use serde_json::{Value, json};
use std::sync::Arc;

pub(crate) async fn show(caller: Caller, State(app): State<Arc<App>>) -> ApiResult {
    let (storage, now) = (Storage::read(&caller, &app).await?, app.now());
    let growth = storage.samples.growth(now);
    let disk = |disk: &Disk| json!({ "node": disk.node, "free_bytes": disk.free_bytes, "days_left": disk.days_left });
    let mut json = json!(storage.info);
    json["samples"] = json!({
        "oldest": storage.samples.oldest, "rows_a_day": growth.map(|growth| growth.rows.round()),
        "bytes_a_day": growth.map(|growth| growth.bytes.round()), "due_a_day": storage.samples.expected_per_day.round(),
        "saved": storage.samples.saved_fraction(now), "next_purge": storage.next_purge().map(|(_, at)| at),
    });
    json["disks"] = storage.disks.iter().map(disk).collect::<Value>();
    Ok(json_response(&json))
}
