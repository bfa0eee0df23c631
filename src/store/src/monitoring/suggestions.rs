//! Finds modules for pickers by parts of their names.

use crate::db::pool::read;
use crate::db::scoped::{BindScope, in_scope};
use crate::db::statements::statements;
use crate::{Scope, Store, StoreError, boxed};
use elpis_monitor::ModuleId;

macro_rules! name_has_words {
    () => {
        "m.delete_pending=0 AND LOCATE(?, m.name COLLATE utf8mb4_unicode_520_ci) \
         AND LOCATE(?, m.name COLLATE utf8mb4_unicode_520_ci) AND LOCATE(?, m.name COLLATE utf8mb4_unicode_520_ci)"
    };
}

statements! {
    // LOCATE finds an empty word in every text.
    MODULES = concat!("SELECT m.id_agent_module, m.name, a.alias FROM tagent_module m JOIN tagent a ON a.id_agent=m.id_agent \
        WHERE m.delete_pending=0 AND LOCATE(?, CONCAT(a.alias, ' ', m.name) COLLATE utf8mb4_unicode_520_ci) \
        AND LOCATE(?, CONCAT(a.alias, ' ', m.name) COLLATE utf8mb4_unicode_520_ci) \
        AND LOCATE(?, CONCAT(a.alias, ' ', m.name) COLLATE utf8mb4_unicode_520_ci) AND ", in_scope!("a.id_group"),
        " LIMIT 200");
    MODULE_NAMES = concat!("SELECT DISTINCT m.name FROM tagent_module m WHERE ", name_has_words!(), " LIMIT 200");
    /// Starts from the agents, so that it reads only their modules.
    MODULE_NAMES_IN_SCOPE = concat!("SELECT DISTINCT m.name FROM tagent a STRAIGHT_JOIN tagent_module m ON m.id_agent=a.id_agent \
        WHERE ", in_scope!("a.id_group"), " AND ", name_has_words!(), " LIMIT 200");
}

/// Returns the three parameters of a statement. Further words are appended to the third.
fn search_terms(words: &[&str]) -> [String; 3] {
    let word = |index: usize| words.get(index).copied().unwrap_or_default().to_owned();
    [word(0), word(1), words.get(2..).unwrap_or_default().join(" ")]
}

impl Store {
    /// Returns up to 200 modules whose name or agent alias contains each word, as ID, name and agent alias.
    #[boxed]
    pub async fn suggest_modules(
        &self,
        words: &[&str],
    ) -> Result<Vec<(ModuleId, String, String)>, StoreError> {
        let [first, second, rest] = &search_terms(words);
        let rows: Vec<(u32, String, String)> = read!(self, "finding modules", |c| {
            Ok(sqlx::query_as(MODULES)
                .bind(first)
                .bind(second)
                .bind(rest)
                .bind_scope(self.scope())
                .fetch_all(&mut *c)
                .await?)
        })?;
        Ok(rows.into_iter().map(|(id, name, agent)| (ModuleId(id), name, agent)).collect())
    }

    /// Returns up to 200 distinct module names that contain each word.
    #[boxed]
    pub async fn suggest_module_names(&self, words: &[&str]) -> Result<Vec<String>, StoreError> {
        let [first, second, rest] = &search_terms(words);
        read!(self, "finding module names", |c| {
            let query = match self.scope() {
                Scope::All => sqlx::query_scalar(MODULE_NAMES),
                scope => sqlx::query_scalar(MODULE_NAMES_IN_SCOPE).bind_scope(scope),
            };
            Ok(query.bind(first).bind(second).bind(rest).fetch_all(&mut *c).await?)
        })
    }
}
