//! Checks that the links, anchors and paths in the documentation are valid, and that the index lists every page.

use crate::support::root;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

const INDEX: &str = "docs/README.md";
/// The index may link to this directory instead of each page in it.
const DECISIONS: &str = "docs/internals/decisions";
/// The directories that are searched. Inline code that starts with one of them is a repository path.
const DIRECTORIES: [&str; 9] =
    ["appliance", "cluster", "docs", "iso", "migrations", "scripts", "src", "systemd", "tests"];
/// Directories of build output and downloads.
const GENERATED: [&str; 3] = ["corpus", "node_modules", "target"];

/// The parts of a Markdown page that are checked. Links and inline code come with their line numbers.
#[derive(Default)]
struct Page {
    anchors: BTreeSet<String>,
    links: Vec<(usize, String)>,
    code: Vec<(usize, String)>,
}

impl Page {
    fn parse(markdown: &str) -> Page {
        let mut page = Page::default();
        let mut in_fence = false;
        let mut in_code = false;
        for (number, line) in (1..).zip(markdown.lines()) {
            let is_fence = line.trim_start().starts_with("```");
            in_fence ^= is_fence;
            if in_fence || is_fence || line.is_empty() {
                // Inline code can span lines, but not paragraphs.
                in_code = false;
                continue;
            }
            if line.starts_with('#')
                && let Some(heading) = line.trim_start_matches('#').strip_prefix(' ')
            {
                page.add_heading(heading);
            }
            for (index, part) in line.split('`').enumerate() {
                in_code ^= index > 0;
                if in_code {
                    page.code.push((number, part.to_owned()));
                } else {
                    let targets = part.split("](").skip(1).filter_map(|rest| rest.split([')', ' ']).next());
                    page.links.extend(targets.map(|target| (number, target.to_owned())));
                }
            }
        }
        page
    }

    /// Adds a heading's anchor. Like GitHub, appends `-1`, `-2` and so on to repeated headings.
    fn add_heading(&mut self, heading: &str) {
        let base = anchor(heading);
        let mut candidate = base.clone();
        let mut repeats = 0;
        while !self.anchors.insert(candidate) {
            repeats += 1;
            candidate = format!("{base}-{repeats}");
        }
    }
}

/// Returns GitHub's anchor for a heading: lower case, without link targets and punctuation, hyphens for spaces.
fn anchor(heading: &str) -> String {
    let mut parts = heading.trim().split("](");
    let mut text = parts.next().unwrap().to_owned();
    text.extend(parts.map(|part| part.split_once(')').map_or(part, |(_, rest)| rest)));
    text.to_lowercase().replace(' ', "-").replace(|c: char| !c.is_alphanumeric() && !"-_".contains(c), "")
}

/// Returns the paths of a directory's entries.
fn entries(directory: &Path) -> Vec<PathBuf> {
    std::fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()).collect()
}

/// Reads the project's files that have this extension.
fn read_files(root: &Path, extension: &str) -> BTreeMap<PathBuf, String> {
    let mut pending = entries(root);
    pending.retain(|path| path.is_file() || DIRECTORIES.iter().any(|name| path.ends_with(name)));
    let mut files = BTreeMap::new();
    while let Some(path) = pending.pop() {
        if path.is_symlink() || GENERATED.iter().any(|name| path.ends_with(name)) {
            continue;
        }
        if path.is_dir() {
            pending.extend(entries(&path));
        } else if path.extension().is_some_and(|found| found == extension) {
            let text = std::fs::read_to_string(&path).unwrap();
            files.insert(path, text);
        }
    }
    files
}

/// Returns the file or directory that a link in the page `from` points to, or what is wrong with the link.
fn resolve(pages: &BTreeMap<PathBuf, Page>, from: &Path, link: &str) -> Result<PathBuf, &'static str> {
    let (path, anchor) = link.split_once('#').unwrap_or((link, ""));
    let target = if path.is_empty() { from.to_owned() } else { from.parent().unwrap().join(path) };
    let target = target.canonicalize().map_err(|_| "no such file")?;
    if anchor.is_empty() || pages.get(&target).is_some_and(|page| page.anchors.contains(anchor)) {
        Ok(target)
    } else {
        Err("no such heading")
    }
}

fn is_path_character(c: char) -> bool {
    c.is_ascii_alphanumeric() || "/._-@#".contains(c)
}

