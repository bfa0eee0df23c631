//! Issues single-use tickets, and redeems them to start sessions.

use super::target_commands::lock_existing;
use super::{RemoteTarget, SESSION_STALE_AFTER_S, recordings, target_read};
use crate::admin::credentials::{self, Credential};
use crate::admin::settings::remote::RemoteSettings;
use crate::db::bulk::truncate;
use crate::db::statements::statements;
use crate::db::transaction::{TxAbort, fenced};
use crate::{
    Applied, AuditAction, AuditChange, Command, CommitError, GroupTargets, Scope, Store, StoreError, Writer,
    boxed,
};
use async_trait::async_trait;
use elpis_remote_protocol::{Login, Protocol, Secret};
use sqlx::mysql::MySqlConnection;

/// How long a ticket is valid, in seconds.
pub const TICKET_LIFETIME_S: u32 = 30;
/// How long an expired ticket is remembered, so that its use is refused with the exact reason.
const TICKET_RETENTION_S: i64 = 3600;

statements! {
    INSERT_TICKET = "INSERT INTO tremote_ticket (ticket, id_user, login_session, id_target, target_revision, avoid_node, \
        expires) VALUES (?,?,?,?,?,?,?) ON DUPLICATE KEY UPDATE ticket=ticket";
    DELETE_OLD_TICKETS = "DELETE FROM tremote_ticket WHERE expires<? ORDER BY expires LIMIT 100";
    /// Serializes the starts of sessions, so that the limits are exact. The row exists while remote access is on.
    LOCK_SESSION_STARTS = "SELECT 1 FROM tconfig WHERE token='remote_access' FOR UPDATE";
    LOCK_TICKET = "SELECT id_user=? AND login_session=?, id_target, target_revision, avoid_node, expires, is_used \
        FROM tremote_ticket WHERE ticket=? FOR UPDATE";
    USE_TICKET = "UPDATE tremote_ticket SET is_used=1 WHERE ticket=?";
    SESSION_OF_REQUEST = "SELECT id FROM tremote_session WHERE request_key=?";
    COUNT_OPEN_SESSIONS = "SELECT COUNT(*), COUNT(IF(id_user=?, 1, NULL)) FROM tremote_session \
        WHERE ended=0 AND last_seen>=?";
    INSERT_SESSION = "INSERT INTO tremote_session (request_key, id_user, login_session, client_address, id_agent, \
        agent_name, id_group, id_target, target_revision, protocol, destination, console_node, started, last_seen, \
        is_recorded) VALUES (?,?,?,?,?,?,?,?,?,?,?,?,?,?,?)";
}

/// Issues a ticket for one session, and returns the target. It fails if remote access is off, or if the target is not
/// configured or not in the caller's groups.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IssueTicket {
    /// The SHA-256 hash of the random ticket.
    pub ticket: [u8; 32],
    /// The name of the only user who may redeem it.
    pub user: String,
    /// The SHA-256 hash of the token of that user's login session.
    pub login_session: [u8; 32],
    /// The agent's name, alias or `id:ID`.
    pub agent: String,
    /// The protocol.
    pub protocol: Protocol,
    /// A node whose gateway is to be tried last; empty = none.
    pub avoid_node: String,
}

#[async_trait]
impl Command for IssueTicket {
    type Output = RemoteTarget;
    const DESCRIPTION: &'static str = "issuing a ticket for a remote session";

    fn group_targets(&self) -> GroupTargets {
        GroupTargets::CheckedByCommand
    }

    async fn apply(&self, c: &mut MySqlConnection, now: i64) -> Result<Applied<RemoteTarget>, TxAbort> {
        if !crate::admin::settings::remote::read(c).await?.is_enabled {
            return Err(StoreError::Conflict(TicketRefusal::RemoteAccessOff.to_string()).into());
        }
        let target = lock_existing(c, &self.agent, self.protocol).await?;
        sqlx::query(DELETE_OLD_TICKETS).bind(now - TICKET_RETENTION_S).execute(&mut *c).await?;
        let query = sqlx::query(INSERT_TICKET).bind(self.ticket.as_slice()).bind(&self.user);
        let query = query.bind(self.login_session.as_slice()).bind(target.id).bind(target.revision);
        let expires = now + i64::from(TICKET_LIFETIME_S);
        query.bind(truncate(&self.avoid_node, 100)).bind(expires).execute(&mut *c).await?;
        let name = format!("for {} to {}", target.protocol.label(), target.describe_destination());
        let change = AuditChange::new(AuditAction::Added, "ticket", 0, &name).with_agent(&target.agent_name);
        Ok(Applied::single(target, change))
    }
}

