//! The definitions of the views, which are read from `views.sql`.

use elpis_access::Preset;
use elpis_i18n::Language;
use elpis_monitor::channel::SERVICES;

/// The Unix epoch in the session's time zone. MariaDB 11.8 returns NULL for `FROM_UNIXTIME(0)`.
const EPOCH: &str = "FROM_UNIXTIME(1) - INTERVAL 1 SECOND";

/// A view of the reporting schema.
#[derive(Clone, Copy, Debug)]
pub struct View {
    /// The view's name.
    pub name: &'static str,
    /// What its rows are, in Markdown.
    pub description: &'static str,
    select: &'static str,
}

/// Returns all views. A view comes after those that it uses.
pub fn views() -> impl Iterator<Item = View> {
    include_str!("views.sql").split("\n\n").skip(1).filter_map(|block| {
        let (heading, select) = block.strip_prefix("-- ")?.split_once('\n')?;
        let (name, description) = heading.split_once(": ")?;
        Some(View { name, description, select })
    })
}

impl View {
    /// Returns the statement that creates the view. It reads with its creator's privileges, so that the reporting
    /// accounts need none on the main database.
    pub(super) fn create_statement(&self, schema: &str) -> String {
        let preset = |preset: &Preset| {
            let permissions: Vec<&str> = preset.permissions().iter().map(|one| one.name()).collect();
            format!("SELECT '{}' AS name, '{}' AS permissions", preset.name(), permissions.join(","))
        };
        let presets: Vec<String> = Preset::ALL.iter().map(preset).collect();
        let channel_types: Vec<String> =
            SERVICES.iter().map(|name| format!("SELECT '{name}' AS name")).collect();
        let language = |language: Language| {
            let name = language.name().replace('\'', "''");
            format!("SELECT '{}' AS id_language, '{name}' AS name", language.code())
        };
        let languages: Vec<String> = Language::all().map(language).collect();
        let select = self
            .select
            .replace("{reporting}", &format!("`{schema}`"))
            .replace("{epoch}", EPOCH)
            .replace("{languages}", &languages.join(" UNION ALL "))
            .replace("{presets}", &presets.join(" UNION ALL "))
            .replace("{channel_types}", &channel_types.join(" UNION ALL "));
        format!("CREATE SQL SECURITY DEFINER VIEW `{schema}`.`{}` AS {select}", self.name)
    }
}
