//! Commands that create, change, delete and test notification channels.

use super::{Act, Applied, Command, Touched, notifications, rotation, rules};
use crate::agent_info::is_older;
use crate::alerts::{MessageKind, Way, limits, renewed, tell, way};
use crate::batch::Stop;
use crate::statements::statements;
use crate::{Message, Secret, StoreError};
use elpis_monitor::alert::{Gateway, News, Phones, Rota, Window};
use elpis_monitor::channel::{SERVICES, Target, public_part, validate_channel_name};
use elpis_monitor::setting::{Changed, Setting, Typed, change, flag, line, whole, yes_no};
use elpis_monitor::time::{Unit, format_duration, parse_duration_in};
use elpis_monitor::{AgentId, ModuleId, Wanted};
use sqlx::mysql::MySqlConnection;

statements! {
    ALL_WAYS = "SELECT id, name, target, service, secret, otherwise, disabled FROM talert_actions ORDER BY name FOR UPDATE";
    INSERT_WAY = "INSERT INTO talert_actions (name) VALUES (?)";
    UPDATE_WAY = "UPDATE talert_actions SET target=?, service=?, secret=?, otherwise=?, disabled=? WHERE id=?";
    DROP_WAY = "DELETE FROM talert_actions WHERE id=?";
    SET_LIMITS = "INSERT INTO talert_action_limits (id_alert_action, per_minute, hours) VALUES (?,?,?) \
        ON DUPLICATE KEY UPDATE per_minute=VALUES(per_minute), hours=VALUES(hours)";
    DROP_LIMITS = "DELETE FROM talert_action_limits WHERE id_alert_action=?";
    ADD_INTERVAL = "INSERT INTO talert_action_intervals (id_alert_action, action_threshold) VALUES (?,?)";
    DROP_INTERVAL = "DELETE FROM talert_action_intervals WHERE id_alert_action=?";
    SET_EXPECT = "INSERT INTO tdelivery (token, value) VALUES (CONCAT('expect:', ?), ?) ON DUPLICATE KEY UPDATE value=VALUES(value)";
}

const MAX_MIN_INTERVAL_S: u32 = 30 * 86_400;

/// A channel's editable settings, with its fallback referenced by name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WaySettings {
    /// The stored channel.
    pub way: Way,
    /// Name of the fallback channel, which is used when this channel fails; empty = none.
    pub otherwise: String,
}

/// Settings of notification channels.
pub static WAY: &[Setting<WaySettings>] = &[
    setting!(
        "to",
        "To",
        Typed::Text,
        "Email addresses separated by commas; the URL of a webhook or a service such as Slack; syslog://HOST; snmp://HOST or \
         snmp://USER@HOST; command: NAME ARGUMENT…; sms: NUMBER via NAME; or an on-call rotation such as weekly: Kim, Robin",
        |w| w.way.to.clone(),
        // The target is validated together with the service and the key.
        |w, typed| w.way.to = line(typed, 2000)?
    ),
    setting!(
        "service",
        "Type",
        Typed::Choice(SERVICES),
        "The service behind the URL: auto = detect it from the URL; json = a generic webhook; jira = Jira Service Management",
        |w| if w.way.service.is_empty() { "auto".to_owned() } else { w.way.service.clone() },
        |w, typed| match typed.trim().to_lowercase().as_str() {
            "" => {}
            service if SERVICES.contains(&service) => w.way.service = service.to_owned(),
            other =>
                return Err(format!(
                    "{other:?} is not a known channel type; the types are {}",
                    SERVICES.join(", ")
                )),
        }
    ),
    setting!(
        "secret",
        "Key",
        Typed::Secret,
        "PagerDuty: the routing key; Jira and Opsgenie: the API key; Telegram: the chat ID; ntfy and SMS: the access token; \
         json: the signing key; SNMP: the community, or the user's password",
        |w| w.way.secret.expose().to_owned(),
        |w, typed| w.way.secret = Secret::new(line(typed, 500)?)
    ),
    setting!(
        "expect",
        "Expected response",
        ..=200,
        "Text that a successful HTTP response must contain, for SMS gateways and webhooks that report errors with status 200",
        |w| w.way.expect
    ),
    setting!(
        "otherwise",
        "Fallback channel",
        ..=100,
        "Channel that receives the notifications that this channel could not deliver within five \
         minutes; empty = none",
        |w| w.otherwise
    ),
    setting!(
        "hours",
        "Active hours",
        Typed::Text,
        "When the channel may be used, such as 08:00-22:00. Notifications outside these hours are \
         delayed and sent as one. Empty = always",
        |w| w.way.hours.clone(),
        |w, typed| {
            let mut window = Window::default();
            window.set_hours(typed)?;
            w.way.hours = window.shown_hours();
        }
    ),
    setting!(
        "per_minute",
        "Notifications per minute",
        0..=1000,
        "Notifications above this limit are grouped into one. 0 = no limit. Does not apply to \
         commands, PagerDuty, Jira and Opsgenie",
        |w| w.way.per_minute
    ),
    setting!(
        "min_interval",
        "Minimum interval",
        Typed::Duration,
        "The shortest time between two triggers of the same rule and module, such as 15 min; 0 = none",
        |w| format_duration(w.way.min_interval_s),
        |w, typed| w.way.min_interval_s = parse_duration_in(typed, Unit::Seconds, 0..=MAX_MIN_INTERVAL_S)?
    ),
    setting!(
        "disabled",
        "Disabled",
        Typed::Flag,
        "No notifications are sent through this channel",
        |w| yes_no(w.way.disabled),
        |w, typed| w.way.disabled = flag(typed)?
    ),
];

