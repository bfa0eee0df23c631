//! Compares the source's settings with the cluster's. An import does not change those that affect existing objects.

use crate::text::decode_secret;
use crate::{Context, Item, Kind};
use elpis_i18n::mark;
use elpis_monitor::format::count_of;
use elpis_monitor::time::{offset_at, zone_name};
use elpis_monitor::trap::TrapReceiverSettings;
use serde_json::{Value, json};

const SETTING: Kind = Kind(mark("setting"));
/// Each token with its label, the section and key in a configuration file, and the command that sets it.
const RETENTIONS: [(&str, &str, [&str; 2], &str); 5] = [
    ("days_purge", "Retention of numeric samples", ["retention", "samples"], "database retention --samples"),
    ("string_purge", "Retention of text samples", ["retention", "texts"], "database retention --texts"),
    ("event_purge", "Retention of events", ["retention", "events"], "database retention --events"),
    (
        "days_compact",
        "Retention at full resolution",
        ["retention", "compact_after"],
        "database retention --compact-after",
    ),
    (
        "trap_purge",
        "Retention of traps",
        ["trap_settings", "retention_days"],
        "trap settings set --retention-days",
    ),
];

pub(super) fn translate(context: Context<'_>) -> Vec<Item> {
    let mut items = vec![time_zone(context)];
    for (token, label, path, command) in RETENTIONS {
        let Ok(theirs) = context.source.setting(token).parse::<u64>() else { continue };
        let mut item = Item::new(SETTING, token, label);
        // Of these settings, an export omits only the default retention of traps.
        let ours = existing(context, path).and_then(Value::as_u64);
        let ours = ours.unwrap_or_else(|| TrapReceiverSettings::default().retention_days.into());
        if ours != theirs {
            let effect =
                if theirs != 0 && (ours == 0 || theirs < ours) { ", which discards older data" } else { "" };
            item.differs(format!(
                "Pandora FMS has {}, and Elpis {}. To match it, run `elpis {command} {theirs}`{effect}.",
                days(theirs),
                days(ours)
            ));
        }
        items.push(item);
    }
    let method = context.source.setting("auth");
    if !matches!(method.as_str(), "" | "mysql") {
        let note = "Sign-in providers are not imported. Add it under Administration > Authentication.";
        items.push(Item::new(SETTING, "auth", format!("Sign-in with {method}")).skipped(note));
    }
    if context.source.setting("enable_pass_policy") == "1" {
        let note = "It would also affect Elpis's own users. Set it with `elpis user password-policy`.";
        items.push(Item::new(SETTING, "enable_pass_policy", "Password policy").skipped(note));
    }
    items.extend(api_access(context));
    items
}

fn existing<'a>(context: Context<'a>, [section, key]: [&str; 2]) -> Option<&'a Value> {
    context.catalog.existing.get(section)?.get(key)
}

fn days(count: u64) -> String {
    if count == 0 { "no limit".to_owned() } else { count_of(count, "day") }
}

/// Returns whether the local times of the two systems differ during the next year.
pub(crate) fn zones_differ(context: Context<'_>) -> bool {
    let mut times = (0..366).map(|day| context.now + day * 86_400);
    times.any(|at| offset_at(context.zone, at) != offset_at(context.source_zone, at))
}

fn time_zone(context: Context<'_>) -> Item {
    let mut item = Item::new(SETTING, "timezone", "Time zone");
    if zones_differ(context) {
        let (theirs, ours) = (zone_name(context.source_zone), zone_name(context.zone));
        item.differs(format!(
            "Pandora FMS uses {theirs}, and Elpis {ours}. To match it, run `elpis settings set --timezone {theirs}` \
             before the first import. A later change shifts the rules and downtimes, whose hours were converted."
        ));
    }
    item
}

/// Brings the password and the addresses that protect `api.php`, without enabling it.
fn api_access(context: Context<'_>) -> Option<Item> {
    let addresses =
        Some(context.source.setting("list_ACL_IPs_for_API")).filter(|list| !list.trim().is_empty())?;
    let mut item = Item::new(SETTING, "api_password", "Password and addresses of api.php");
    let is_set =
        |key| existing(context, ["pandora_api", key]).is_some_and(|value| *value != "" && *value != false);
    if context.catalog.record(SETTING, &item.key.1).is_none()
        && ["enabled", "password", "addresses"].into_iter().any(is_set)
    {
        return Some(item.skipped("Elpis already has its own. Change them with `elpis pandora-api set`."));
    }
    let stored = context.source.setting("api_password");
    let (password, _) = decode_secret(&stored);
    if password != stored {
        item.differs("The password was encoded several times. If scripts are refused, set it with `elpis pandora-api set`.");
    }
    item.add("pandora_api", json!({ "password": password, "addresses": addresses }));
    Some(item)
}
