//! The installed languages, and the one that the running code writes in.

use crate::catalog::{self, Catalog};
use crate::tr_in;
use std::cell::Cell;
use std::fmt;
use std::sync::OnceLock;

/// Maximum number of entries that are read from `Accept-Language`.
const MAX_PREFERENCES: usize = 32;

struct Installed {
    code: String,
    file: &'static [u8],
    name: OnceLock<Option<&'static str>>,
    /// Parsed on first use, because most processes never translate.
    catalog: OnceLock<Option<Catalog>>,
}

static INSTALLED: OnceLock<Vec<Installed>> = OnceLock::new();

thread_local! {
    static CURRENT: Cell<Language> = const { Cell::new(Language::ENGLISH) };
}

/// Installs the files whose paths have the form `po/CODE.po`, unless this process has its languages already.
pub fn install(files: &[(&str, &'static [u8])]) {
    let read = |&(path, file): &(&str, &'static [u8])| {
        let code = path.strip_prefix("po/")?.strip_suffix(".po")?.replace('_', "-");
        Some(Installed { code, file, name: OnceLock::new(), catalog: OnceLock::new() })
    };
    INSTALLED.get_or_init(|| files.iter().filter_map(read).collect());
}

/// An installed language. The default is English.
#[derive(Clone, Copy, Default)]
pub struct Language(Option<&'static Installed>);

impl Language {
    /// The language of the source.
    pub const ENGLISH: Language = Language(None);

    /// Returns all languages, English first.
    pub fn all() -> impl Iterator<Item = Language> {
        let translated = INSTALLED.get().into_iter().flatten().map(|one| Language(Some(one)));
        std::iter::once(Language::ENGLISH).chain(translated)
    }

    /// Finds the language for a tag such as `es`, `es-MX` or `es_ES.UTF-8`. Another region's variant will do.
    pub fn find(tag: &str) -> Option<Language> {
        let tag = tag.trim().split(['.', '@']).next()?.replace('_', "-");
        let primary = |tag: &str| tag.split('-').next().map(str::to_ascii_lowercase);
        let variants = Language::all().filter(|one| primary(one.code()) == primary(&tag));
        variants.min_by_key(|one| (!one.code().eq_ignore_ascii_case(&tag), one.code().len()))
    }

    /// Parses a setting, which is a tag or a language's name in that language.
    pub fn parse(input: &str) -> Result<Language, String> {
        let by_name = || Language::all().find(|one| one.name().to_lowercase() == input.trim().to_lowercase());
        Language::find(input).or_else(by_name).ok_or_else(|| {
            let codes = Vec::from_iter(Language::all().map(Language::code)).join(", ");
            format!("{input:?} is not an available language; use one of: {codes}")
        })
    }

    /// Returns the installed language that an `Accept-Language` header prefers, or else English.
    pub fn negotiate(header: &str) -> Language {
        let weigh = |entry: &str| {
            let (tag, weight) = entry.split_once(';').unwrap_or((entry, "q=1"));
            let weight: f32 = weight.split_once('=')?.1.trim().parse().ok().filter(|weight| *weight > 0.0)?;
            Some((Language::find(tag)?, weight))
        };
        let accepted = header.split(',').take(MAX_PREFERENCES).filter_map(weigh);
        accepted.min_by(|a, b| b.1.total_cmp(&a.1)).map_or(Language::ENGLISH, |(language, _)| language)
    }

    /// Returns the BCP 47 tag, such as `es`.
    pub fn code(self) -> &'static str {
        self.0.map_or("en", |installed| &installed.code)
    }

    /// Returns the language's name in that language, or its tag if the catalogue has none.
    ///
    /// It does not parse the catalogue, because settings are validated in database transactions, which must not pause.
    pub fn name(self) -> &'static str {
        match self.0 {
            Some(one) => one.name.get_or_init(|| catalog::language_name(one.file)).unwrap_or(self.code()),
            // The call adds the entry to the catalogues.
            None => self.with(|| tr_in("name of this language", "English")),
        }
    }

    /// Returns the language of the enclosing [`Language::with`] or [`Language::scope`]. Spawned tasks start in English.
    pub fn current() -> Language {
        CURRENT.get()
    }

    /// Calls a function in this language.
    pub fn with<T>(self, function: impl FnOnce() -> T) -> T {
        struct Restore(Language);
        impl Drop for Restore {
            fn drop(&mut self) {
                CURRENT.set(self.0);
            }
        }
        let _restore = Restore(CURRENT.replace(self));
        function()
    }

    /// Runs a future in this language, on whichever thread polls it.
    pub fn scope<F: Future>(self, future: F) -> impl Future<Output = F::Output> {
        let mut future = Box::pin(future);
        std::future::poll_fn(move |context| self.with(|| future.as_mut().poll(context)))
    }

    /// Returns the messages that scripts use, each with its plural forms.
    pub fn script_messages(self) -> impl Iterator<Item = (&'static String, &'static Vec<String>)> {
        let messages = |catalog: &'static Catalog| {
            catalog.script_keys.iter().filter_map(|key| catalog.messages.get_key_value(key))
        };
        self.catalog().into_iter().flat_map(messages)
    }

    /// Returns the index of the plural form for a count.
    pub fn plural_form(self, count: u64) -> usize {
        self.catalog().map_or((count != 1).into(), |catalog| catalog.plural_rule.form(count))
    }

    pub(crate) fn catalog(self) -> Option<&'static Catalog> {
        let Installed { code, file, catalog, .. } = self.0?;
        let report =
            |error: &String| tracing::error!(code, error, "cannot read a translation; using English");
        catalog.get_or_init(|| Catalog::parse(file).inspect_err(report).ok()).as_ref()
    }
}

impl PartialEq for Language {
    fn eq(&self, other: &Language) -> bool {
        self.code() == other.code()
    }
}

impl Eq for Language {}

impl fmt::Debug for Language {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.code())
    }
}
