//! Checks that the commands, menu paths and labels in the manual exist. Italics are reserved for the last two.
#![allow(clippy::unwrap_used)] // a test

use clap::Command;
use elpis_console_core::ui::navigation::SECTIONS;
use pulldown_cmark::{Event, Options, Parser, Tag, TagEnd};
use std::collections::HashSet;
use std::path::{Path, PathBuf};

const ROOT: &str = "../../..";
const PAGES: [&str; 6] = [
    "README.md",
    "docs/README.md",
    "docs/compliance.md",
    "docs/getting-started",
    "docs/how-to",
    "docs/reference",
];

fn files(path: &Path) -> Vec<PathBuf> {
    if ["tests", "tests.rs", "manual_tests.rs", "node_modules"].iter().any(|name| path.ends_with(name)) {
        return Vec::new();
    }
    match path.is_dir() {
        true => path.read_dir().unwrap().flat_map(|entry| files(&entry.unwrap().path())).collect(),
        false => vec![path.to_owned()],
    }
}

/// Asserts that `check` accepts every piece of code in the manual, or else every text in italics.
fn check_manual(is_code: bool, check: impl Fn(&str) -> Result<(), String>) {
    let (mut faults, mut count) = (Vec::new(), 0);
    for path in PAGES.iter().flat_map(|page| files(&Path::new(ROOT).join(page))) {
        let (markdown, mut text) = (std::fs::read_to_string(&path).unwrap(), String::new());
        for event in Parser::new_ext(&markdown, Options::ENABLE_TABLES) {
            let mut complete = None;
            match event {
                Event::Start(Tag::Emphasis | Tag::CodeBlock(_)) => text.clear(),
                Event::Text(part) => text.push_str(&part),
                Event::SoftBreak => text.push(' '),
                Event::Code(code) if is_code => complete = Some(code.into_string()),
                Event::End(TagEnd::CodeBlock) if is_code => complete = Some(text.replace("\\\n", " ")),
                Event::End(TagEnd::Emphasis) if !is_code => complete = Some(text.clone()),
                _ => {}
            }
            for line in complete.iter().flat_map(|text| text.lines()) {
                count += 1;
                let page = path.strip_prefix(ROOT).unwrap().display();
                faults.extend(check(line).err().map(|why| format!("{page}: {why}: {line}")));
            }
        }
    }
    assert!(count > 100 && faults.is_empty(), "of {count}:\n{}", faults.join("\n"));
}

/// Returns a line of shell code without its comment, and with a placeholder for each quoted text.
fn without_quotes(line: &str) -> String {
    let (mut plain, mut quote) = (String::new(), None);
    for c in line.chars() {
        match (quote, c) {
            (None, '"' | '\'') => {
                quote = Some(c);
                plain.push('X');
            }
            (None, '#') => break,
            (None, _) => plain.push(c),
            (Some(_), _) => quote = quote.filter(|open| *open != c),
        }
    }
    plain
}

/// Checks the subcommands and long options of each `elpis` command in a line. Arguments may be missing.
fn check_commands(root: &Command, line: &str) -> Result<(), String> {
    for part in without_quotes(line).split(['|', ';', '&', '(', ')']) {
        let mut words =
            part.split_whitespace().skip_while(|word| ["sudo", "$"].contains(word) || word.contains('='));
        if words.next() != Some("elpis") {
            continue;
        }
        let mut command = root;
        while let Some(word) =
            words.next().map(|word| word.trim_matches(['[', ']'])).filter(|word| *word != "--")
        {
            if let Some(option) = word.strip_prefix("--") {
                let name = option.split('=').next().unwrap();
                let argument = command.get_arguments().find(|one| {
                    one.get_long() == Some(name)
                        || one.get_all_aliases().is_some_and(|all| all.contains(&name))
                });
                if argument.ok_or(format!("no option --{name}"))?.get_action().takes_values()
                    && name == option
                {
                    words.next();
                }
            } else if let Some(subcommand) = command.find_subcommand(word) {
                command = subcommand;
            } else if command.has_subcommands() && command.get_positionals().next().is_none() {
                if word.starts_with(char::is_lowercase) {
                    return Err(format!("no command {word}"));
                }
                // A placeholder stands for any subcommand.
                break;
            }
        }
    }
    Ok(())
}

#[test]
fn commands_and_options_in_the_manual_exist() {
    let mut root = super::command();
    root.build();
    assert_eq!(check_commands(&root, "sudo elpis agent dance"), Err("no command dance".to_owned()));
    assert_eq!(check_commands(&root, "a | elpis --dir d agent list --x"), Err("no option --x".to_owned()));
    check_manual(true, |line| check_commands(&root, line));
}

/// Returns the quoted texts of the product's source in lower case, split at placeholders and punctuation.
fn product_texts() -> HashSet<String> {
    let mut texts = HashSet::new();
    for path in
        ["src", "appliance", "cluster"].iter().flat_map(|directory| files(&Path::new(ROOT).join(directory)))
    {
        if path.extension().is_some_and(|extension| ["rs", "js", "yaml"].iter().any(|one| extension == *one))
        {
            let source = std::fs::read_to_string(path).unwrap().to_lowercase();
            let lines = source.lines().filter(|line| !line.trim_start().starts_with("//"));
            let quoted = lines.flat_map(|line| {
                line.split('"')
                    .skip(1)
                    .step_by(2)
                    .chain(line.trim_start_matches([' ', '-']).strip_prefix("name: "))
            });
            texts.extend(quoted.flat_map(phrases).map(str::to_owned));
        }
    }
    texts
}

fn phrases(text: &str) -> impl Iterator<Item = &str> {
    text.split(['{', '}', '(', ')', '.', ':', ';', '…', '\\'])
        .map(str::trim)
        .filter(|phrase| !phrase.is_empty())
}

fn check_labels(texts: &HashSet<String>, path: &str) -> Result<(), String> {
    let labels: Vec<&str> = path.split(" > ").collect();
    if let [first, second, ..] = labels[..] {
        let section = SECTIONS.iter().find(|section| section.label == first);
        if !section.is_some_and(|section| section.entries.iter().any(|entry| entry.label == second)) {
            return Err("the sidebar has no such section and entry".to_owned());
        }
    }
    // The pages of a resource compose their buttons from a verb and its noun.
    let exists = |label: &str| {
        ["", "add ", "edit ", "delete "]
            .iter()
            .any(|verb| label.strip_prefix(verb).is_some_and(|noun| texts.contains(noun)))
    };
    let missing = labels.into_iter().find(|label| !phrases(&label.to_lowercase()).all(exists));
    missing.map_or(Ok(()), |label| Err(format!("no label {label:?}")))
}

#[test]
fn menu_paths_and_labels_in_the_manual_exist() {
    let texts = product_texts();
    assert!(
        check_labels(&texts, "Cluster > Agents").is_err() && check_labels(&texts, "Feed the cat").is_err()
    );
    check_manual(false, |path| check_labels(&texts, path));
}

#[test]
fn the_manual_lists_exactly_the_jobs() {
    let page = std::fs::read_to_string(Path::new(ROOT).join("docs/reference/jobs.md")).unwrap();
    let listed: HashSet<&str> =
        page.lines().filter_map(|row| row.strip_prefix("| `")?.split('`').next()).collect();
    assert_eq!(listed, elpis_worker::jobs::all(None).iter().map(|job| job.name()).collect());
}
