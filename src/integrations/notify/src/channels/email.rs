//! Email: builds the message, and tries the SMTP servers in turn until every recipient has it.

mod client;
mod document;
mod oauth;
mod session;

pub(crate) use client::SmtpClient;
pub use document::Document;
pub(crate) use document::send_document;

use crate::transport::select_pending;
use crate::{Notification, Outcome, Properties, Retry, Transport};
use elpis_monitor::channel::Mailbox;
use futures_util::future::BoxFuture;
use lettre::message::header::{HeaderName, HeaderValue};
use lettre::message::{Mailboxes, MultiPart};
use lettre::{Address, Message};
use session::{Envelope, Rejection, SessionError};
use std::sync::Arc;

/// Less than the connection limit, so that one slow channel leaves a connection for the others.
const CONCURRENCY: usize = client::MAX_CONNECTIONS - 1;

#[derive(Debug)]
pub(crate) struct EmailTransport {
    recipients: Vec<Mailbox>,
    client: Result<Arc<SmtpClient>, String>,
}

/// A recipient that does not have the email yet.
struct Pending<'a> {
    mailbox: &'a Mailbox,
    /// A server reported that the mailbox does not exist.
    is_unknown: bool,
    /// A server failed transiently.
    may_succeed: bool,
}

/// The headers that depend on an email's content.
struct Headers<'a> {
    /// The Message-ID without its domain.
    id: &'a str,
    subject: &'a str,
    /// The problem whose thread the email belongs to.
    problem: Option<&'a str>,
    is_repeat: bool,
}

/// Builds the email for a sender and its recipients.
type BuildEnvelope<'a> = dyn Fn(&Mailbox, &[&Mailbox]) -> Result<Envelope, String> + Sync + 'a;

impl EmailTransport {
    pub(crate) fn new(recipients: Vec<Mailbox>, client: Result<Arc<SmtpClient>, String>) -> EmailTransport {
        EmailTransport { recipients, client }
    }

    /// Makes one attempt. Also returns the recipients that were refused permanently.
    async fn deliver(
        &self,
        build: &BuildEnvelope<'_>,
        pending: &[String],
    ) -> Result<(Outcome, Vec<String>), Outcome> {
        let client = self.client.as_ref().map_err(Outcome::unsent)?;
        // Earlier releases stored pending addresses as typed, not in Punycode.
        let pending: Vec<Mailbox> =
            pending.iter().filter_map(|address| Mailbox::parse(address).ok()).collect();
        let recipients =
            select_pending(&self.recipients, |one| pending.iter().any(|other| other.address == one.address));
        let sender = client.sender(self.recipients.first().map_or("localhost", Mailbox::domain));
        // A retry is limited to some recipients only after another one has accepted the email.
        let was_sent = recipients.len() < self.recipients.len();
        let mut pending: Vec<Pending> = recipients
            .into_iter()
            .map(|mailbox| Pending { mailbox, is_unknown: false, may_succeed: false })
            .collect();
        let (mut accepted, mut errors, mut maybe_delivered) = (Vec::new(), Vec::new(), false);
        let mut may_fit_in_parts = false;

        let slot = client.acquire().await;
        for server in slot.servers() {
            let to: Vec<&Mailbox> = pending.iter().map(|one| one.mailbox).collect();
            let envelope = build(&sender, &to).map_err(Outcome::Failed)?;
            let name = server.name();
            match slot.send(server, &envelope).await {
                Ok(result) => {
                    accepted.extend(result.response.map(|response| format!("{name}: {response}")));
                    let mut rejections = result.rejections.into_iter();
                    pending.retain_mut(|one| {
                        let Some((kind, why)) = rejections.next().flatten() else { return false };
                        errors.push(format!("{name} refused {}: {why}", one.mailbox.address));
                        one.is_unknown |= kind == Rejection::NoSuchMailbox;
                        one.may_succeed |= kind == Rejection::Transient;
                        true
                    });
                }
                Err(SessionError { reason, is_permanent, is_too_large, maybe_delivered: maybe }) => {
                    errors.push(format!("{name}: {reason}"));
                    pending.iter_mut().for_each(|one| one.may_succeed |= !is_permanent);
                    maybe_delivered = maybe;
                    may_fit_in_parts |= is_too_large;
                }
            }
            // After an unconfirmed transfer, the caller retries with the possible-repeat marker, starting at the next server.
            if pending.is_empty() || maybe_delivered {
                break;
            }
        }

        let is_sent = was_sent || !accepted.is_empty();
        let reason = accepted.into_iter().chain(errors).collect::<Vec<_>>().join("; ");
        let addresses = |is_retried: bool| -> Vec<String> {
            let selected = pending.iter().filter(|one| (one.may_succeed && !one.is_unknown) == is_retried);
            selected.map(|one| one.mailbox.address.clone()).collect()
        };
        let (pending, refused) = (addresses(true), addresses(false));
        let outcome = match (pending.is_empty(), is_sent) {
            (true, false) if may_fit_in_parts => Outcome::too_large(reason),
            (false, true) => Outcome::Retry(Retry { reason, maybe_delivered, after: None, pending }),
            (false, false) => Outcome::Retry(Retry { reason, maybe_delivered, ..Retry::default() }),
            (true, true) => Outcome::Sent(reason),
            (true, false) => Outcome::Failed(reason),
        };
        Ok((outcome, refused))
    }
}