/// Returns the repository path that inline code starts with. For a pattern such as `src/*/tests`, returns the
/// directory before the first wildcard.
fn repository_path(code: &str) -> Option<&str> {
    let word = code.split([' ', ':', '#']).next()?;
    let path = match word.split_once(|c| !is_path_character(c)) {
        Some((prefix, _)) => prefix.trim_end_matches(|c| c != '/'),
        None => word,
    };
    DIRECTORIES.contains(&path.split_once('/')?.0).then_some(path)
}

/// Returns the pages under `docs/` that a line of source code cites, with their anchors.
fn citations(line: &str) -> impl Iterator<Item = &str> {
    line.split(|c| !is_path_character(c))
        .map(|word| word.trim_start_matches("../").trim_end_matches('.'))
        .filter(|word| word.starts_with("docs/") && (word.ends_with(".md") || word.contains(".md#")))
}

#[test]
fn links_and_paths_are_valid() {
    let root = root();
    let name = |path: &Path| path.strip_prefix(&root).unwrap().display().to_string();
    let pages: BTreeMap<PathBuf, Page> =
        read_files(&root, "md").into_iter().map(|(path, text)| (path, Page::parse(&text))).collect();
    let index = root.join(INDEX);
    let mut indexed = BTreeSet::from([index.clone()]);
    let mut faults = Vec::new();

    for (path, page) in &pages {
        // Links with a scheme are external.
        for (line, link) in page.links.iter().filter(|(_, link)| !link.contains(':')) {
            match resolve(&pages, path, link) {
                Ok(target) => indexed.extend((*path == index).then_some(target)),
                Err(fault) => faults.push(format!("{}:{line}: {fault}: {link}", name(path))),
            }
        }
        for (line, code) in &page.code {
            if repository_path(code).is_some_and(|cited| !root.join(cited).exists()) {
                faults.push(format!("{}:{line}: no such path: {code}", name(path)));
            }
        }
    }

    let decisions = root.join(DECISIONS);
    for path in pages.keys().filter(|path| path.starts_with(root.join("docs"))) {
        let is_covered_by_directory = path.starts_with(&decisions) && indexed.contains(&decisions);
        if !is_covered_by_directory && !indexed.contains(path) {
            faults.push(format!("{}: not linked from {INDEX}", name(path)));
        }
    }

    // Citations are relative to the repository root, like the links in the README.
    let readme = root.join("README.md");
    for (path, source) in read_files(&root, "rs") {
        for (line, text) in (1..).zip(source.lines()) {
            for citation in citations(text) {
                if let Err(fault) = resolve(&pages, &readme, citation) {
                    faults.push(format!("{}:{line}: {fault}: {citation}", name(&path)));
                }
            }
        }
    }

    assert!(faults.is_empty(), "faults in the documentation:\n{}", faults.join("\n"));
}

#[test]
fn parser_follows_github_rules() {
    let page = Page::parse(
        "# OAuth 2.0\n## `a_b`, [c](d.md)\n# OAuth 2.0\n```\n# comment [x](y)\n```\n`[x](y)` ![z](z.png)\n",
    );
    assert_eq!(Vec::from_iter(page.anchors), ["a_b-c", "oauth-20", "oauth-20-1"]);
    assert_eq!(page.links, [(2, "d.md".to_owned()), (7, "z.png".to_owned())]);
    assert_eq!(repository_path("iso/packages/elpis/build PROGRAM"), Some("iso/packages/elpis/build"));
    assert_eq!(repository_path("systemd/elpis-*.service"), Some("systemd/"));
    assert_eq!(repository_path("cluster status"), None);
}

#[test]
fn tests_that_the_asvs_assessment_cites_exist() {
    let sources: String = read_files(&root(), "rs").into_values().collect();
    let assessment = std::fs::read_to_string(root().join("docs/reference/asvs.md")).unwrap();
    let evidence = assessment.lines().filter_map(|row| row.rsplit('|').nth(1));
    let names: BTreeSet<&str> = evidence.flat_map(|cell| cell.split('`').skip(1).step_by(2)).collect();
    let missing: Vec<_> = names.iter().filter(|name| !sources.contains(&format!("fn {name}("))).collect();
    assert!(!names.is_empty() && missing.is_empty(), "no such tests: {missing:?}");
}