/// A request to redeem a ticket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Redemption {
    /// The SHA-256 hash of the ticket.
    pub ticket: [u8; 32],
    /// The name of the signed-in user.
    pub user: String,
    /// The SHA-256 hash of the token of the user's login session.
    pub login_session: [u8; 32],
    /// The groups in which the user may open sessions.
    pub scope: Scope,
    /// The client's IP address.
    pub client_address: String,
    /// A random idempotency key. A retry with the same key returns the same session.
    pub key: [u8; 16],
}

/// A session whose ticket has been redeemed. It counts towards the limits until it is finished.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StartedSession {
    /// The session's ID.
    pub id: u64,
    /// The target, with its pinned host key.
    pub target: RemoteTarget,
    /// The user name and the decrypted credential. It has a password or key exactly if the target has a credential.
    pub login: Login,
    /// The site of the target's agent; empty = none.
    pub site: String,
    /// The node that the ticket asks to try last; empty = none.
    pub avoid_node: String,
    /// Whether the output must be recorded. VNC sessions never are.
    pub is_recorded: bool,
    /// The cluster's settings.
    pub settings: RemoteSettings,
}

/// Why a ticket was not accepted. The message is meant for the user and the audit log.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TicketRefusal {
    /// No such ticket was issued recently.
    #[error("the ticket is unknown; connect again")]
    Unknown,
    /// It belongs to another user or login session, for which it stays valid.
    #[error("the ticket was issued to another user or browser; connect again")]
    Foreign,
    /// It has been presented before.
    #[error("the ticket has already been used; connect again")]
    Used,
    /// It is older than [`TICKET_LIFETIME_S`].
    #[error("the ticket has expired; connect again")]
    Expired,
    /// Remote access is off.
    #[error(
        "remote access is off; an administrator can turn it on with `elpis settings set --remote-access yes`"
    )]
    RemoteAccessOff,
    /// The target, its credential or its agent was changed or deleted.
    #[error("the target or its credential was changed or deleted after the ticket was issued; connect again")]
    TargetChanged,
    /// The user no longer has the permission in the agent's group.
    #[error("you may not open remote sessions in this agent's group; ask an administrator")]
    Forbidden,
    /// The target's credential cannot be used, for this reason.
    #[error("{0}")]
    Credential(String),
    /// The cluster has reached this limit.
    #[error(
        "the cluster has reached its limit of open remote sessions ({0}); try later, or raise remote_max_sessions"
    )]
    ClusterLimit(u32),
    /// The user has reached this limit.
    #[error("you have reached the limit of open remote sessions per user ({0}); close one first")]
    UserLimit(u32),
}

/// Returns the site of a target's agent; empty = none.
pub(super) async fn site_of(c: &mut MySqlConnection, target: &RemoteTarget) -> Result<String, StoreError> {
    let mut sites = crate::admin::sites::assignment::sites_of(c, &[(target.agent, target.group)]).await?;
    Ok(sites.pop().unwrap_or_default())
}

/// Returns what a gateway needs to log in to a target, or why the credential cannot be used for it.
pub(super) fn login_for(
    target: &RemoteTarget,
    site: &str,
    credential: Option<&Credential>,
) -> Result<Login, String> {
    let login = Login { legacy_algorithms: target.legacy_algorithms, ..Login::default() };
    let Some(credential) = credential else {
        return Ok(Login { user: target.user.clone(), ..login });
    };
    let name = &credential.name;
    if let Some(host) = target.hosts().find(|host| !credential.targets.allows_in(host, Some(site))) {
        let host = elpis_monitor::site::qualify(host, site);
        return Err(format!(
            "the credential {name} may not be sent to {host:?}; change the host, or add it to the credential's \
             allowed targets"
        ));
    }
    let secret = credential.secret().map(|secret| Secret(secret.expose().to_owned())).ok_or_else(|| {
        format!("the secret of the credential {name} cannot be decrypted; see `elpis secret status`, or enter it again")
    })?;
    // With a user name, a VNC server may ask for the password itself, so only the target can opt in to that.
    let inherits_user = target.user.is_empty() && target.protocol != Protocol::Vnc;
    let user = if inherits_user { &credential.user } else { &target.user }.clone();
    match (target.protocol, credential.is_private_key()) {
        _ if credential.is_client_certificate() => {
            Err(format!("the credential {name} holds a client certificate, which only checks can use"))
        }
        // Otherwise the user could try the secret on any account.
        (Protocol::Ssh, _) if user.is_empty() => {
            Err(format!("the credential {name} has no user name; set one in the credential or in the target"))
        }
        (Protocol::Ssh, true) => Ok(Login { user, private_key: Some(secret), ..login }),
        (_, true) => Err(format!("the credential {name} holds a private key, which only SSH can use")),
        (_, false) => Ok(Login { user, password: Some(secret), ..login }),
    }
}

