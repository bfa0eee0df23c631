//! API handlers for the history database, to which old samples and events are archived.

use super::{Answer, json_text, read, touched, wanted};
use crate::access::Caller;
use crate::app::App;
use crate::error::Refused;
use crate::query::Query;
use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::IntoResponse;
use bytes::Bytes;
use elpis_monitor::Wanted;
use elpis_monitor::setting::{change, flag};
use elpis_store::{
    HISTORY_KEEP, History, HistoryKeep, HistoryLook, Ordered, ReleaseRetentionHold, Secret, SetHistory,
    claim_history, keep_in_history, look_at_history, make_history,
};
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Timeouts for inspecting the history server: the short one for reads, which must respond within 3 s, and
/// the long one for commands, which have 30 s.
const QUICK: Duration = Duration::from_secs(2);
const PATIENT: Duration = Duration::from_secs(8);

/// How long to wait for the first instance of a cluster-managed history database, and the interval between
/// polls.
const MAKING: Duration = Duration::from_secs(22);
const AGAIN: Duration = Duration::from_millis(300);

/// The lowest compatibility level at which nodes leave old samples for archiving instead of deleting them.
const KNOWS: u16 = 2;

/// Returns the history settings, the retention periods, and the status as JSON for the page and the API.
/// Times are Unix seconds; 0 means never.
pub(crate) async fn standing(caller: &Caller, app: &App) -> Result<(History, HistoryKeep, Value), Refused> {
    let store = caller.store(app)?;
    let history = store.history_settings().await?;
    let progress = store.history_progress(&history).await?;
    let look = match history.is_named() {
        true => look_at_history(&history, QUICK).await,
        false => HistoryLook::default(),
    };
    let (numbers, texts, events) = (&progress.numbers, &progress.texts, &progress.events);
    let on = match history.is_here() {
        true => app.node.get().await.ok().and_then(|status| status.history.clone()),
        false => None,
    };
    let is_reachable = look.reachable && look.problem.is_empty();
    let problem = match &on {
        // The archived data can still be read.
        Some(on) if is_reachable && on.short_of_room => {
            format!(
                "archiving is paused because the disk of {} is nearly full; samples stay in the main \
                 database until you free up space or shorten the history retention",
                on.primary
            )
        }
        _ => look.problem,
    };
    let answer = json!({
        "here": history.is_here(), "nodes": on.map(|on| on.nodes()).unwrap_or_default(),
        "configured": history.is_named(), "moves": history.enabled, "url": history.url(), "days": history.days,
        "step": history.step, "delay": history.delay_s, "overlap": history.overlap_h,
        "reachable": is_reachable, "problem": problem, "server": look.server,
        "watermark": numbers.moved, "copied_until": numbers.copied, "rows": numbers.rows,
        "deleted": numbers.deleted, "last_pass": numbers.ended, "text_days": history.text_days,
        "texts": { "watermark": texts.moved, "copied_until": texts.copied, "rows": texts.rows, "deleted": texts.deleted },
        "event_days": history.event_days, "paused": history.hold.paused, "notice": history.hold_notice(),
        "events": { "watermark": events.moved, "copied_until": events.copied, "rows": events.rows, "deleted": events.deleted },
        "keep": look.keeps.keep, "text_keep": look.keeps.text_keep, "event_keep": look.keeps.event_keep,
    });
    Ok((history, look.keeps, answer))
}

pub(crate) async fn status(caller: Caller, State(app): State<Arc<App>>) -> Answer {
    Ok(json_text(&standing(&caller, &app).await?.2))
}

#[derive(Default, Deserialize)]
pub(crate) struct How {
    same_host: Option<String>,
    anew: Option<String>,
    take_over: Option<String>,
    forget: Option<String>,
}

fn is_said(typed: Option<&String>) -> Result<bool, Refused> {
    typed.map_or(Ok(false), |typed| flag(typed)).map_err(Refused::bad)
}

pub(crate) async fn set(
    caller: Caller,
    State(app): State<Arc<App>>,
    Query(how): Query<How>,
    body: Bytes,
) -> Answer {
    let meant = Meant {
        same_host: is_said(how.same_host.as_ref())?,
        anew: is_said(how.anew.as_ref())?,
        take_over: is_said(how.take_over.as_ref())?,
    };
    let done = name(&caller, &app, &wanted(&read(&body)?)?, meant).await?;
    response(&caller, &app, &done).await
}

/// Builds the response to a change: the changed objects, and a notice about any data still under the
/// retention hold.
async fn response(caller: &Caller, app: &App, done: &Ordered<()>) -> Answer {
    let mut response = touched(done);
    response["notice"] = caller.store(app)?.history_settings().await?.hold_notice().into();
    Ok(Json(response).into_response())
}

