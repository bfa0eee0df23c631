//! Converts a page of the manual to HTML.

use super::{INDEX, find_page};
use elpis_console_core::ui::manual;
use pulldown_cmark::{CowStr, Event, Options, Parser, Tag, TagEnd, html};
use std::collections::HashSet;

/// A page as HTML, with its headings.
pub(super) struct RenderedPage {
    pub(super) html: String,
    /// The level, anchor and text of each heading.
    pub(super) headings: Vec<(usize, String, String)>,
}

/// Renders the page `name`. Links to files that the manual does not include become plain text.
pub(super) fn render(name: &str, markdown: &str) -> RenderedPage {
    let mut events: Vec<Event<'_>> = Parser::new_ext(markdown, Options::ENABLE_TABLES).collect();
    let headings = add_anchors(&mut events);
    let mut in_dropped_link = false;
    let events = events.into_iter().flat_map(|event| match event {
        Event::Start(Tag::Link { link_type, dest_url, title, id }) => {
            let url = resolve_link(name, &dest_url);
            in_dropped_link = url.is_none();
            url.map(|url| Event::Start(Tag::Link { link_type, dest_url: url.into(), title, id }))
                .into_iter()
                .collect()
        }
        Event::End(TagEnd::Link) if in_dropped_link => Vec::new(),
        // A picture links to itself, so that it can be enlarged on a small screen.
        Event::Start(Tag::Image { link_type, dest_url, title, id }) => {
            let dest_url = CowStr::from(format!("/manual/{}", dest_url.trim_start_matches("../")));
            let link = Tag::Link { link_type, dest_url: dest_url.clone(), title: "".into(), id: "".into() };
            vec![Event::Start(link), Event::Start(Tag::Image { link_type, dest_url, title, id })]
        }
        Event::End(TagEnd::Image) => vec![event, Event::End(TagEnd::Link)],
        // Wide content scrolls on its own, and must then be reachable by keyboard.
        Event::Start(Tag::Table(_) | Tag::CodeBlock(_)) => {
            vec![Event::Html(r#"<div class="scroll" tabindex="0">"#.into()), event]
        }
        Event::End(TagEnd::Table | TagEnd::CodeBlock) => vec![event, Event::Html("</div>".into())],
        Event::Html(text) | Event::InlineHtml(text) if text.starts_with("<!--") => Vec::new(),
        Event::Html(text) | Event::InlineHtml(text) => vec![Event::Text(text)],
        event => vec![event],
    });
    let mut html = String::new();
    html::push_html(&mut html, events);
    RenderedPage { html, headings }
}

/// Gives each heading the anchor that links in the Markdown files use, and returns the headings.
fn add_anchors(events: &mut [Event<'_>]) -> Vec<(usize, String, String)> {
    let (mut headings, mut used) = (Vec::new(), HashSet::new());
    let mut rest = events;
    while let Some((event, following)) = rest.split_first_mut() {
        if let Event::Start(Tag::Heading { level, id, .. }) = event {
            let content =
                following.iter().take_while(|event| !matches!(event, Event::End(TagEnd::Heading(_))));
            let text: String = content
                .filter_map(|event| {
                    if let Event::Text(text) | Event::Code(text) = event { Some(text.as_ref()) } else { None }
                })
                .collect();
            let base = manual::anchor(&text);
            let (mut anchor, mut repeats) = (base.clone(), 0);
            while !used.insert(anchor.clone()) {
                repeats += 1;
                anchor = format!("{base}-{repeats}");
            }
            *id = Some(CowStr::from(anchor.clone()));
            headings.push((*level as usize, anchor, text));
        }
        rest = following;
    }
    headings
}

/// Returns the URL for a link in the page `from`, or `None` if it points to a file outside the manual.
fn resolve_link(from: &str, target: &str) -> Option<String> {
    if target.starts_with('#') || target.contains("://") {
        return Some(target.to_owned());
    }
    let (file, fragment) = target.split_at(target.find('#').unwrap_or(target.len()));
    let mut segments: Vec<&str> = from.split('/').collect();
    segments.pop();
    for segment in file.strip_suffix(".md")?.split('/') {
        match segment {
            ".." => _ = segments.pop()?,
            segment => segments.push(segment),
        }
    }
    let name = segments.join("/");
    find_page(&name)?;
    Some(if name == INDEX { format!("/manual{fragment}") } else { format!("/manual/{name}{fragment}") })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resolves_links_and_anchors_and_escapes_html() {
        elpis_console_assets::install_from("../../..".as_ref()).unwrap();
        let markdown =
            "# A `b`, c\n\n[1](../reference/time.md#time-zone) [2](../../CHANGELOG.md) <b>\n\n## A b c\n";
        let page = render("how-to/alerts", markdown);
        let paragraph = r#"<p><a href="/manual/reference/time#time-zone">1</a> 2 &lt;b&gt;</p>"#;
        assert!(page.html.contains(paragraph) && page.html.contains(r#"<h2 id="a-b-c-1">"#), "{}", page.html);
        assert_eq!(page.headings[0], (1, "a-b-c".to_owned(), "A b, c".to_owned()));
    }
}
