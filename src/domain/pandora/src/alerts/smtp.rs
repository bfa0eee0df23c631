//! Translates the mail server.

use super::actions::Actions;
use crate::text::decode_secret;
use crate::{Context, Item, Kind};
use elpis_monitor::channel::Mailbox;
use serde_json::json;
use std::net::IpAddr;

const KIND: Kind = Kind("mail server");
const ADVICE: &str = "No email is sent until you run `elpis alert delivery --smtp-server smtp://HOST:PORT`.";

pub(super) fn translate(context: Context<'_>) -> Vec<Item> {
    let host = context.source.setting("email_smtpServer");
    let is_needed = !host.is_empty() || Actions::new(context).has_email();
    is_needed.then(|| server(context, host.trim())).into_iter().collect()
}

fn server(context: Context<'_>, host: &str) -> Item {
    let mut item = Item::new(KIND, 1, "SMTP server");
    let setting = |token: &str| context.source.setting(token);
    let own = context.catalog.existing.get("delivery").and_then(|delivery| delivery.get("smtp_server"));
    let address = host.parse::<IpAddr>().ok();
    if own.is_some() && context.catalog.record(KIND, 1).is_none() {
        return item.skipped("Elpis keeps its own SMTP server, which the imported channels use. Test it with `elpis alert test`.");
    } else if host.is_empty() {
        return item.skipped(format!("It is set in pandora_server.conf, and not in the database. {ADVICE}"));
    } else if host.eq_ignore_ascii_case("localhost") || address.is_some_and(|address| address.is_loopback()) {
        return item
            .skipped(format!("Its address, {host}, works only on the Pandora FMS server itself. {ADVICE}"));
    }
    let port = setting("email_smtpPort").trim().parse::<u16>().unwrap_or(0);
    let scheme = match setting("email_encryption").to_lowercase().as_str() {
        name if name.starts_with("ssl") || port == 465 => "smtps",
        "tls" | "starttls" => "smtp+starttls",
        _ => "smtp",
    };
    let host =
        if address.is_some_and(|address| address.is_ipv6()) { format!("[{host}]") } else { host.to_owned() };
    let port = if port == 0 { String::new() } else { format!(":{port}") };
    // Credentials that are left over in Elpis must not be sent to this server.
    let (user, once) = (setting("email_username"), setting("email_password"));
    let password = decode_secret(&once).0;
    if password != once {
        item.differs("The password was stored encoded several times. If signing in fails, enter it again.");
    }
    if !user.is_empty() && scheme == "smtp" {
        item.differs("Elpis signs in only over TLS, so the server must offer STARTTLS. Test it with `elpis alert test`.");
    }
    let mut delivery = json!({ "smtp_server": format!("{scheme}://{host}{port}"), "smtp_user": user, "smtp_password": password });
    let has_sender =
        context.catalog.existing.get("delivery").and_then(|delivery| delivery["sender"].as_str());
    match setting("email_from_dir").trim() {
        sender if sender.is_empty() || has_sender.is_some_and(|own| own != sender) => {}
        sender if Mailbox::parse(sender).is_ok() => delivery["sender"] = sender.into(),
        _ => item.differs("The sender is not an email address. Set it with `elpis alert delivery --sender`."),
    }
    item.add("delivery", delivery);
    item
}
