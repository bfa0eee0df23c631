//! Selects and changes gaps, and finds the page on which each can be closed.

use elpis_api::coverage::GapSelection;
use elpis_api::url_encode;
use elpis_console_core::auth::Caller;
use elpis_console_core::http::error::ApiError;
use elpis_console_core::lookup::find_optional_agent;
use elpis_console_core::ui::ellipsize;
use elpis_i18n::tr;
use elpis_monitor::MissingData;
use elpis_monitor::coverage::{Cause, Gap, GapId, ObjectType, Unnotified};
use elpis_store::coverage::{DismissGaps, GapQuery, MAX_GAPS_PER_CHANGE, RestoreGaps};
use elpis_store::{CommandResult, ScopedStore};

/// The filters as they were entered.
#[derive(Clone, Copy, Default)]
pub(super) struct Filter<'a> {
    pub(super) kind: Option<&'a str>,
    pub(super) agent: Option<&'a str>,
    pub(super) group: Option<&'a str>,
    pub(super) search: Option<&'a str>,
}

impl Filter<'_> {
    /// Returns a query for no rows.
    pub(super) async fn resolve(self, store: &ScopedStore, now: i64) -> Result<GapQuery, ApiError> {
        let agent = find_optional_agent(store, self.agent.filter(|key| !key.is_empty()), now).await?;
        let [kind, group, search] =
            [self.kind, self.group, self.search].map(|text| text.unwrap_or_default().to_owned());
        Ok(GapQuery { kind, agent: agent.map(|row| row.agent.id), group, search, ..GapQuery::default() })
    }
}

/// Returns the selected gaps that are in the given state. A listed ID must exist, but may be in the other state.
async fn select(caller: &Caller, selection: &GapSelection, is_dismissed: bool) -> Result<Vec<Gap>, ApiError> {
    let GapSelection { ids, all, kind, agent, group, search, .. } = selection;
    if ids.is_empty() != *all {
        return Err(ApiError::bad_request(
            "select either some gaps by their IDs, or all that match the filters",
        ));
    }
    let (store, now) = (caller.store()?, caller.now());
    let store = if *all { store.limited_to_write_scope() } else { store };
    let [kind, agent, group, search] = [kind, agent, group, search].map(Option::as_deref);
    let query = Filter { kind, agent, group, search }.resolve(&store, now).await?;
    let parse = |id: &String| {
        GapId::parse(id).ok_or_else(|| {
            ApiError::bad_request(format!(
                "{:?} is not the ID of a gap; `elpis coverage` lists them",
                ellipsize(id, 80)
            ))
        })
    };
    let ids = ids.iter().map(parse).collect::<Result<_, _>>()?;
    let query = GapQuery { ids, is_dismissed, limit: MAX_GAPS_PER_CHANGE, ..query };
    let found = store.coverage_gaps(&query, now).await?;
    if found.total > u64::from(MAX_GAPS_PER_CHANGE) {
        return Err(ApiError::bad_request(format!(
            "{} gaps match, but at most {MAX_GAPS_PER_CHANGE} can be changed at once; select a kind, a group or an agent",
            found.total
        )));
    }
    if found.counts.values().map(|(open, dismissed)| open + dismissed).sum::<u64>() < query.ids.len() as u64 {
        return Err(ApiError::not_found(
            "nothing was changed, because a selected gap does not exist, or no longer does; list the gaps again",
        ));
    }
    Ok(found.rows.into_iter().map(|row| row.gap).collect())
}

pub(super) async fn dismiss(
    caller: &Caller,
    selection: &GapSelection,
) -> Result<CommandResult<()>, ApiError> {
    let (user, note) = (caller.name().to_owned(), selection.note.clone().unwrap_or_default());
    caller.execute(&DismissGaps { gaps: select(caller, selection, false).await?, user, note }).await
}

pub(super) async fn restore(
    caller: &Caller,
    selection: &GapSelection,
) -> Result<CommandResult<()>, ApiError> {
    caller.execute(&RestoreGaps(select(caller, selection, true).await?)).await
}

/// The page on which a gap can be closed.
pub(super) struct Fix {
    pub(super) label: &'static str,
    /// The page's route, which determines who may open it.
    pub(super) route: &'static str,
    pub(super) url: String,
}

pub(super) fn fix(gap: &Gap) -> Fix {
    let (object_type, id) = gap.object;
    let page = |label, route: &'static str, query: &str| {
        let url = route.replace("{key}", &format!("id:{id}")).replace("{id}", &id.to_string());
        Fix { label, route, url: url + query }
    };
    let by_name = |parameter: &str| format!("?{parameter}={}", url_encode(&gap.name));
    match (gap.cause, object_type) {
        (Cause::Limit(0), ObjectType::Agent) => page(tr("View agent"), "/agents/{key}", ""),
        (Cause::Limit(_), _) => page(tr("Raise the limit"), "/settings/general", ""),
        (Cause::NoAvailabilityCheck, _) => {
            let agent = gap.agent.as_ref().map_or("", |agent| &agent.name);
            page(tr("Add a check"), "/checks/add", &format!("?agent={}", url_encode(agent)))
        }
        (Cause::Critical(Unnotified::NoChannel) | Cause::Silence(Unnotified::NoChannel), _) => {
            page(tr("View channels"), "/settings/channels", "")
        }
        (
            Cause::Critical(Unnotified::OffForModule)
            | Cause::Missing(MissingData::Retired | MissingData::NoLongerReported | MissingData::Dismissed),
            _,
        ) => page(tr("View module"), "/modules/{id}", ""),
        (Cause::Silence(Unnotified::OffForModule), _) => {
            page(tr("View modules"), "/agents/{key}/modules", "")
        }
        (Cause::Critical(_) | Cause::Silence(_) | Cause::MissingDataRule | Cause::Unused, _) => {
            page(tr("View rules"), "/settings/alerts", "")
        }
        (Cause::OpenMapping, _) => page(tr("View providers"), "/settings/identity-providers", ""),
        (Cause::NeverDelivered, _) => page(tr("Test channel"), "/settings/channels", &by_name("q")),
        (_, ObjectType::Channel) => page(tr("View channel"), "/settings/channels", &by_name("q")),
        (_, ObjectType::Rule) => page(tr("Edit rule"), "/settings/rule", &by_name("name")),
        (_, ObjectType::Downtime) => page(tr("End downtime"), "/downtimes/{id}/end", ""),
        (_, ObjectType::Group) => page(tr("Edit group"), "/settings/groups/{id}", ""),
        (_, ObjectType::Agent) => page(tr("Edit agent"), "/agents/{key}/settings", ""),
        (_, ObjectType::Module) => page(tr("Edit module"), "/modules/{id}/settings", ""),
        (_, ObjectType::Cluster) => page(tr("Edit settings"), "/settings/general", ""),
    }
}