fn validate(channel: &Way) -> Result<(), String> {
    match Target::validate(&channel.to, &channel.service, channel.secret.expose())? {
        Target::Webhook(_) | Target::Sms(Phones { by: Gateway::Web(_), .. }) => Ok(()),
        _ if channel.expect.is_empty() => Ok(()),
        _ => Err("expect: only channels that send HTTP requests have a response to check; leave it empty"
            .to_owned()),
    }
}

/// Writes the settings outside `talert_actions` that differ from `before`.
async fn save_options(c: &mut MySqlConnection, id: u32, before: &Way, after: &Way) -> Result<(), Stop> {
    if before.expect != after.expect {
        sqlx::query(SET_EXPECT).bind(id).bind(&after.expect).execute(&mut *c).await?;
    }
    if before.min_interval_s != after.min_interval_s {
        sqlx::query(DROP_INTERVAL).bind(id).execute(&mut *c).await?;
        if after.min_interval_s > 0 {
            sqlx::query(ADD_INTERVAL).bind(id).bind(after.min_interval_s).execute(&mut *c).await?;
        }
        // The data servers apply the interval, and read it with the rules.
        renewed(c).await?;
    }
    Ok(())
}

/// Returns the names of the members if the target is an on-call rotation, and otherwise an empty list.
fn taking_turns(to: &str) -> Vec<String> {
    Rota::typed(to).and_then(Result::ok).map(|rota| rota.ways).unwrap_or_default()
}

/// Redacts changes for the audit log, which every user may read, because a URL often contains a secret.
pub(super) fn public(changed: Vec<Changed>) -> Vec<Changed> {
    let public = |Changed { name, values: (before, after) }| Changed {
        name,
        values: (public_part(&before), public_part(&after)),
    };
    changed.into_iter().map(public).collect()
}

pub(super) async fn all(c: &mut MySqlConnection) -> Result<Vec<Way>, sqlx::Error> {
    let mut ways: Vec<Way> =
        sqlx::query(ALL_WAYS).fetch_all(&mut *c).await?.iter().map(way).collect::<Result<_, _>>()?;
    limits(c, &mut ways).await?;
    Ok(ways)
}

/// Finds a channel by name, ignoring case.
pub(super) fn named<'a>(ways: &'a [Way], name: &str) -> Result<&'a Way, StoreError> {
    let found = ways.iter().find(|way| way.name.to_lowercase() == name.trim().to_lowercase());
    found.ok_or_else(|| {
        let names: Vec<&str> = ways.iter().map(|way| way.name.as_str()).collect();
        let there = if names.is_empty() { "none".to_owned() } else { names.join(", ") };
        StoreError::NotFound(format!("notification channel {name:?}; existing channels: {there}"))
    })
}

