//! Flash messages: the confirmation of an action, shown on the page that follows the redirect. The
//! confirmation of a settings change has an Undo button.

use super::layout::View;
use crate::access::sign_in::{Filled, inside, redirect};
use crate::app::App;
use crate::pages::Oops;
use axum::extract::State;
use axum::response::Response;
use elpis_store::{Ordered, Undo};
use maud::{Markup, html};
use serde::Deserialize;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

/// Maximum length of a confirmation that is passed in a URL, in characters.
const MAX_TEXT_LEN: usize = 500;

/// The predefined confirmations: the key used in the URL, and the text.
const WORDS: [(&str, &str); 15] = [
    ("same", "No changes to save."),
    ("saved", "Saved."),
    ("deleted", "Deleted."),
    ("run", "The check is running. Its result will appear here in a moment."),
    ("job", "The job will start in a few seconds."),
    ("purging", "The purge job is now deleting the data in small batches."),
    ("undone", "The change was undone."),
    (
        "undone-but",
        "The change was undone, except for passwords and SNMP communities, which keep their current values.",
    ),
    ("added", "Added."),
    ("acknowledged", "Acknowledged. Notifications stop until the problem is resolved or gets worse."),
    ("released", "Acknowledgement removed."),
    ("ended", "Downtime ended. Notifications will now be sent for problems that are still open."),
    ("resent", "The notification is being resent. Its status will appear here in a moment."),
    ("dismissed", "Notification dismissed. It will not be sent."),
    ("tested", "A test notification is being sent. Its status will appear here in a moment."),
];

/// The confirmation of an action that has just been executed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Done {
    /// A change to `objects` objects that the audit record `id` can undo. The signature proves that it was
    /// made in this session.
    Changed { id: u64, objects: u32, seal: u64 },
    /// A confirmation with custom text. The signature prevents a crafted link from injecting text into a
    /// page.
    Text { text: String, seal: u64 },
    /// A predefined confirmation, as an index into `MESSAGES`.
    Said(usize),
}

impl Done {
    /// Parses the flash message in a query string: `done=saved`, `done=12.3.SIGNATURE` or
    /// `done=SIGNATURE-HEX`.
    pub(super) fn in_query(query: &str) -> Option<Done> {
        let said = query.split('&').find_map(|part| part.strip_prefix("done="))?;
        if let Some((Ok(seal), text)) = said.split_once('-').map(|(seal, text)| (seal.parse(), text)) {
            let bytes =
                (0..text.len()).step_by(2).map(|at| u8::from_str_radix(text.get(at..at + 2)?, 16).ok());
            let text = String::from_utf8(bytes.collect::<Option<_>>()?).ok()?;
            return Some(Done::Text { text, seal });
        }
        if let [id, objects, seal] = said.split('.').collect::<Vec<_>>()[..] {
            let (id, objects, seal) = (id.parse().ok()?, objects.parse().ok()?, seal.parse().ok()?);
            return Some(Done::Changed { id, objects, seal });
        }
        WORDS.iter().position(|(name, _)| *name == said).map(Done::Said)
    }

    pub(super) fn show(&self, view: &View) -> Markup {
        match *self {
            Done::Text { ref text, seal } => html! {
                @if seal == seal_text(view, text) { p.note.info role="status" { (text) } }
            },
            Done::Said(at) => {
                html! { p.note.info role="status" { (WORDS.get(at).map_or("", |(_, text)| text)) } }
            }
            Done::Changed { id, objects, seal } => html! {
                form.note.info.tools method="post" action="/undo" role="status" {
                    span { "Saved" @if objects > 1 { ", " (objects) " items updated" } "." }
                    @if view.may_change() && seal == view.person.token.seal(id) {
                        (view.csrf())
                        input type="hidden" name="id" value=(id);
                        input type="hidden" name="back" value=(view.back());
                        button.button data-undo { "Undo" }
                    }
                }
            },
        }
    }
}

/// Redirects to a page, which confirms a settings change and offers to undo it if possible.
pub(crate) fn after<T>(view: &View, page: &str, done: &Ordered<T>) -> Response {
    let said = match done.undo() {
        Some(id) => format!("{id}.{}.{}", done.touched.len(), view.person.token.seal(id)),
        _ if !done.touched.is_empty() => "saved".to_owned(),
        _ => "same".to_owned(),
    };
    with(page, &said)
}

/// Redirects to a page with `value` as its `done` parameter, such as the key of a predefined confirmation.
pub(crate) fn with(page: &str, said: &str) -> Response {
    let sign = if page.contains('?') { '&' } else { '?' };
    redirect(&format!("{page}{sign}done={said}"))
}

/// Redirects to a page, which shows `text` as a confirmation.
pub(crate) fn with_text(view: &View, page: &str, text: &str) -> Response {
    let text = super::short(text, MAX_TEXT_LEN);
    let hex: Vec<String> = text.bytes().map(|byte| format!("{byte:02x}")).collect();
    with(page, &format!("{}-{}", seal_text(view, &text), hex.concat()))
}

/// Redirects to a page, which confirms that settings were saved and states the `summary` of their schedule, if any.
pub(crate) fn saved(view: &View, page: &str, summary: &str) -> Response {
    if summary.is_empty() {
        with(page, "saved")
    } else {
        with_text(view, page, &format!("Saved: {summary}."))
    }
}

fn seal_text(view: &View, text: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    text.hash(&mut hasher);
    view.person.token.seal(hasher.finish())
}

/// Redirects to a settings page, which states whether anything changed.
pub(crate) fn settled<D>(page: &str, done: &Ordered<D>) -> Response {
    with(page, if done.touched.is_empty() { "same" } else { "saved" })
}

#[derive(Deserialize)]
pub(crate) struct TakeBack {
    id: u64,
    back: Option<String>,
}

pub(crate) async fn undo(
    view: View,
    State(app): State<Arc<App>>,
    Filled(form): Filled<TakeBack>,
) -> Result<Response, Oops> {
    let whole = view.caller.order(&app, &Undo(form.id)).await?.done;
    Ok(with(inside(form.back.as_deref()), if whole { "undone" } else { "undone-but" }))
}
