//! The types of notification channels.

use elpis_monitor::alert::SyslogSnmpProtocol;
use elpis_monitor::channel::{Service, Target};
use elpis_store::NotificationChannel;

/// A channel type that the console offers.
#[derive(Debug, PartialEq)]
pub(crate) struct Kind {
    /// The value of the `type` parameter. For HTTP services it is also the `service` setting.
    pub(crate) id: &'static str,
    pub(crate) label: &'static str,
    pub(super) description: &'static str,
    pub(super) http: Option<HttpService>,
}

/// The inputs of a service that is called over HTTP.
#[derive(Debug, PartialEq)]
pub(super) struct HttpService {
    service: Service,
    /// The service's public URLs with their labels; empty if each channel has its own.
    pub(super) endpoints: &'static [(&'static str, &'static str)],
    pub(super) url_hint: &'static str,
    pub(super) key: Option<Key>,
}

/// What a service uses the channel's key for.
#[derive(Debug, PartialEq)]
pub(super) struct Key {
    pub(super) label: &'static str,
    pub(super) hint: &'static str,
    pub(super) is_required: bool,
}

pub(crate) const ROTATION: &str = "rotation";
/// The start of the URL of a Telegram bot, which its token follows.
pub(super) const TELEGRAM_API: &str = "https://api.telegram.org/bot";
const GATEWAY_HINT: &str = "The complete URL of a gateway or proxy in front of the service.";

const fn other(id: &'static str, label: &'static str, description: &'static str) -> Kind {
    Kind { id, label, description, http: None }
}

const fn http(
    (id, label, description): (&'static str, &'static str, &'static str),
    service: Service,
    url_hint: &'static str,
    endpoints: &'static [(&'static str, &'static str)],
    key: Option<Key>,
) -> Kind {
    Kind { id, label, description, http: Some(HttpService { service, endpoints, url_hint, key }) }
}

const fn key(label: &'static str, hint: &'static str, is_required: bool) -> Option<Key> {
    Some(Key { label, hint, is_required })
}

pub(crate) static KINDS: [Kind; 16] = [
    other("email", "Email", "Through your SMTP server"),
    http(
        ("slack", "Slack", "Posts to a channel"),
        Service::Slack,
        "The URL of an incoming webhook of your Slack app.",
        &[],
        None,
    ),
    http(
        ("teams", "Microsoft Teams", "Posts to a channel or a chat"),
        Service::Teams,
        "The URL of a workflow that is triggered by a webhook request.",
        &[],
        None,
    ),
    http(
        ("mattermost", "Mattermost", "Posts to a channel"),
        Service::Mattermost,
        "The URL of an incoming webhook.",
        &[],
        None,
    ),
    http(
        ("discord", "Discord", "Posts to a channel"),
        Service::Discord,
        "The URL of the channel's webhook.",
        &[],
        None,
    ),
    http(
        ("telegram", "Telegram", "Sends a message from your bot"),
        Service::Telegram,
        GATEWAY_HINT,
        &[(TELEGRAM_API, "Telegram")],
        key("Chat ID", "The chat, group or channel that the bot writes to.", true),
    ),
    http(
        ("ntfy", "ntfy", "Push notifications to a phone"),
        Service::Ntfy,
        "The topic's URL, such as https://ntfy.sh/my-topic.",
        &[],
        key("Access token", "Only for a protected topic.", false),
    ),
    http(
        ("pagerduty", "PagerDuty", "Opens and resolves incidents"),
        Service::PagerDuty,
        GATEWAY_HINT,
        &[
            ("https://events.pagerduty.com/v2/enqueue", "United States"),
            ("https://events.eu.pagerduty.com/v2/enqueue", "Europe"),
        ],
        key("Routing key", "The key of an Events API v2 integration.", true),
    ),
    http(
        ("opsgenie", "Opsgenie", "Opens and closes alerts"),
        Service::Opsgenie,
        GATEWAY_HINT,
        &[
            ("https://api.opsgenie.com/v2/alerts", "United States"),
            ("https://api.eu.opsgenie.com/v2/alerts", "Europe"),
        ],
        key("API key", "The key of an API integration.", true),
    ),
    http(
        ("jira", "Jira Service Management", "Opens and closes alerts"),
        Service::Jira,
        GATEWAY_HINT,
        &[("https://api.atlassian.com/jsm/ops/integration/v2/alerts", "Atlassian Cloud")],
        key("API key", "The key of an API integration.", true),
    ),
    http(
        ("json", "Webhook", "Posts JSON to any URL"),
        Service::Json,
        "Each notification is posted to this URL as JSON.",
        &[],
        key(
            "Signing key",
            "Optional. Requests are signed with it, so that the receiver can verify them.",
            false,
        ),
    ),
    other("sms", "SMS", "Through an HTTP gateway or a command"),
    other("command", "Command", "Runs a program on a node"),
    other("syslog", "Syslog", "Over UDP, TCP or TLS"),
    other("snmp", "SNMP trap", "SNMPv2c or SNMPv3"),
    other(ROTATION, "On-call rotation", "Notifies the channel that is on call"),
];

impl Kind {
    pub(super) fn by_id(id: &str) -> Option<&'static Kind> {
        KINDS.iter().find(|kind| kind.id == id)
    }

    /// Returns the type of a stored channel; `None` if its target is invalid.
    pub(crate) fn of(channel: &NotificationChannel) -> Option<&'static Kind> {
        Kind::by_id(match Target::parse(&channel.target, &channel.service).ok()? {
            Target::Webhook(webhook) => {
                return KINDS
                    .iter()
                    .find(|kind| kind.http.as_ref().is_some_and(|http| http.service == webhook.service));
            }
            Target::Email(_) => "email",
            Target::SyslogSnmp(target) if target.protocol == SyslogSnmpProtocol::SnmpTrap => "snmp",
            Target::SyslogSnmp(_) => "syslog",
            Target::Command(_) => "command",
            Target::Sms(_) => "sms",
            Target::Rotation(_) => ROTATION,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn offers_every_service() {
        for service in elpis_monitor::channel::SERVICES.iter().filter(|service| **service != "auto") {
            let channel = NotificationChannel {
                target: "https://example.org/a".into(),
                service: (*service).into(),
                ..Default::default()
            };
            assert_eq!(Kind::of(&channel).map(|kind| kind.id), Some(*service));
        }
    }
}
