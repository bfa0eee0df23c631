//! Delivery settings: SMTP, links, the heartbeat, certificate authorities and the proxy. They are rows of `tdelivery`.

mod validate;

use super::{Act, Applied, Command, Touched, channels, notifications};
use crate::agent_info::is_older;
use crate::batch::Stop;
use crate::pool::run;
use crate::statements::statements;
use crate::{Secret, Store, StoreError};
use elpis_monitor::Wanted;
use elpis_monitor::alert::Relay;
use elpis_monitor::channel::{Mailbox, ascii_host, parse_url};
use elpis_monitor::setting::{Changed, Setting, Typed, change, line, long};
use serde_json::json;
use sqlx::mysql::MySqlConnection;

statements! {
    READ_DELIVERY = "SELECT token, value FROM tdelivery WHERE token NOT LIKE 'certificate:%'";
    SET_DELIVERY = "INSERT INTO tdelivery (token, value) SELECT v.token, v.value FROM JSON_TABLE(?, '$[*]' COLUMNS \
        (token VARCHAR(100) PATH '$.t', value TEXT PATH '$.v')) v ON DUPLICATE KEY UPDATE value=v.value";
}

/// The delivery settings. An empty field is not set.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Delivery {
    /// Comma-separated URLs of SMTP servers.
    pub relays: String,
    /// The SMTP user name.
    pub user: String,
    /// The SMTP password.
    pub password: Secret,
    /// The From address of emails.
    pub sender: String,
    /// The name sent with EHLO.
    pub ehlo_name: String,
    /// The OAuth 2.0 token endpoint for SMTP authentication.
    pub oauth_token_url: String,
    /// The OAuth client's ID.
    pub oauth_client_id: String,
    /// The OAuth client's secret.
    pub oauth_client_secret: Secret,
    /// The OAuth refresh token.
    pub oauth_refresh_token: Secret,
    /// The OAuth scope.
    pub oauth_scope: String,
    /// The console's URL, for links.
    pub console: String,
    /// The URL that is requested every minute while the cluster is working.
    pub heartbeat: String,
    /// PEM certificates that outgoing connections trust in addition to the system's.
    pub ca_certificates: String,
    /// The HTTP proxy's URL.
    pub proxy: String,
    /// The user name for the proxy.
    pub proxy_user: String,
    /// The password for the proxy.
    pub proxy_password: Secret,
    /// Comma-separated hosts, domains and networks that are reached without the proxy.
    pub no_proxy: String,
}

/// Parses an optional URL.
pub(super) fn web_address(typed: &str) -> Result<String, String> {
    let url = line(typed, 500)?;
    if !url.is_empty() {
        parse_url(&url)?;
    }
    Ok(url.trim_end_matches('/').to_owned())
}

/// The delivery settings, named as in `tdelivery`. Stored values are read with the same parsers, so checks
/// that an earlier release did not have belong in [`validate`].
pub static DELIVERY: &[Setting<Delivery>] = &[
    setting!(
        "relay",
        "SMTP servers",
        Typed::Text,
        "SMTP server, such as smtp://mail.example.org:587 or smtps://mail.example.org. Separate several with commas: \
         if one fails, the next is tried",
        |d| d.relays.clone(),
        |d, typed| {
            Relay::list(typed)?;
            d.relays = line(typed, 1000)?;
        }
    ),
    setting!(
        "relay_user",
        "SMTP user",
        ..=200,
        "User name for SMTP authentication, which is used only over verified TLS; empty = no authentication",
        |d| d.user
    ),
    setting!(
        "relay_password",
        "SMTP password",
        Typed::Secret,
        "Password of the SMTP user; not needed with OAuth",
        |d| d.password.expose().to_owned(),
        |d, typed| d.password = Secret::new(line(typed, 200)?)
    ),
    setting!(
        "sender",
        "Sender",
        Typed::Text,
        "From address, such as Monitoring <alerts@example.org>. Defaults to the SMTP user if that is an email address, \
         and otherwise to elpis@ and the first recipient's domain",
        |d| d.sender.clone(),
        |d, typed| {
            d.sender = line(typed, 400)?;
            if !d.sender.is_empty() {
                Mailbox::parse(&d.sender)?;
            }
        }
    ),
    setting!(
        "ehlo_name",
        "EHLO name",
        Typed::Text,
        "Host name that Elpis sends to the SMTP server in the EHLO command. Defaults to the node's \
         host name, completed with the sender's domain",
        |d| d.ehlo_name.clone(),
        |d, typed| d.ehlo_name = match typed.trim() {
            "" => String::new(),
            name => ascii_host(name).ok_or("enter a host name, such as elpis.example.org")?,
        }
    ),
    setting!(
        "oauth_token_url",
        "OAuth token URL",
        Typed::Text,
        "Enables OAuth 2.0 for SMTP. Microsoft 365: \
         https://login.microsoftonline.com/TENANT/oauth2/v2.0/token; Google: \
         https://oauth2.googleapis.com/token",
        |d| d.oauth_token_url.clone(),
        |d, typed| d.oauth_token_url = validate::token_url(typed)?
    ),
    setting!(
        "oauth_client_id",
        "OAuth client ID",
        ..=300,
        "ID of the application that is registered with the provider",
        |d| d.oauth_client_id
    ),
    setting!(
        "oauth_client_secret",
        "OAuth client secret",
        Typed::Secret,
        "Secret of the registered application",
        |d| d.oauth_client_secret.expose().to_owned(),
        |d, typed| d.oauth_client_secret = Secret::new(line(typed, 500)?)
    ),
    setting!(
        "oauth_refresh_token",
        "OAuth refresh token",
        Typed::Secret,
        "Refresh token of the SMTP user, which Google requires. Leave it empty for Microsoft 365 application permissions",
        |d| d.oauth_refresh_token.expose().to_owned(),
        |d, typed| d.oauth_refresh_token = Secret::new(line(typed, 4000)?)
    ),
    setting!(
        "oauth_scope",
        "OAuth scope",
        ..=500,
        "Scope to request. The default suits Microsoft 365 and Google",
        |d| d.oauth_scope
    ),
    setting!(
        "console_address",
        "Console URL",
        Typed::Text,
        "Base URL of the links in notifications, such as https://elpis.example.org. Defaults to the virtual IP, or else \
         to the address of a node",
        |d| d.console.clone(),
        |d, typed| d.console = web_address(typed)?
    ),
    setting!(
        "heartbeat",
        "Heartbeat URL",
        Typed::Text,
        "URL of an external service that is requested every minute, so that it can alert you when the whole cluster is down",
        |d| d.heartbeat.clone(),
        |d, typed| d.heartbeat = web_address(typed)?
    ),
    setting!(
        "ca_certificates",
        "CA certificates",
        Typed::Lines,
        "Private certificate authorities, or self-signed server certificates, in PEM format. Outgoing connections trust \
         them in addition to the public authorities",
        |d| d.ca_certificates.clone(),
        |d, typed| d.ca_certificates =
            long(typed.replace("\r\n", "\n").trim_start_matches('\u{feff}').trim(), 16_000)?
    ),
    setting!(
        "proxy",
        "HTTP proxy",
        Typed::Text,
        "Proxy for all outgoing HTTP and HTTPS requests, such as http://proxy.example.org:3128; empty = connect directly",
        |d| d.proxy.clone(),
        |d, typed| d.proxy = validate::proxy(typed)?
    ),
    setting!("proxy_user", "Proxy user", ..=200, "User name for the proxy; empty = no authentication", |d| d
        .proxy_user),
    setting!(
        "proxy_password",
        "Proxy password",
        Typed::Secret,
        "Password of the proxy user",
        |d| d.proxy_password.expose().to_owned(),
        |d, typed| d.proxy_password = Secret::new(line(typed, 200)?)
    ),
    setting!(
        "no_proxy",
        "Proxy exceptions",
        Typed::Text,
        "Hosts, domains and networks that are reached directly, such as chat.example.org, .internal, 10.0.0.0/8",
        |d| d.no_proxy.clone(),
        |d, typed| d.no_proxy = validate::no_proxy(typed)?
    ),
];