impl Way {
    /// Returns the channel's editable settings. `channels` holds all channels.
    pub fn settings(&self, ways: &[Way]) -> WaySettings {
        let otherwise = ways.iter().find(|one| one.id == self.otherwise);
        WaySettings {
            way: self.clone(),
            otherwise: otherwise.map_or_else(String::new, |one| one.name.clone()),
        }
    }
}

/// Creates a channel, or updates the existing one with this name.
#[derive(Clone, Debug)]
pub struct PutWay {
    /// Channel name.
    pub name: String,
    /// The settings to apply.
    pub wanted: Wanted,
}

impl Command for PutWay {
    /// The channel's ID.
    type Done = u32;
    const DOING: &'static str = "changing a notification channel";

    fn check(&self) -> Result<(), StoreError> {
        let is_name = line(&self.name, 100).is_ok_and(|name| !name.is_empty() && !name.contains(','));
        let odd = || {
            format!("{:?} is not a valid channel name: use 1 to 100 characters, without commas", self.name)
        };
        if is_name { Ok(()) } else { Err(StoreError::Invalid(odd())) }
    }

    async fn apply(&self, c: &mut MySqlConnection, now: i64) -> Result<Applied<u32>, Stop> {
        let name = self.name.trim();
        let ways = all(c).await?;
        let stands = named(&ways, name).ok();
        let mut after = stands.map(|way| way.settings(&ways)).unwrap_or_default();
        let zone = crate::timezone::read(c).await?;
        let changed = rotation::keep_shift(&self.wanted, stands, now, &zone)
            .and_then(|wanted| change(WAY, &mut after, &wanted))
            .map_err(|why| StoreError::Invalid(format!("channel {name}: {why}")))?;
        if after.way.to.is_empty() {
            return Err(StoreError::Invalid(format!(
                "channel {name}: specify where to send notifications (`to`)"
            ))
            .into());
        }
        // Validate only a changed target, so that an invalid channel saved by an earlier release can still be
        // disabled or given a fallback.
        let has_new_target =
            changed.iter().any(|one| ["to", "service", "secret", "expect"].contains(&one.name));
        if has_new_target {
            validate(&after.way).map_err(|why| StoreError::Invalid(format!("channel {name}: {why}")))?;
        }
        if stands.is_none() {
            validate_channel_name(name).map_err(StoreError::Invalid)?;
        }
        after.way.otherwise = match after.otherwise.as_str() {
            "" => 0,
            other => named(&ways, other)?.id,
        };
        let members = taking_turns(&after.way.to);
        let is_it = |one: &String| one.to_lowercase() == name.to_lowercase();
        if let Some(of) =
            ways.iter().find(|way| !members.is_empty() && taking_turns(&way.to).iter().any(is_it))
        {
            let text = format!(
                "channel {name}: it is a member of the on-call rotation {}, so it cannot be a rotation \
                 itself",
                of.name
            );
            return Err(StoreError::Invalid(text).into());
        }
        for one in members {
            let member = named(&ways, &one)?;
            if !taking_turns(&member.to).is_empty() || Some(member.id) == stands.map(|way| way.id) {
                let text = format!(
                    "channel {name}: {one} is itself an on-call rotation; members must be channels \
                     that are notified directly"
                );
                return Err(StoreError::Invalid(text).into());
            }
        }
        if stands.is_some() && changed.is_empty() {
            return Ok(Applied { done: after.way.id, touched: Vec::new() });
        }
        let (id, act) = match stands {
            Some(way) => (way.id, Act::Changed),
            None => {
                let made = sqlx::query(INSERT_WAY).bind(name).execute(&mut *c).await?;
                (u32::try_from(made.last_insert_id()).unwrap_or(0), Act::Added)
            }
        };
        if after.way.otherwise == id {
            return Err(StoreError::Invalid(format!("channel {name}: it cannot be its own fallback")).into());
        }
        let Way { to, service, secret, otherwise, disabled, .. } = &after.way;
        let query = sqlx::query(UPDATE_WAY).bind(to).bind(if service.is_empty() { "auto" } else { service });
        let query = query.bind(secret.expose()).bind(otherwise).bind(u8::from(*disabled)).bind(id);
        query.execute(&mut *c).await?;
        let Way { per_minute, hours, .. } = &after.way;
        if changed.iter().any(|one| one.name == "hours" || one.name == "per_minute") {
            sqlx::query(SET_LIMITS).bind(id).bind(per_minute).bind(hours).execute(&mut *c).await?;
        }
        save_options(c, id, stands.unwrap_or(&Way::default()), &after.way).await?;
        if stands.is_some_and(|before| has_new_target || (before.disabled && !after.way.disabled)) {
            let channels = all(c).await?;
            notifications::resume(c, &channels, |channel| channel.id == id, now).await?;
        }
        let summary = rotation::summary(&after.way, &ways, now, &zone);
        Ok(Applied::one(id, Touched::new(act, "way", id, name).with(public(changed)).with_summary(summary)))
    }
}

