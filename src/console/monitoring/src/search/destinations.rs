//! Finds actions, pages of the console and passages of the manual.

use super::saved_objects::Match;
use elpis_console_core::ui::navigation::{ACTIONS, Link, places, translate};
use elpis_console_core::ui::{View, manual};
use elpis_i18n::tr;

const MAX_PAGES: usize = 8;
const MAX_PASSAGES: usize = 5;
const FILLER_WORDS: &str = "a an the to how do i my";
/// Words that find every action.
const ACTION_VERBS: &str = "add new create set up";

/// Removes the words that a question such as "how do I add a host" does not depend on.
pub(super) fn significant_words(words: &[String]) -> Vec<String> {
    let is_filler =
        |word: &str| FILLER_WORDS.split(' ').chain(tr(FILLER_WORDS).split(' ')).any(|filler| filler == word);
    let words = words.iter().map(|word| word.trim_matches(['¿', '?']));
    words.filter(|word| !word.is_empty() && !is_filler(word)).map(str::to_owned).collect()
}

/// Returns the matching actions and pages that the user may open. Whole words come first.
pub(super) fn actions_and_pages(view: &View, words: &[String]) -> Vec<Match> {
    let found = |link: &Link, context: &str, detail: &str| {
        let rank = link.partial_matches(context, words).filter(|_| link.is_available(view))?;
        Some((
            rank,
            Match {
                path: link.path.to_owned(),
                name: translate(link.label).to_owned(),
                detail: detail.to_owned(),
            },
        ))
    };
    let pages = places().filter_map(|place| {
        let (section, entry) = (place.section.label, place.entry.label);
        let location = format!("{} › {}", translate(section), translate(entry));
        found(place.link, &format!("{section} {entry} {location}"), &location)
    });
    let verbs = format!("{ACTION_VERBS} {}", tr(ACTION_VERBS));
    let mut all: Vec<_> = ACTIONS.iter().filter_map(|link| found(link, &verbs, "")).chain(pages).collect();
    all.sort_by_key(|(rank, _)| *rank);
    all.into_iter().take(MAX_PAGES).map(|(_, one)| one).collect()
}

pub(super) fn manual(words: &[String]) -> Vec<Match> {
    let to_match = |passage: &manual::Passage| Match {
        path: passage.url.clone(),
        name: passage.heading.clone(),
        detail: if passage.title == passage.heading { String::new() } else { passage.title.clone() },
    };
    manual::search(words, MAX_PASSAGES).into_iter().map(to_match).collect()
}
