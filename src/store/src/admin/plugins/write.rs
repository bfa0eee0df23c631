//! Writes programs and their files. Only active plugins are in `tplugin` and `tplugin_file`, which earlier versions run
//! and clean up. Everything else is in `tprogram` and `tprogram_file`.

use super::{ProgramInfo, ProgramKind};
use crate::db::statements::statements;
use crate::db::transaction::TxAbort;
use sqlx::mysql::MySqlConnection;

macro_rules! or_update {
    () => {
        " ON DUPLICATE KEY UPDATE description=VALUES(description), output=VALUES(output), parameters=VALUES(parameters), \
         timeout=VALUES(timeout), sha256=VALUES(sha256), size=VALUES(size), uploader=VALUES(uploader), \
         utimestamp=VALUES(utimestamp)"
    };
}

statements! {
    SAVE_PLUGIN = concat!("INSERT INTO tplugin (name, description, output, parameters, timeout, sha256, size, uploader, \
        utimestamp) VALUES (?,?,?,?,?,?,?,?,?)", or_update!());
    SAVE_OTHER = concat!("INSERT INTO tprogram (kind, pending, requested_by, name, description, output, parameters, timeout, \
        sha256, size, uploader, utimestamp) VALUES (?,?,?,?,?,?,?,?,?,?,?,?)", or_update!(), ", requested_by=VALUES(requested_by)");
    DELETE_PLUGIN = "DELETE FROM tplugin WHERE name=?";
    DELETE_OTHER = "DELETE FROM tprogram WHERE kind=? AND pending=? AND name=?";
    ADD_PLUGIN_FILE = "INSERT IGNORE INTO tplugin_file (sha256, content) VALUES (?,?)";
    ADD_OTHER_FILE = "INSERT IGNORE INTO tprogram_file (sha256, content) VALUES (?,?)";
    PURGE_PLUGIN_FILES = "DELETE FROM tplugin_file WHERE sha256 NOT IN (SELECT sha256 FROM tplugin)";
    PURGE_OTHER_FILES = "DELETE FROM tprogram_file WHERE sha256 NOT IN (SELECT sha256 FROM tprogram)";
}

/// Stores the active version, or the pending one if it has a requester. Without `content`, its file is stored already.
pub(super) async fn save(
    c: &mut MySqlConnection,
    kind: ProgramKind,
    requester: Option<&str>,
    program: &ProgramInfo,
    content: Option<&[u8]>,
) -> Result<(), TxAbort> {
    let (save, add_file, purge) = if kind == ProgramKind::Plugin && requester.is_none() {
        (sqlx::query(SAVE_PLUGIN), ADD_PLUGIN_FILE, PURGE_PLUGIN_FILES)
    } else {
        let save = sqlx::query(SAVE_OTHER).bind(kind.name()).bind(requester.is_some());
        (save.bind(requester.unwrap_or_default()), ADD_OTHER_FILE, PURGE_OTHER_FILES)
    };
    let file = program.require_file()?;
    let save = save.bind(&program.name).bind(&program.description).bind(program.output_name());
    let save = save.bind(&program.parameters).bind(program.timeout_s).bind(&file.sha256).bind(file.size);
    save.bind(&file.uploader).bind(file.uploaded_at).execute(&mut *c).await?;
    if let Some(content) = content {
        sqlx::query(add_file).bind(&file.sha256).bind(content).execute(&mut *c).await?;
        sqlx::query(purge).execute(c).await?;
    }
    Ok(())
}

pub(super) async fn delete_active(
    c: &mut MySqlConnection,
    kind: ProgramKind,
    name: &str,
) -> Result<(), sqlx::Error> {
    let (delete, purge) = match kind {
        ProgramKind::Plugin => (sqlx::query(DELETE_PLUGIN), PURGE_PLUGIN_FILES),
        ProgramKind::AlertCommand => {
            (sqlx::query(DELETE_OTHER).bind(kind.name()).bind(false), PURGE_OTHER_FILES)
        }
    };
    delete.bind(name).execute(&mut *c).await?;
    sqlx::query(purge).execute(c).await.map(drop)
}

pub(super) async fn delete_pending(
    c: &mut MySqlConnection,
    kind: ProgramKind,
    name: &str,
) -> Result<(), sqlx::Error> {
    sqlx::query(DELETE_OTHER).bind(kind.name()).bind(true).bind(name).execute(&mut *c).await?;
    sqlx::query(PURGE_OTHER_FILES).execute(c).await.map(drop)
}
