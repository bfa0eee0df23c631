//! Logic for scheduled downtimes that the API and the pages share.

use crate::app::App;
use crate::auth::Caller;
use crate::http::error::ApiError;
use crate::http::time_input::{ClusterClock, ParseDuration};
use elpis_api::downtimes::DowntimeRequest;
use elpis_monitor::alert::Downtime;
use elpis_monitor::time::{Direction, Unit, parse_recurrence};
use elpis_store::{AddDowntime, CommandResult, Group};

/// Valid range of a downtime's duration, in seconds.
const DURATION_RANGE_S: std::ops::RangeInclusive<u32> = 60..=366 * 86_400;

/// Returns the name of the group that a downtime applies to; empty means all groups.
pub(crate) fn group_name<'a>(downtime: &Downtime, groups: &'a [Group]) -> &'a str {
    let first = downtime.scope.groups.first();
    groups.iter().find(|group| Some(&group.id) == first).map_or("", |group| &group.name)
}

pub(crate) async fn schedule(
    caller: &Caller,
    app: &App,
    request: DowntimeRequest,
) -> Result<CommandResult<u32>, ApiError> {
    let length = request.length.duration("for", Unit::Seconds, DURATION_RANGE_S)?;
    let length = length
        .ok_or_else(|| ApiError::bad_request("for: a downtime needs a duration, such as 30 min or 2 h"))?;
    let clock = ClusterClock::read(&caller.store(app)?, app.now()).await?;
    let from = clock.parse("from", &request.from, Direction::Either)?.unwrap_or(0);
    let cron = match request.every.trim() {
        "" => String::new(),
        every => parse_recurrence(every).map_err(|why| ApiError::bad_request(format!("every: {why}")))?,
    };
    let command = AddDowntime {
        reason: request.reason,
        user: caller.name().to_owned(),
        modules: request.module,
        agents: request.agent,
        group: request.group,
        from,
        duration_s: length.into(),
        cron,
    };
    caller.execute(app, &command).await
}
