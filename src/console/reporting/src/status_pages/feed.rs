//! The Atom feed (RFC 4287) of a page's incident updates. Pure.

use super::public_page::{incident_state, rfc3339};
use super::public_path;
use super::snapshot::{Page, States};
use elpis_i18n::{Language, html};
use maud::{Markup, PreEscaped};

/// Links are relative, because a page can be reached under several host names.
pub(super) fn render(page: &Page, states: &States) -> Markup {
    let (path, id) = (public_path(&page.name), format!("urn:elpis:status:{}", page.name));
    let language = Some(Language::current()).filter(|one| *one != Language::ENGLISH).map(Language::code);
    let feed = html! {
        (PreEscaped(r#"<?xml version="1.0" encoding="utf-8"?>"#))
        feed xmlns="http://www.w3.org/2005/Atom" "xml:lang"=[language] {
            id { (id) }
            title { (page.title) }
            author { name { (page.title) } }
            updated { (rfc3339(page.updates.first().map_or(states.measured_at, |update| update.posted_at))) }
            link href=(path) {}
            link rel="self" href={ (path) "/feed.atom" } {}
            @for update in &page.updates {
                entry {
                    id { (id) ":" (update.posted_at) ":" (update.id) }
                    title { (incident_state(&update.state)) ": " (update.title) }
                    updated { (rfc3339(update.posted_at)) }
                    link href={ (path) "#update-" (update.id) } {}
                    content type="text" { (update.text) }
                }
            }
        }
    };
    // XML forbids these two characters. Control characters are refused at input.
    PreEscaped(feed.0.replace(['\u{fffe}', '\u{ffff}'], ""))
}
