//! Collects the messages of all sources, and writes them in the POT format.

use anyhow::Context;
use std::collections::{BTreeSet, HashMap};
use std::path::Path;
use std::{fmt, fs};

/// Directories and files that users never see the text of.
const DEVELOPMENT_NAMES: &[&str] = &["benches", "examples", "test_support", "testing", "tests"];

#[derive(Debug, Default, PartialEq)]
pub(crate) struct Message {
    pub(crate) context: Option<String>,
    pub(crate) id: String,
    pub(crate) plural: Option<String>,
    /// Whether the message is formatted in English, and translated afterwards by matching.
    pub(crate) is_pattern: bool,
    pub(crate) files: BTreeSet<String>,
}

impl Message {
    pub(crate) fn new(id: impl Into<String>) -> Message {
        Message { id: id.into(), ..Message::default() }
    }
}

/// The messages in the order of their first use.
#[derive(Default)]
pub(crate) struct Template {
    pub(crate) messages: Vec<Message>,
    positions: HashMap<(Option<String>, String), usize>,
}

impl Template {
    pub(crate) fn extract(repository: &Path) -> anyhow::Result<Template> {
        let list = fs::read_to_string(repository.join("po/POTFILES")).context("cannot read po/POTFILES")?;
        let excluded: Vec<&str> = list.lines().filter_map(|line| line.strip_prefix('!')).collect();
        let mut template = Template::default();
        for path in list.lines().filter(|line| !line.is_empty() && !line.starts_with(['#', '!'])) {
            template.add_path(repository, path, &excluded)?;
        }
        Ok(template)
    }

    fn add_path(&mut self, repository: &Path, path: &str, excluded: &[&str]) -> anyhow::Result<()> {
        let full = repository.join(path);
        let stem = full.file_stem().unwrap_or_default().to_string_lossy();
        if excluded.contains(&path) || DEVELOPMENT_NAMES.contains(&&*stem) || stem.ends_with("_tests") {
            return Ok(());
        }
        let failure = || format!("cannot extract the messages of {path}");
        if fs::metadata(&full).with_context(failure)?.is_dir() {
            let names = fs::read_dir(&full)?.map(|entry| Ok(entry?.file_name()));
            for name in names.collect::<anyhow::Result<BTreeSet<_>>>()? {
                self.add_path(repository, &format!("{path}/{}", name.display()), excluded)?;
            }
            return Ok(());
        }
        let extract = match path.rsplit('.').next() {
            Some("rs") => crate::rust::messages,
            Some("js") => crate::script::messages,
            Some("yaml") => crate::yaml::messages,
            _ => return Ok(()),
        };
        for message in extract(&fs::read_to_string(&full).with_context(failure)?).with_context(failure)? {
            if !(path.starts_with("src/store/") && crate::phrase::is_operation_name(&message.id)) {
                self.add(message, path);
            }
        }
        Ok(())
    }

    fn add(&mut self, Message { context, id, plural, is_pattern, .. }: Message, file: &str) {
        let position = *self.positions.entry((context.clone(), id.clone())).or_insert_with(|| {
            self.messages.push(Message { context, ..Message::new(id) });
            self.messages.len() - 1
        });
        let message = &mut self.messages[position];
        message.plural = message.plural.take().or(plural);
        message.is_pattern |= is_pattern;
        message.files.insert(file.to_owned());
    }
}

fn quoted(text: &str) -> String {
    let text = text.replace('\\', r"\\").replace('"', "\\\"");
    format!("\"{}\"", text.replace('\n', r"\n").replace('\r', r"\r").replace('\t', r"\t"))
}

impl fmt::Display for Template {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "msgid \"\"\nmsgstr {}",
            quoted("Project-Id-Version: Elpis\nContent-Type: text/plain; charset=UTF-8\n")
        )?;
        for Message { context, id, plural, is_pattern, files } in &self.messages {
            writeln!(f, "{}", if *is_pattern { "\n#. pattern" } else { "" })?;
            // One use in each kind of file is enough to find the context, and keeps the catalogues small.
            for file in [".rs", ".js", ".yaml"]
                .iter()
                .filter_map(|kind| files.iter().find(|file| file.ends_with(kind)))
            {
                writeln!(f, "#: {file}")?;
            }
            if let Some(context) = context {
                writeln!(f, "msgctxt {}", quoted(context))?;
            }
            writeln!(f, "msgid {}", quoted(id))?;
            match plural {
                Some(plural) => {
                    writeln!(f, "msgid_plural {}\nmsgstr[0] \"\"\nmsgstr[1] \"\"", quoted(plural))?;
                }
                None => writeln!(f, "msgstr \"\"")?,
            }
        }
        Ok(())
    }
}