/// Deletes a channel that no rule or other channel uses.
#[derive(Clone, Debug)]
pub struct DeleteWay(pub String);

impl Command for DeleteWay {
    type Done = ();
    const DOING: &'static str = "deleting a notification channel";

    async fn apply(&self, c: &mut MySqlConnection, _: i64) -> Result<Applied<()>, Stop> {
        let ways = all(c).await?;
        let way = named(&ways, &self.0)?;
        let users = rules::that_tell(c, way.id).await?;
        let others = ways.iter().filter(|one| one.otherwise == way.id).map(|one| one.name.clone());
        let is_one = |one: &String| one.to_lowercase() == way.name.to_lowercase();
        let with_turns = ways.iter().filter(|one| taking_turns(&one.to).iter().any(is_one));
        let others = others.chain(with_turns.map(|one| one.name.clone()));
        let users: Vec<String> = users.into_iter().chain(others).collect();
        if !users.is_empty() {
            let text = format!("channel {} was not deleted: it is used by {}", way.name, users.join(", "));
            return Err(StoreError::Taken(text).into());
        }
        sqlx::query(DROP_WAY).bind(way.id).execute(&mut *c).await?;
        save_options(c, way.id, way, &Way::default()).await?;
        if let Err(error) = sqlx::query(DROP_LIMITS).bind(way.id).execute(&mut *c).await
            && !is_older(&error)
        {
            return Err(error.into());
        }
        Ok(Applied::one((), Touched::new(Act::Deleted, "way", way.id, &way.name)))
    }
}

/// Sends a test notification through one channel, or through all enabled channels.
#[derive(Clone, Debug)]
pub struct TestWays {
    /// Channel name; empty = all enabled channels.
    pub way: String,
    /// Cluster time in Unix milliseconds, which also identifies the test notifications.
    pub now_ms: i64,
}

impl Command for TestWays {
    /// Names of the channels.
    type Done = Vec<String>;
    const DOING: &'static str = "sending a test notification";

    async fn apply(&self, c: &mut MySqlConnection, _: i64) -> Result<Applied<Vec<String>>, Stop> {
        let ways = all(c).await?;
        let chosen: Vec<&Way> = match self.way.trim() {
            "" => ways.iter().filter(|way| !way.disabled).collect(),
            name => vec![named(&ways, name)?],
        };
        if chosen.is_empty() {
            let text = "notification channel to test; create one with `elpis alert setup --email ADDRESS \
                 --smtp-server smtp://HOST:PORT`";
            return Err(StoreError::NotFound(text.to_owned()).into());
        }
        let message = |way: &&Way| Message {
            module: ModuleId(0),
            agent: AgentId(0),
            rule: 0,
            way: way.id,
            kind: MessageKind::Test,
            reference: self.now_ms,
            fired: 0,
            queued_ms: self.now_ms,
            gather_s: 0,
            after_s: 0,
            news: News::default(),
        };
        let messages: Vec<Message> = chosen.iter().map(message).collect();
        tell(c, &messages).await?;
        let touched = chosen.iter().map(|way| Touched::new(Act::Run, "way", way.id, &way.name)).collect();
        Ok(Applied { done: chosen.iter().map(|way| way.name.clone()).collect(), touched })
    }
}
