//! Measures the server time of pages for a user with 3 of 500 groups, among 1,000 users, 100,000 modules and 5,000
//! problems.

use crate::fake::FakeNodeDaemon;
use crate::page_latency::{FIXTURE, TARGET, measure};
use crate::pages::{Console, connect, sign_in};
use crate::report::Report;
use crate::setup::shared_database;
use anyhow::{Result, anyhow};
use std::path::Path;

/// The user has the groups 101 to 103, and so the agents 101 to 103, 601 to 603, and so on.
const USER: &str = "user-1";
const PAGES: [&str; 6] =
    ["/", "/agents", "/agents/id:101", "/modules", "/modules/1020", "/search?q=web+disk"];

/// Spreads the agents over 500 groups, and adds users who are operators of three groups each. They share the first
/// user's password.
const USERS_AND_GROUPS: &str =
    "INSERT INTO tgroup (id_group, name) SELECT seq+100, CONCAT('team-', seq) FROM seq_1_to_500;
    UPDATE tagent SET id_group=101+(id_agent-101)%500 WHERE id_agent>100;
    INSERT INTO tuser (id_user, password, disabled)
    SELECT CONCAT('user-', seq), u.password, 2 FROM seq_1_to_1000, tuser u WHERE u.id_user='admin';
    INSERT INTO tuser_profile (id_user, role, id_group)
    SELECT CONCAT('user-', 1+seq DIV 3), 'operator', 101+seq%500 FROM seq_0_to_2999;
    ANALYZE TABLE tagent, tgroup, tuser, tuser_profile";

pub(crate) async fn run(program: &Path, report: &mut Report) -> Result<()> {
    let db = shared_database(program).await?;
    db.store().await.map_err(|error| anyhow!(error))?;
    db.execute(FIXTURE).await.map_err(|error| anyhow!(error))?;
    let node = FakeNodeDaemon::serve(db.endpoint());
    let console = Console::start(program, &node.socket).await?;
    db.execute(USERS_AND_GROUPS).await.map_err(|error| anyhow!(error))?;
    let cookie = sign_in(console.address, USER, &console.password).await?;
    let mut sender = connect(console.address).await?;
    for page in PAGES {
        let (result, is_met) = measure(&mut sender, &console, &cookie, page).await?;
        report.add_row(format!("server time of {page} for a user with 3 groups"), TARGET, result, is_met);
    }
    Ok(())
}
