//! Acknowledges problems through the link in a notification. It requires no sign-in, so that it is usable on
//! a phone at 3 a.m.

use super::commands::Acknowledge;
use crate::db::command::{Applied, Command};
use crate::db::pool::read;
use crate::db::schema_state::is_schema_outdated;
use crate::db::statements::statements;
use crate::db::transaction::TxAbort;
use crate::{Store, StoreError, boxed};
use async_trait::async_trait;
use elpis_monitor::{ModuleId, Status};
use sqlx::mysql::MySqlConnection;

/// Length of a token, in characters.
const TOKEN_LEN: usize = 32;

statements! {
    LINK_CHANNEL = "SELECT COALESCE(w.name, '') FROM tmessage t LEFT JOIN talert_actions w ON w.id=t.id_alert_action \
        WHERE t.token=?";
    /// The notification's problems that are still open. An old link does not apply to a newer problem of the
    /// same module.
    LINKED_PROBLEMS = "SELECT DISTINCT m.id_agent_module, a.alias, m.name, s.status, s.last_status_change, COALESCE(p.id_user, '') \
        FROM tmessage t JOIN tmessage o ON o.letter=t.id JOIN talert_template_modules seen \
        ON seen.id_agent_module=o.id_agent_module AND seen.id_alert_template=o.id_alert_template AND seen.begin=o.reference \
        AND seen.internal_counter>0 JOIN tmodule_state s ON s.id_agent_module=o.id_agent_module \
        JOIN tagent_module m ON m.id_agent_module=o.id_agent_module JOIN tagent a ON a.id_agent=m.id_agent \
        LEFT JOIN tproblem p ON p.id_agent_module=o.id_agent_module WHERE t.token=? ORDER BY s.last_status_change LIMIT 1000";
    CONSUME_TOKEN = "UPDATE tmessage SET token='' WHERE token=?";
}

/// An open problem that a notification reported.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LinkedProblem {
    /// The problem's module.
    pub module: ModuleId,
    /// Module name.
    pub name: String,
    /// The agent's alias.
    pub agent: String,
    /// The module's current status.
    pub status: Status,
    /// Time of the last status change, in Unix seconds.
    pub since: i64,
    /// The user who acknowledged the problem; empty = unacknowledged.
    pub acknowledged_by: String,
}

async fn read_link(
    c: &mut MySqlConnection,
    token: &str,
) -> Result<Option<(String, Vec<LinkedProblem>)>, sqlx::Error> {
    // A used token is stored as an empty string, which must not match.
    if token.len() != TOKEN_LEN || !token.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return Ok(None);
    }
    let channel: Option<String> =
        match sqlx::query_scalar(LINK_CHANNEL).bind(token).fetch_optional(&mut *c).await {
            Err(error) if is_schema_outdated(&error) => None,
            channel => channel?,
        };
    let Some(channel) = channel else { return Ok(None) };
    let rows: Vec<(u32, String, String, u8, i64, String)> =
        sqlx::query_as(LINKED_PROBLEMS).bind(token).fetch_all(&mut *c).await?;
    let to_problem = |(module, agent, name, status, since, acknowledged_by)| {
        let status = Status::from_number(status).unwrap_or_default();
        LinkedProblem { module: ModuleId(module), name, agent, status, since, acknowledged_by }
    };
    Ok(Some((channel, rows.into_iter().map(to_problem).collect())))
}

impl Store {
    /// Returns the name of the channel that received this link, and the notification's problems that are
    /// still open. `None` = the link does not exist or was already used.
    #[boxed]
    pub async fn linked_problems(
        &self,
        token: &str,
    ) -> Result<Option<(String, Vec<LinkedProblem>)>, StoreError> {
        read!(self, "reading an acknowledgement link", |c| Ok(read_link(c, token).await?))
    }
}

/// Acknowledges a notification's problems on behalf of the link's recipient. A link works only once.
#[derive(Clone, Debug)]
pub struct AcknowledgeByLink {
    /// The token from the link.
    pub token: String,
}

#[async_trait]
impl Command for AcknowledgeByLink {
    /// The channel name, which is recorded as the acknowledging user.
    type Output = String;
    const DESCRIPTION: &'static str = "acknowledging through a notification link";

    async fn apply(&self, c: &mut MySqlConnection, now: i64) -> Result<Applied<String>, TxAbort> {
        let (user, problems) = read_link(c, &self.token).await?.ok_or_else(|| {
            StoreError::NotFound("such link: it was already used or has expired".to_owned())
        })?;
        let modules: Vec<ModuleId> = problems
            .iter()
            .filter(|problem| problem.acknowledged_by.is_empty())
            .map(|problem| problem.module)
            .collect();
        if modules.is_empty() {
            let why =
                "there is nothing left to acknowledge: the problems are resolved or already acknowledged";
            return Err(StoreError::invalid(why.to_owned()).into());
        }
        let acknowledge = Acknowledge { modules, user: user.clone(), ..Acknowledge::default() };
        let Applied { affected, .. } = acknowledge.apply(c, now).await?;
        sqlx::query(CONSUME_TOKEN).bind(&self.token).execute(&mut *c).await?;
        Ok(Applied { output: user, affected })
    }
}