impl Transport for EmailTransport {
    fn properties(&self) -> Properties {
        Properties { concurrency: CONCURRENCY, shows_graphs: true, ..Properties::default() }
    }

    fn ready(&self) -> BoxFuture<'_, Result<(), Outcome>> {
        Box::pin(async {
            let client = self.client.as_ref().map_err(Outcome::unsent)?;
            client.acquire().await.connect_any().await.map_err(Outcome::unsent)
        })
    }

    fn send<'a>(&'a self, notification: &'a Notification, pending: &'a [String]) -> BoxFuture<'a, Outcome> {
        Box::pin(async move {
            let build = |sender: &Mailbox, to: &[&Mailbox]| {
                let headers = Headers {
                    id: &notification.id,
                    subject: &notification.title(),
                    problem: notification.items.first().map(|item| item.problem.as_str()),
                    is_repeat: notification.is_repeat,
                };
                let body = MultiPart::alternative_plain_html(notification.text(), notification.html());
                envelope(&headers, body, sender, to)
            };
            match self.deliver(&build, pending).await {
                Ok((Outcome::Sent(reason), refused)) if !refused.is_empty() => {
                    Outcome::Partial { reason, missed: refused }
                }
                // Only the last attempt's result is kept, so it has to include the refused recipients.
                Ok((Outcome::Retry(mut retry), refused)) if !retry.pending.is_empty() => {
                    retry.pending.extend(refused);
                    Outcome::Retry(retry)
                }
                Ok((outcome, _)) | Err(outcome) => outcome,
            }
        })
    }
}

fn envelope(
    headers: &Headers<'_>,
    body: MultiPart,
    sender: &Mailbox,
    recipients: &[&Mailbox],
) -> Result<Envelope, String> {
    let convert = |mailbox: &Mailbox| {
        // A `Mailbox` is validated, and unlike for lettre, its domain may have underscores.
        let (user, domain) = mailbox.address.rsplit_once('@').ok_or("the address has no @")?;
        let address = Address::new_dangerous(user, domain);
        Ok::<_, String>(lettre::message::Mailbox::new(
            Some(mailbox.name.clone()).filter(|name| !name.is_empty()),
            address,
        ))
    };
    let header = |name, value: &str| HeaderValue::new(HeaderName::new_from_ascii_str(name), value.to_owned());
    let (from, domain) = (convert(sender)?, sender.domain());
    let to = recipients.iter().map(|mailbox| convert(mailbox)).collect::<Result<Vec<_>, _>>()?;
    let addresses: Vec<Address> = to.iter().map(|mailbox| mailbox.email.clone()).collect();
    // Without an explicit envelope, the builder would parse the headers again, which fails for some display names.
    let explicit = lettre::address::Envelope::new(Some(from.email.clone()), addresses.clone());
    let mut builder = Message::builder()
        .envelope(explicit.map_err(|error| error.to_string())?)
        // The builder parses this header again, so the real sender replaces it afterwards.
        .from(Address::new_dangerous("elpis", "localhost").into())
        .header(lettre::message::header::To::from(to.into_iter().collect::<Mailboxes>()))
        .subject(headers.subject)
        .message_id(Some(format!("<elpis-{}@{domain}>", headers.id)))
        .date_now()
        // Suppresses out-of-office replies (RFC 3834).
        .raw_header(header("Auto-Submitted", "auto-generated"));
    // Mail clients show all emails about one problem as a thread.
    if let Some(problem) = headers.problem {
        let thread = format!("<problem-{problem}@{domain}>");
        builder = builder.in_reply_to(thread.clone()).references(thread);
    }
    if headers.is_repeat {
        builder = builder.raw_header(header("X-Elpis-Repeat", "possible"));
    }
    let mut message = builder.multipart(body).map_err(|error| error.to_string())?;
    message.headers_mut().set(lettre::message::header::From::from(Mailboxes::from(from.clone())));
    Ok(Envelope {
        from: from.email,
        to: addresses,
        message: message.formatted(),
        has_long_timeout: headers.is_repeat,
    })
}
