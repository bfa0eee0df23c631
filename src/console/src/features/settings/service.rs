//! Logic for the general settings that the API and the pages share.

use crate::app::App;
use crate::auth::Caller;
use crate::http::error::ApiError;
use elpis_store::{CommandResult, SetGeneral, SettingsUpdate};

pub(crate) async fn save(
    caller: &Caller,
    app: &App,
    change: SettingsUpdate<()>,
) -> Result<CommandResult<()>, ApiError> {
    let zone = change.values.get("timezone").map_or("", |zone| zone.trim());
    if !zone.is_empty() && jiff::tz::TimeZone::get(zone).is_err() {
        return Err(ApiError::bad_request(format!(
            "timezone: unknown time zone {zone:?}; use a name such as Europe/Berlin or UTC"
        )));
    }
    caller.execute(app, &SetGeneral(change)).await
}