pub(crate) async fn release_hold(caller: Caller, State(app): State<Arc<App>>) -> Answer {
    let done = caller.order(&app, &ReleaseRetentionHold).await?;
    response(&caller, &app, &done).await
}

/// Explicit confirmations for configurations that would otherwise be rejected as likely mistakes.
#[derive(Clone, Copy, Default)]
pub(crate) struct Meant {
    pub(crate) same_host: bool,
    pub(crate) anew: bool,
    pub(crate) take_over: bool,
}

/// Checks the configured history database, creates its tables and enables archiving.
pub(crate) async fn name(
    caller: &Caller,
    app: &App,
    wanted: &Wanted,
    meant: Meant,
) -> Result<Ordered<()>, Refused> {
    let store = caller.store(app)?;
    let before = store.history_settings().await?;
    // Retention settings are stored in the history database, all others in the main database.
    let is_there = |name: &str| HISTORY_KEEP.iter().any(|one| one.name == name);
    let (kept, wanted): (Wanted, Wanted) = wanted.clone().into_iter().partition(|(name, _)| is_there(name));
    let mut after = before.with(&wanted)?;
    if after.text_days > 0 && before.text_days == 0 && !kept.contains_key("text_keep") {
        return Err(Refused::bad(
            "text_keep: text samples are large, so specify how many days the history database retains \
             them (0 = forever)",
        ));
    }
    if !after.is_named() {
        return Err(Refused::bad(
            "no history database is configured; specify its URL as mysql://USER@HOST:3306/NAME, or \
             \"here\" to run it on the cluster's nodes",
        ));
    }
    let is_new_here = after.is_here() && (!before.is_here() || !before.enabled || wanted.contains_key("url"));
    if (!before.enabled || events_begin(&before, &after)) && app.link.gate().lease().level < KNOWS {
        return Err(Refused::unavailable(
            "a node runs an older version that would delete old data before it is archived, or the \
             master has just changed; finish the update, or try again in a minute",
        ));
    }
    let cluster = app.node.get().await?.uuid.clone();
    if cluster.is_empty() {
        return Err(Refused::unavailable(
            "this node has not received its cluster ID yet; try again in a minute",
        ));
    }
    if is_new_here {
        begin_here(caller, app, &mut after).await?;
    }
    let done = settle(caller, app, Wish { before, after, kept, cluster, meant }).await;
    let is_unused =
        done.is_err() && is_new_here && store.history_settings().await.is_ok_and(|stands| !stands.is_here());
    if is_unused && let Err(Refused { text, .. }) = rest_here(caller, app).await {
        tracing::warn!(why = text, "cannot stop the unused history database on the nodes");
    }
    done
}

fn events_begin(before: &History, after: &History) -> bool {
    after.event_days > 0 && before.event_days == 0
}

/// A requested change to the history configuration.
struct Wish {
    before: History,
    after: History,
    /// The retention settings, which are stored in the history database.
    kept: Wanted,
    cluster: String,
    meant: Meant,
}

async fn settle(caller: &Caller, app: &App, wish: Wish) -> Result<Ordered<()>, Refused> {
    let Wish { before, mut after, kept, cluster, meant } = wish;
    let store = caller.store(app)?;
    let place = |one: &History| (one.url(), one.password.clone());
    let mut keeps = None;
    let is_new =
        place(&before) != place(&after) || !before.enabled || before.cluster != cluster || meant.take_over;
    if is_new {
        let look = look_at_history(&after, PATIENT).await;
        if !look.problem.is_empty() {
            let run = look.statements.iter().map(|one| format!("\n{one};")).collect::<String>();
            return Err(Refused::bad(look.problem + &run));
        }
        // For a cluster-managed history database, the cluster has already chosen the node.
        if !meant.same_host && !after.is_here() && look.host == store.host_name().await? {
            return Err(Refused::bad(format!(
                "the history database is on {}, the same host as the main database, so it would free \
                 no disk space; use another host, or confirm with --same-host",
                look.host
            )));
        }
        let known = store.history_progress(&before).await?;
        after.id = make_history(&after).await?;
        if after.id != before.id && known.numbers.copied > 0 && !meant.anew {
            return Err(Refused::new(
                StatusCode::CONFLICT,
                format!(
                    "{} samples are stored in the previous history database, {}; copy that database to \
                     the new server first, or use --start-fresh to continue without them",
                    known.numbers.rows + known.texts.rows,
                    before.url()
                ),
            ));
        }
        keeps = Some(look.keeps);
    } else if events_begin(&before, &after) {
        // A history database created before event archiving existed has no event table.
        make_history(&after).await?;
    }
    after.enabled = true;
    let timing = |one: &History| (one.days, one.text_days, one.event_days, one.overlap_h);
    if keeps.is_none() && (!kept.is_empty() || timing(&before) != timing(&after)) {
        let look = look_at_history(&after, PATIENT).await;
        if look.problem.is_empty() {
            keeps = Some(look.keeps);
        } else if !kept.is_empty() {
            return Err(Refused::bad(look.problem));
        }
    }
    let (mut keep, mut there) = (keeps.unwrap_or_default(), Vec::new());
    if keeps.is_some() {
        there = change(HISTORY_KEEP, &mut keep, &kept).map_err(Refused::bad)?;
        keep.suits(&after).map_err(Refused::bad)?;
    }
    if is_new {
        // Claim the database last, because this stops the previous owner cluster from writing to it.
        claim_history(&after, &cluster, meant.take_over).await?;
        after.cluster = cluster;
    }
    let is_kept_otherwise = !there.is_empty();
    let leaves_nodes = before.is_here() && !after.is_here();
    let order = SetHistory { history: after, before: Some(before), there };
    let done = caller.order(app, &order).await?;
    if leaves_nodes {
        rest_here(caller, app).await?;
    }
    if is_kept_otherwise {
        keep_in_history(&order.history, keep).await.map_err(|error| {
            Refused::unavailable(format!(
                "all settings were saved except the history retention: {error}; then set the retention \
                 again"
            ))
        })?;
    }
    Ok(done)
}