impl Store {
    /// Redeems a ticket and starts a session, if the limits allow it. Any attempt by the ticket's owner uses it up. The
    /// caller must audit a refusal.
    #[boxed]
    pub async fn redeem_remote_ticket(
        &self,
        w: &Writer,
        request: &Redemption,
        now: i64,
    ) -> Result<Result<StartedSession, TicketRefusal>, CommitError> {
        Ok(fenced!(self, w, "starting a remote session", |c| redeem(c, w, request, now).await)?)
    }
}

async fn redeem(
    c: &mut MySqlConnection,
    w: &Writer,
    request: &Redemption,
    now: i64,
) -> Result<Result<StartedSession, TicketRefusal>, TxAbort> {
    sqlx::query(LOCK_SESSION_STARTS).fetch_optional(&mut *c).await?;
    let query = sqlx::query_as(LOCK_TICKET).bind(&request.user).bind(request.login_session.as_slice());
    let ticket: Option<(i32, u32, u32, String, i64, u8)> =
        query.bind(request.ticket.as_slice()).fetch_optional(&mut *c).await?;
    let Some((is_owner, target, revision, avoid_node, expires, is_used)) = ticket else {
        return Ok(Err(TicketRefusal::Unknown));
    };
    if is_owner == 0 {
        return Ok(Err(TicketRefusal::Foreign));
    }
    let query = sqlx::query_scalar(SESSION_OF_REQUEST).bind(request.key.as_slice());
    let retried: Option<u64> = query.fetch_optional(&mut *c).await?;
    sqlx::query(USE_TICKET).bind(request.ticket.as_slice()).execute(&mut *c).await?;
    let settings = crate::admin::settings::remote::read(c).await?;
    let target = match target_read::by_id(c, target).await?.filter(|target| target.revision == revision) {
        _ if is_used != 0 && retried.is_none() => return Ok(Err(TicketRefusal::Used)),
        _ if expires < now => return Ok(Err(TicketRefusal::Expired)),
        _ if !settings.is_enabled => return Ok(Err(TicketRefusal::RemoteAccessOff)),
        None => return Ok(Err(TicketRefusal::TargetChanged)),
        Some(target) if !request.scope.contains(target.group.0) => return Ok(Err(TicketRefusal::Forbidden)),
        Some(target) => target,
    };
    let site = Box::pin(site_of(c, &target)).await?;
    let credential = credentials::read_one(c, &target.credential).await?;
    let login = match login_for(&target, &site, credential.as_ref()) {
        Ok(login) => login,
        Err(why) => return Ok(Err(TicketRefusal::Credential(why))),
    };
    let is_recorded = target.protocol != Protocol::Vnc && recordings::is_recorded(c, target.group).await?;
    let mut session = StartedSession { id: 0, target, login, site, avoid_node, is_recorded, settings };
    session.id = match retried {
        Some(id) => id,
        None => match exceeded_limit(c, &request.user, &settings, now).await? {
            Some(refusal) => return Ok(Err(refusal)),
            None => insert_session(c, w, request, &session, now).await?,
        },
    };
    Ok(Ok(session))
}

async fn exceeded_limit(
    c: &mut MySqlConnection,
    user: &str,
    settings: &RemoteSettings,
    now: i64,
) -> Result<Option<TicketRefusal>, sqlx::Error> {
    let query = sqlx::query_as(COUNT_OPEN_SESSIONS).bind(user).bind(now - SESSION_STALE_AFTER_S);
    let (all, own): (i64, i64) = query.fetch_one(c).await?;
    Ok(if own >= i64::from(settings.max_user_sessions) {
        Some(TicketRefusal::UserLimit(settings.max_user_sessions))
    } else {
        (all >= i64::from(settings.max_sessions))
            .then_some(TicketRefusal::ClusterLimit(settings.max_sessions))
    })
}

async fn insert_session(
    c: &mut MySqlConnection,
    w: &Writer,
    request: &Redemption,
    session: &StartedSession,
    now: i64,
) -> Result<u64, sqlx::Error> {
    let target = &session.target;
    let query = sqlx::query(INSERT_SESSION).bind(request.key.as_slice()).bind(&request.user);
    let query = query.bind(request.login_session.as_slice()).bind(truncate(&request.client_address, 64));
    let query = query.bind(target.agent.0).bind(&target.agent_name).bind(target.group.0);
    let query = query.bind(target.id).bind(target.revision).bind(target.protocol.name());
    let query = query.bind(target.describe_destination()).bind(truncate(w.node(), 100));
    Ok(query.bind(now).bind(now).bind(session.is_recorded).execute(c).await?.last_insert_id())
}
