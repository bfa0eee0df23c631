//! Searches the embedded manual.

use super::assets::files_in;
use std::cmp::Reverse;
use std::sync::LazyLock;

/// Generated listings, which mention nearly every term.
const UNSEARCHED: [&str; 4] = ["README", "reference/sql-views", "reference/commands", "reference/schema"];

/// The text from one heading of the manual to the next.
pub struct Passage {
    pub url: String,
    /// The title of its page.
    pub title: String,
    pub heading: String,
    /// In lower case, including the heading.
    text: String,
}

/// The passages of each page.
static PAGES: LazyLock<Vec<Vec<Passage>>> = LazyLock::new(|| {
    let pages = files_in("docs/").filter_map(|(path, text)| Some((path.strip_suffix(".md")?, text)));
    pages.filter(|(name, _)| !UNSEARCHED.contains(name)).map(|(name, text)| split(name, text)).collect()
});

/// Returns the anchor with which Markdown files link to a heading.
pub fn anchor(heading: &str) -> String {
    heading.to_lowercase().replace(' ', "-").replace(|c: char| !c.is_alphanumeric() && !"-_".contains(c), "")
}

fn split(name: &str, markdown: &str) -> Vec<Passage> {
    let (mut passages, mut in_code) = (Vec::<Passage>::new(), false);
    for line in markdown.lines() {
        in_code ^= line.starts_with("```");
        if !in_code && line.starts_with('#') {
            let heading = line.trim_start_matches(['#', ' ']).replace('`', "");
            let title = passages.first().map_or(&heading, |first| &first.title).clone();
            passages.push(Passage {
                url: format!("/manual/{name}#{}", anchor(&heading)),
                title,
                heading,
                text: String::new(),
            });
        }
        if let Some(passage) = passages.last_mut() {
            passage.text.extend([&line.to_lowercase(), "\n"]);
        }
    }
    passages
}

/// Counts the words of `text` that start with `word`, up to five.
fn mentions(text: &str, word: &str) -> usize {
    text.match_indices(word).filter(|(at, _)| !text[..*at].ends_with(char::is_alphanumeric)).take(5).count()
}

impl Passage {
    /// Returns the relevance, or `None` if a word is missing.
    fn score(&self, words: &[String]) -> Option<usize> {
        let (heading, title) = (self.heading.to_lowercase(), self.title.to_lowercase());
        let score = |word: &String| {
            10 * mentions(&heading, word) + 5 * mentions(&title, word) + mentions(&self.text, word)
        };
        words
            .iter()
            .map(|word| Some(score(word)).filter(|score| *score > 0))
            .sum::<Option<usize>>()
            .filter(|sum| *sum > 0)
    }
}

/// Returns the best passage of each page that has one with all `words`, which must be in lower case. The best come first.
pub fn search(words: &[String], limit: usize) -> Vec<&'static Passage> {
    let scored = |passage: &'static Passage| Some((Reverse(passage.score(words)?), passage));
    let mut found: Vec<_> = PAGES
        .iter()
        .filter_map(|page| page.iter().filter_map(scored).min_by_key(|(score, _)| *score))
        .collect();
    found.sort_by_key(|(score, _)| *score);
    found.into_iter().take(limit).map(|(_, passage)| passage).collect()
}