pub(super) async fn read(c: &mut MySqlConnection) -> Result<Delivery, sqlx::Error> {
    let rows: Vec<(String, String)> = match sqlx::query_as(READ_DELIVERY).fetch_all(&mut *c).await {
        Err(error) if is_older(&error) => Vec::new(),
        rows => rows?,
    };
    let mut delivery = Delivery::default();
    for (token, value) in rows {
        if let Some(setting) = DELIVERY.iter().find(|one| one.name == token)
            && let Err(why) = (setting.set)(&mut delivery, &value)
        {
            tracing::warn!(%token, %why, "a stored delivery setting is invalid and ignored");
        }
    }
    Ok(delivery)
}

impl Store {
    /// Returns the delivery settings.
    pub async fn delivery(&self) -> Result<Delivery, StoreError> {
        let mut conn = self.acquire().await?;
        run!(conn, "reading the delivery settings", |c| Ok(read(c).await?))
    }
}

/// Changes the delivery settings.
#[derive(Clone, Debug)]
pub struct SetDelivery(pub Wanted);

impl Command for SetDelivery {
    type Done = ();
    const DOING: &'static str = "changing the delivery settings";

    async fn apply(&self, c: &mut MySqlConnection, now: i64) -> Result<Applied<()>, Stop> {
        let touched = set(c, &self.0).await?;
        let affects_sending = self.0.keys().any(|name| name != "console_address" && name != "heartbeat");
        if touched.is_some() && affects_sending {
            let channels = channels::all(c).await?;
            notifications::resume(c, &channels, |_| true, now).await?;
        }
        Ok(Applied { done: (), touched: touched.into_iter().collect() })
    }
}

pub(super) async fn set(c: &mut MySqlConnection, wanted: &Wanted) -> Result<Option<Touched>, Stop> {
    let mut delivery = read(c).await?;
    let mut changed = change(DELIVERY, &mut delivery, wanted).map_err(StoreError::Invalid)?;
    if changed.is_empty() {
        return Ok(None);
    }
    validate::changes(&delivery, &changed).map_err(StoreError::Invalid)?;
    let rows = DELIVERY.iter().filter(|one| changed.iter().any(|changed| changed.name == one.name));
    let rows: Vec<_> = rows.map(|one| json!({ "t": one.name, "v": (one.get)(&delivery) })).collect();
    sqlx::query(SET_DELIVERY).bind(serde_json::Value::from(rows).to_string()).execute(&mut *c).await?;
    for Changed { values: (before, after), .. } in
        changed.iter_mut().filter(|one| one.name == "ca_certificates")
    {
        (*before, *after) = (validate::describe_certificates(before), validate::describe_certificates(after));
    }
    Ok(Some(
        Touched::new(Act::Changed, "settings", 0, "of notification delivery").with(channels::public(changed)),
    ))
}
