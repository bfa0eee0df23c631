//! Creates the transport of a channel from its settings. It needs no database.

use crate::channels::command::CommandTransport;
use crate::channels::email::{Document, EmailTransport, SmtpClient, send_document};
use crate::channels::sms::SmsTransport;
use crate::channels::snmp::SnmpTransport;
use crate::channels::syslog::SyslogTransport;
use crate::channels::webhook::WebhookTransport;
use crate::snmp_engine::{BootCounter, EngineCache};
use crate::transport::Guarded;
use crate::{Outcome, Transport, http};
use elpis_command_runner::Runner;
use elpis_i18n::Language;
use elpis_monitor::alert::SyslogSnmpProtocol;
use elpis_monitor::channel::{Target, parse_url};
use elpis_tls::outbound::{Outbound, OutboundSettings};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::sync::Arc;

/// The settings of one channel that sending requires. Contains secrets.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Channel {
    /// The target, as [`Target::parse`] reads it.
    pub to: String,
    /// The service behind a URL; empty or `auto` selects it by the URL.
    pub service: String,
    /// The channel's key.
    pub secret: String,
    /// Text that a successful HTTP response must contain; empty if any is accepted.
    pub expect: String,
    /// The code of the notifications' language. English is used if it is empty or not installed.
    pub language: String,
}

/// The delivery settings that all channels share. Contains secrets.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Settings {
    /// Settings for email.
    pub smtp: SmtpSettings,
    /// Certificate authorities and the HTTP proxy.
    pub outbound: OutboundSettings,
}

/// Settings for email. An empty field is not set.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SmtpSettings {
    /// Comma-separated server URLs, in order of preference.
    pub servers: String,
    /// The user name.
    pub user: String,
    /// The password. It is not used with OAuth.
    pub password: String,
    /// The From address, with an optional display name.
    pub sender: String,
    /// The name sent with EHLO.
    pub ehlo_name: String,
    /// The OAuth 2.0 token endpoint. Setting it selects XOAUTH2 authentication.
    pub oauth_token_url: String,
    /// The OAuth client's ID.
    pub oauth_client_id: String,
    /// The OAuth client's secret.
    pub oauth_client_secret: String,
    /// A refresh token. Without one, the client credentials grant is used.
    pub oauth_refresh_token: String,
    /// The scope to request.
    pub oauth_scope: String,
}

impl fmt::Debug for Channel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Channel").field("service", &self.service).finish_non_exhaustive()
    }
}

impl fmt::Debug for SmtpSettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SmtpSettings").field("servers", &self.servers).finish_non_exhaustive()
    }
}

/// Holds what the transports share: the HTTP client, SMTP connections and the SNMP engine.
#[derive(Debug)]
pub struct Sender {
    /// An invalid setting affects only the channels that need it, so errors are kept until then.
    outbound: Result<Outbound, String>,
    smtp: Result<Arc<SmtpClient>, String>,
    engine: Arc<EngineCache>,
    runner: Option<Runner>,
}

impl Sender {
    /// Creates a sender. `cluster_id` is the cluster's UUID, which determines the SNMP engine ID. `runner` runs commands.
    pub fn new(settings: &Settings, cluster_id: &str, runner: Option<Runner>) -> Sender {
        let outbound = Outbound::new(&settings.outbound);
        let smtp =
            outbound.clone().and_then(|outbound| SmtpClient::new(&settings.smtp, outbound)).map(Arc::new);
        Sender { outbound, smtp, engine: Arc::new(EngineCache::new(cluster_id, None)), runner }
    }

    /// Persists the SNMP engine's boot count with `counter`, instead of deriving it from the clock alone.
    #[must_use]
    pub fn with_boot_counter(self, counter: BootCounter) -> Sender {
        Sender { engine: Arc::new(EngineCache::new(&self.engine.cluster_id, Some(counter))), ..self }
    }

    /// Creates the transport of a channel.
    ///
    /// # Errors
    /// The target is invalid, or is an on-call rotation, which the caller must resolve to a member first.
    pub fn transport(&self, channel: &Channel) -> Result<Arc<dyn Transport>, String> {
        fn guarded(language: Language, transport: impl Transport + 'static) -> Arc<dyn Transport> {
            Arc::new(Guarded(transport, language))
        }
        let (outbound, runner) = (self.outbound.clone(), self.runner.clone());
        let language = Language::find(&channel.language).unwrap_or_default();
        Ok(match Target::parse(&channel.to, &channel.service)? {
            Target::Email(recipients) => {
                guarded(language, EmailTransport::new(recipients, self.smtp.clone()))
            }
            Target::Webhook(webhook) => guarded(language, WebhookTransport::new(webhook, channel, outbound)),
            // Programs parse and pair these records by their text.
            Target::SyslogSnmp(manager) if manager.protocol == SyslogSnmpProtocol::SnmpTrap => {
                guarded(Language::ENGLISH, SnmpTransport::new(manager, channel, self.engine.clone()))
            }
            Target::SyslogSnmp(server) => guarded(Language::ENGLISH, SyslogTransport::new(server, outbound)),
            Target::Command(program) => guarded(language, CommandTransport::new(program, runner)),
            Target::Sms(phones) => guarded(language, SmsTransport::new(phones, channel, outbound, runner)),
            Target::Rotation(_) => return Err("no member of this on-call rotation is enabled".to_owned()),
        })
    }

    /// Makes one attempt to send an email with an attachment. `pending` limits it to the recipients that an earlier attempt
    /// missed; empty means all. Also returns the recipients that were refused permanently.
    pub async fn send_document(&self, document: Document<'_>, pending: &[String]) -> (Outcome, Vec<String>) {
        send_document(self.smtp.clone(), document, pending).await
    }

    /// Requests the heartbeat URL.
    ///
    /// # Errors
    /// The request fails, or its status is not 2xx.
    pub async fn heartbeat(&self, url: &str) -> Result<(), String> {
        let (outbound, url) = (self.outbound.as_ref()?, parse_url(url)?);
        let response = http::execute(outbound, &url, outbound.http().get(url.clone())).await;
        let response = response.map_err(|failure| failure.reason)?;
        if response.status.is_success() {
            Ok(())
        } else {
            Err(format!("{} responded {}", response.host, response.status))
        }
    }
}
