//! Emails with an attachment, such as scheduled reports.

use super::{EmailTransport, Envelope, Headers, SmtpClient, envelope};
use crate::Outcome;
use crate::notification::single_line;
use crate::transport::guard;
use elpis_i18n::tr;
use elpis_monitor::channel::Mailbox;
use lettre::message::header::{ContentTransferEncoding, ContentType};
use lettre::message::{Attachment, Body, MultiPart, SinglePart};
use std::sync::Arc;

/// An email with one attachment.
#[derive(Clone, Copy)]
pub struct Document<'a> {
    /// The Message-ID without its domain. It must be the same in every attempt.
    pub id: &'a str,
    /// The email addresses.
    pub recipients: &'a [String],
    /// The subject.
    pub subject: &'a str,
    /// The plain text.
    pub text: &'a str,
    /// The attachment's name.
    pub file_name: &'a str,
    /// The attachment's media type.
    pub content_type: &'a str,
    /// The attachment.
    pub content: &'a [u8],
    /// Whether an earlier attempt may have been delivered.
    pub is_repeat: bool,
}

impl std::fmt::Debug for Document<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Document").field("id", &self.id).finish_non_exhaustive()
    }
}

impl Document<'_> {
    fn body(&self) -> Result<MultiPart, String> {
        let content_type = ContentType::parse(self.content_type).map_err(|error| error.to_string())?;
        // Any other encoding would change the line endings of a text file.
        let content = Body::new_with_encoding(self.content.to_vec(), ContentTransferEncoding::Base64);
        let content = content.map_err(|_| "the attachment cannot be encoded".to_owned())?;
        let notice = if self.is_repeat {
            format!("\n{}\n", tr("This email may be a duplicate."))
        } else {
            String::new()
        };
        Ok(MultiPart::mixed()
            .singlepart(SinglePart::plain(format!("{}{notice}", self.text)))
            .singlepart(Attachment::new(self.file_name.to_owned()).body(content, content_type)))
    }
}

/// Makes one delivery attempt. Also returns the recipients that were refused permanently.
pub(crate) async fn send_document(
    client: Result<Arc<SmtpClient>, String>,
    document: Document<'_>,
    pending: &[String],
) -> (Outcome, Vec<String>) {
    let attempt = async {
        let recipients = Mailbox::parse_list(&document.recipients.join(",")).map_err(Outcome::Failed)?;
        let subject = single_line(document.subject);
        let headers =
            Headers { id: document.id, subject: &subject, problem: None, is_repeat: document.is_repeat };
        let build = |sender: &Mailbox, to: &[&Mailbox]| {
            Ok(Envelope { has_long_timeout: true, ..envelope(&headers, document.body()?, sender, to)? })
        };
        EmailTransport::new(recipients, client).deliver(&build, pending).await
    };
    let result = guard(Box::pin(attempt)).await.unwrap_or_else(|reason| Err(Outcome::unconfirmed(reason)));
    result.unwrap_or_else(|failure| (failure, Vec::new()))
}
