//! Commands that request an immediate run of one cluster-wide job, or of all housekeeping jobs.

use super::{Act, Applied, Command, Touched};
use crate::StoreError;
use crate::agent_info::is_older;
use crate::batch::Stop;
use crate::statements::statements;
use sqlx::mysql::MySqlConnection;

statements! {
    KNOWN_JOBS = "SELECT name FROM tjob ORDER BY name";
    ASK_JOB = "UPDATE tjob SET asked=? WHERE name=?";
    MAINTAINED = "SELECT state, asked FROM tjob WHERE name=? FOR UPDATE";
}

/// Names of the housekeeping jobs, which run every hour to keep the database small.
pub const MAINTENANCE: [&str; 2] = ["purge", COMPACTION];
/// The downsampling job, which a housekeeping run may skip.
pub const COMPACTION: &str = "compaction";

/// Requests an immediate run of a job. The worker that owns the job polls for requests every two seconds.
#[derive(Clone, Debug)]
pub struct RunJob(pub String);

impl Command for RunJob {
    type Done = ();
    const DOING: &'static str = "requesting a job run";

    async fn apply(&self, c: &mut MySqlConnection, now: i64) -> Result<Applied<()>, Stop> {
        let name = &self.0;
        let known: Vec<String> = match sqlx::query_scalar(KNOWN_JOBS).fetch_all(&mut *c).await {
            Err(error) if is_older(&error) => Vec::new(),
            known => known?,
        };
        if !known.contains(name) {
            let text = match &known[..] {
                [] => format!(
                    "job {name}: no worker has registered a job yet; `elpis cluster status` shows \
                     whether a worker is running"
                ),
                known => format!("job {name}; the available jobs are {}", known.join(", ")),
            };
            return Err(StoreError::NotFound(text).into());
        }
        sqlx::query(ASK_JOB).bind(now.max(1)).bind(name).execute(&mut *c).await?;
        Ok(Applied::one((), Touched::new(Act::Run, "job", 0, name)))
    }
}

/// Requests an immediate run of all housekeeping jobs, unless one is already running.
#[derive(Clone, Copy, Debug)]
pub struct RunMaintenance {
    /// Whether to include downsampling.
    pub compaction: bool,
    /// Whether to request another run if housekeeping is already running.
    pub force: bool,
}

impl Command for RunMaintenance {
    type Done = Vec<&'static str>;
    const DOING: &'static str = "requesting a housekeeping run";

    async fn apply(&self, c: &mut MySqlConnection, now: i64) -> Result<Applied<Self::Done>, Stop> {
        let jobs: Vec<_> =
            MAINTENANCE.into_iter().filter(|name| self.compaction || *name != COMPACTION).collect();
        for name in &jobs {
            let row: Option<(String, i64)> =
                sqlx::query_as(MAINTAINED).bind(name).fetch_optional(&mut *c).await?;
            let Some((state, asked)) = row else {
                let text = format!(
                    "job {name}: no worker has registered it yet; `elpis cluster status` shows whether \
                     a worker is running"
                );
                return Err(StoreError::NotFound(text).into());
            };
            if !self.force && (state == "running" || asked != 0) {
                let text = format!(
                    "housekeeping is already in progress: the job {name} is running or about to start; \
                     wait for it to finish (`elpis job list`), or use --force to run it again \
                     afterwards"
                );
                return Err(StoreError::Taken(text).into());
            }
            sqlx::query(ASK_JOB).bind(now.max(1)).bind(name).execute(&mut *c).await?;
        }
        let touched = jobs.iter().map(|name| Touched::new(Act::Run, "job", 0, name)).collect();
        Ok(Applied { done: jobs, touched })
    }
}
