//! Notifications, channels and servers for the tests.

pub(crate) mod http;
pub(crate) mod smtp;
pub(crate) mod tls;

use elpis_monitor::Status;
use elpis_monitor::alert::AlertPayload;
use elpis_notify::{Cause, Channel, Item, Notification, Outcome, Retry, Sender, Settings, Transport};
use std::sync::Arc;

pub(crate) const ACK_URL: &str = "https://elpis.example.org/p/6B1F0A55C2D94E7788A1B2C3D4E5F607";

pub(crate) fn item(id: u32, module: &str, value: &str) -> Item {
    let alert = AlertPayload {
        agent: "db-2".into(),
        module: module.into(),
        status: Status::Critical,
        value: value.into(),
        began: 1_795_000_000,
        ..AlertPayload::default()
    };
    Item { cause: Cause::Fired, module: id, problem: format!("{id}-1-1795000000"), alert }
}

pub(crate) fn notification(items: Vec<Item>) -> Notification {
    Notification {
        id: "7".into(),
        cluster: "north".into(),
        console: "https://elpis.example.org".into(),
        ack_url: ACK_URL.into(),
        items,
        ..Notification::default()
    }
}

pub(crate) fn disk_full() -> Notification {
    notification(vec![item(12, "disk /", "94 %")])
}

pub(crate) fn channel(to: &str, service: &str, secret: &str) -> Channel {
    Channel { to: to.into(), service: service.into(), secret: secret.into(), ..Channel::default() }
}

pub(crate) fn transport(settings: &Settings, channel: &Channel) -> Arc<dyn Transport> {
    Sender::new(settings, "north", None).transport(channel).unwrap()
}

/// Makes one attempt with the default settings.
pub(crate) async fn send(channel: &Channel, notification: &Notification) -> Outcome {
    transport(&Settings::default(), channel).send(notification, &[]).await
}

#[track_caller]
pub(crate) fn sent(outcome: Outcome) -> String {
    let Outcome::Sent(response) = outcome else { panic!("not sent: {outcome:?}") };
    response
}

#[track_caller]
pub(crate) fn failed(outcome: Outcome) -> String {
    let Outcome::Failed(reason) = outcome else { panic!("not failed: {outcome:?}") };
    reason
}

#[track_caller]
pub(crate) fn retry(outcome: Outcome) -> Retry {
    let Outcome::Retry(retry) = outcome else { panic!("not a retry: {outcome:?}") };
    retry
}
