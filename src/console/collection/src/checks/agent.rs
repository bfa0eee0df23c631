//! PURE: Finds the agent that a check is added to, and describes one that would have to be created.

use elpis_console_core::http::error::ApiError;
use elpis_monitor::format::{ellipsize, is_typo_of};
use elpis_monitor::{AgentId, Module};
use std::collections::{HashMap, HashSet};

/// An index of agents by ID, name and alias, so that a bulk request needs only one query.
#[derive(Default)]
pub(crate) struct AgentIndex {
    by_id: HashMap<u32, String>,
    names: HashSet<String>,
    /// Agent names by alias.
    by_alias: HashMap<String, Vec<String>>,
}

impl AgentIndex {
    pub(crate) fn new(agents: Vec<(AgentId, String, String)>) -> AgentIndex {
        let mut names = AgentIndex::default();
        for (id, name, alias) in agents {
            names.by_id.insert(id.0, name.clone());
            names.by_alias.entry(alias).or_default().push(name.clone());
            names.names.insert(name);
        }
        names
    }

    /// Resolves `id:ID`, a name or an alias to an agent name. An unknown name is returned unchanged; that
    /// agent is then created, as it is for a check without an agent.
    pub(crate) fn resolve(&self, key: String) -> Result<String, ApiError> {
        if let Some(Ok(id)) = key.strip_prefix("id:").map(str::parse::<u32>) {
            let name = self.by_id.get(&id).cloned();
            return name.ok_or_else(|| ApiError::not_found(format!("agent {key} not found")));
        }
        if self.names.contains(&key) {
            return Ok(key);
        }
        match self.by_alias.get(&key).map(Vec::as_slice) {
            None | Some([]) => Ok(key),
            Some([one]) => Ok(one.clone()),
            Some(several) => {
                let names = several.join(", ");
                Err(ApiError::bad_request(format!(
                    "several agents have the alias {key:?}; use one of their names: {names}"
                )))
            }
        }
    }

    /// Returns the name of the agent for a check: the one that `key` refers to, or else the check's target.
    pub(crate) fn resolve_for(&self, key: Option<String>, module: &Module) -> Result<String, ApiError> {
        match key {
            Some(key) => self.resolve(key.trim_end_matches(' ').to_owned()),
            None => match module.check.as_ref().map_or("", |check| check.target.as_str()) {
                "auto" if module.check_type().is_some_and(|one| one.name == "plugin") => {
                    Err(ApiError::bad_request(
                        "a plugin check needs an agent; choose one (--agent NAME), or append `with target HOST`",
                    ))
                }
                _ if module.is_push() => Err(ApiError::bad_request(
                    "a push check needs an agent; name the machine that runs the job",
                )),
                target => Ok(target.to_owned()),
            },
        }
    }

    pub(crate) fn contains(&self, name: &str) -> bool {
        self.names.contains(name)
    }

    /// Describes the agent `name`, which does not exist. `find_similar` searches for an agent that may have been meant.
    pub(crate) fn missing(&self, name: &str, find_similar: bool) -> MissingAgent {
        let candidates =
            self.names.iter().chain(self.by_alias.keys()).take_while(|_| find_similar && name.len() <= 255);
        let similar = candidates.filter(|other| !other.is_empty() && is_typo_of(name, other)).min().cloned();
        MissingAgent { name: ellipsize(name, 255), similar }
    }
}

/// An agent that does not exist.
pub(crate) struct MissingAgent {
    name: String,
    /// An existing name or alias that differs only by a typing error.
    similar: Option<String>,
}

impl MissingAgent {
    pub(crate) fn may_be_mistyped(&self) -> bool {
        self.similar.is_some()
    }

    pub(crate) fn advance_notice(&self) -> String {
        self.with_suggestion(&format!(
            "Agent {:?} does not exist and will be created when you add the check.",
            self.name
        ))
    }

    pub(crate) fn created_notice(&self) -> String {
        self.with_suggestion(&format!("Agent {:?} did not exist and was created.", self.name))
    }

    pub(crate) fn not_found(&self) -> ApiError {
        ApiError::not_found(
            self.with_suggestion(&format!(
                "Agent {:?} does not exist, so the check was not added.",
                self.name
            )),
        )
    }

    fn with_suggestion(&self, notice: &str) -> String {
        let suggestion =
            self.similar.as_ref().map(|name| format!(" Did you mean {name:?}?")).unwrap_or_default();
        format!("{notice}{suggestion}")
    }
}