/// Starts the cluster-managed history database and waits until it accepts queries.
async fn begin_here(caller: &Caller, app: &App, history: &mut History) -> Result<(), Refused> {
    caller.cluster(app, "/v1/history/begin", &json!({}), "start the history database on the nodes").await?;
    let (begin, mut on) = (Instant::now(), None);
    while begin.elapsed() < MAKING {
        let named = app.link.map().borrow().history.clone().filter(|named| !named.user.is_empty());
        if let Some(named) = named {
            (history.user, history.password) = (named.user, Secret::new(named.password));
            // The account is created shortly after the server starts accepting queries.
            if named.ready && look_at_history(history, QUICK).await.reachable {
                return Ok(());
            }
            on = app.link.map().borrow().nodes.get(&named.primary).map(|node| node.name.clone());
        }
        sleep(AGAIN).await;
    }
    // Not a failure: on a slow machine, creating the first instance takes longer than a request may.
    Err(Refused::new(
        StatusCode::ACCEPTED,
        format!(
            "the history database is still being created on {}; try again in a minute. If this \
             persists, check that node's log",
            on.as_deref().unwrap_or("a node")
        ),
    ))
}

/// Stops the cluster-managed history database. Its files are kept.
async fn rest_here(caller: &Caller, app: &App) -> Result<(), Refused> {
    caller
        .cluster(app, "/v1/history/rest", &json!({}), "stop the history database on the nodes")
        .await
        .map(drop)
}

/// Tests a history database. Without settings in the body, tests the configured one.
pub(crate) async fn test(caller: Caller, State(app): State<Arc<App>>, body: Bytes) -> Answer {
    let wanted = if body.is_empty() { Wanted::new() } else { wanted(&read(&body)?)? };
    let store = caller.store(&app)?;
    let history = store.history_settings().await?.with(&wanted)?;
    if !history.is_named() {
        return Err(Refused::bad("specify the database to test, as mysql://USER@HOST:3306/NAME"));
    }
    if history.is_here() && history.user.is_empty() {
        return Err(Refused::bad(
            "there is nothing to test yet: the nodes create their history database when you enable it",
        ));
    }
    let look = look_at_history(&history, PATIENT).await;
    let mut answer = json!(look);
    answer["url"] = history.url().into();
    answer["same_host"] = (look.reachable && look.host == store.host_name().await?).into();
    Ok(json_text(&answer))
}

pub(crate) async fn off(caller: Caller, State(app): State<Arc<App>>, Query(how): Query<How>) -> Answer {
    let done = end(&caller, &app, is_said(how.forget.as_ref())?).await?;
    response(&caller, &app, &done).await
}

pub(crate) async fn end(caller: &Caller, app: &App, forget: bool) -> Result<Ordered<()>, Refused> {
    let before = caller.store(app)?.history_settings().await?;
    let after = if forget { History::default() } else { History { enabled: false, ..before.clone() } };
    let was_here = before.is_here();
    let done =
        caller.order(app, &SetHistory { history: after, before: Some(before), there: Vec::new() }).await?;
    if forget && was_here {
        rest_here(caller, app).await?;
    }
    Ok(done)
}
