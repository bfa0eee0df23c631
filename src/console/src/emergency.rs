//! Emergency login at an appliance's local screen. It is disabled until an administrator creates a single-use
//! code for this machine. Only the code's hash is stored, in the console's data directory, where the status
//! screen verifies and consumes it. This works without the cluster and the database.

use crate::access::sign_in::{Origin, hash, is_right};
use crate::access::{Caller, Filled, secrets};
use crate::api::Answer;
use crate::app::App;
use crate::error::Refused;
use crate::pages::{Oops, View};
use axum::Json;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use elpis_node_api::atomic_file;
use nix::fcntl::OFlag;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::fs::File;
use std::io::{Error, ErrorKind, Read, Result, Seek, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

const FILE: &str = "emergency.json";
const VERSION: u32 = 1;
const LONGEST: u64 = 4096;
/// Number of failed attempts that invalidate a code.
const TRIES: u32 = 5;
/// Number of hexadecimal digits in a code (80 random bits), and in each displayed group.
const DIGITS: usize = 20;
const TOGETHER: usize = 4;

#[derive(Serialize, Deserialize)]
struct Kept {
    version: u32,
    hash: String,
    /// The number of attempts left.
    tries: u32,
    /// Creation time, in Unix seconds.
    made: i64,
}

/// Creates a code, which invalidates any earlier one.
fn make(folder: &Path, made: i64) -> Result<String> {
    let random = secrets::random()?;
    let digits: Vec<char> = random.chars().take(DIGITS).collect();
    let groups = digits.chunks(TOGETHER).map(|group| group.iter().collect::<String>());
    let code = groups.collect::<Vec<_>>().join("-");
    let hash = hash(&plain(&code), Origin::Made).ok_or_else(|| Error::other("cannot hash the code"))?;
    let kept = serde_json::to_vec(&Kept { version: VERSION, hash, tries: TRIES, made })?;
    atomic_file::write_whole(&folder.join(FILE), &kept, 0o600)?;
    Ok(code)
}

/// Normalizes a code for hashing, so that case and separators do not matter.
fn plain(code: &str) -> String {
    code.chars().filter(char::is_ascii_alphanumeric).map(|c| c.to_ascii_lowercase()).collect()
}

/// Opens and parses the code file; returns `None` if there is no code. Symbolic links are not followed,
/// because root also opens this file in a directory that the console's user owns.
fn kept(folder: &Path) -> Result<Option<(File, Kept)>> {
    let mut options = File::options();
    let opened =
        options.read(true).write(true).custom_flags(OFlag::O_NOFOLLOW.bits()).open(folder.join(FILE));
    let mut file = match opened {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        opened => opened?,
    };
    if !file.metadata()?.is_file() {
        return Err(Error::other(format!("{FILE} is not a regular file")));
    }
    let mut bytes = Vec::new();
    (&mut file).take(LONGEST).read_to_end(&mut bytes)?;
    let kept = serde_json::from_slice(&bytes).ok().filter(|kept: &Kept| kept.version == VERSION);
    Ok(kept.map(|kept| (file, kept)))
}

fn take_back(folder: &Path) -> Result<()> {
    atomic_file::remove(&folder.join(FILE))
}

/// Verifies and consumes this machine's code, which permits one login. `dir` is the console's data directory.
///
/// # Errors
/// If there is no code, the code is wrong, or the file cannot be accessed. The message is meant for the
/// person at the screen.
pub fn spend(folder: &Path, typed: &str) -> std::result::Result<(), String> {
    let cannot = |error: Error| format!("login failed: {error}");
    let none = "there is no code for this machine: an administrator can create one in its console under Cluster > \
     Actions > Emergency login";
    let (mut file, mut kept) = kept(folder).map_err(cannot)?.ok_or(none)?;
    // Count the attempt before verifying it, so that cutting the power does not yield a free attempt.
    kept.tries = kept.tries.saturating_sub(1);
    let text = serde_json::to_vec(&kept).map_err(|error| cannot(error.into()))?;
    // Rewrite the file in place, so that the console's user remains its owner.
    let written = file.set_len(0).and_then(|()| file.rewind()).and_then(|()| file.write_all(&text));
    written.and_then(|()| file.sync_all()).map_err(cannot)?;
    let right = is_right(&plain(typed), &kept.hash);
    if right || kept.tries == 0 {
        take_back(folder).map_err(cannot)?;
    }
    match (right, kept.tries) {
        (true, _) => Ok(()),
        (false, 0) => {
            Err("incorrect code; after five failed attempts, the code is no longer valid".to_owned())
        }
        (false, left) => Err(format!("incorrect code; attempts left: {left}")),
    }
}

/// Returns the directory of the code file. Fails unless this node is an appliance, because only appliances
/// have a status screen.
fn folder(app: &App) -> std::result::Result<PathBuf, Refused> {
    app.emergency.clone().ok_or_else(|| {
        Refused::missing(
            "Emergency login is available only on appliances. On this node, use the operating system's \
             own login.",
        )
    })
}

/// Runs `work` on a blocking thread, because it accesses files and hashes the code.
async fn worked<T: Send + 'static>(
    app: &App,
    work: impl FnOnce(&Path) -> Result<T> + Send + 'static,
) -> std::result::Result<T, Refused> {
    let folder = folder(app)?;
    let done = tokio::task::spawn_blocking(move || work(&folder)).await;
    done.unwrap_or_else(|error| Err(Error::other(error))).map_err(|error| {
        Refused::internal(format!(
            "cannot access the emergency login code: {error}; check whether the disk is full"
        ))
    })
}

/// Returns the creation time of the current code in Unix seconds, or `None` if there is no code.
async fn made(app: &App) -> std::result::Result<Option<i64>, Refused> {
    worked(app, |folder| Ok(kept(folder)?.map(|(_, kept)| kept.made))).await
}

async fn new_code(caller: &Caller, app: &App) -> std::result::Result<String, Refused> {
    let now = app.now();
    let code = worked(app, move |folder| make(folder, now)).await?;
    caller.note(app, "created an emergency login code for this machine's screen").await?;
    Ok(code)
}

async fn no_code(caller: &Caller, app: &App) -> std::result::Result<(), Refused> {
    worked(app, take_back).await?;
    caller.note(app, "revoked the emergency login code").await
}

fn told(app: &App, made: Option<i64>) -> Value {
    json!({ "node": app.link.welcome().name, "made": made })
}

pub(crate) async fn by_api(_: Caller, State(app): State<Arc<App>>) -> Answer {
    Ok(Json(told(&app, made(&app).await?)).into_response())
}

/// `POST /api/v1/emergency-login`: creates a code. The response is the only place where the code appears.
pub(crate) async fn make_by_api(caller: Caller, State(app): State<Arc<App>>) -> Answer {
    let code = new_code(&caller, &app).await?;
    let mut told = told(&app, made(&app).await?);
    told["code"] = code.into();
    Ok(Json(told).into_response())
}

pub(crate) async fn take_back_by_api(caller: Caller, State(app): State<Arc<App>>) -> Answer {
    no_code(&caller, &app).await?;
    Ok(Json(told(&app, None)).into_response())
}

pub(crate) async fn page(view: View, State(app): State<Arc<App>>) -> std::result::Result<Response, Oops> {
    Ok(view.emergency(&app.link.welcome().name, made(&app).await?, None))
}

#[derive(Deserialize)]
pub(crate) struct Submitted {
    /// `make` or `take-back`.
    order: String,
}

pub(crate) async fn submit(
    view: View,
    State(app): State<Arc<App>>,
    Filled(form): Filled<Submitted>,
) -> std::result::Result<Response, Oops> {
    let code = match form.order.as_str() {
        "make" => Some(new_code(&view.caller, &app).await?),
        "take-back" => {
            no_code(&view.caller, &app).await?;
            None
        }
        _ => return Err(Refused::bad("Unknown action; use make or take-back.").into()),
    };
    Ok(view.emergency(&app.link.welcome().name, made(&app).await?, code.as_deref()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_code_opens_one_login_however_it_is_typed() {
        let folder = tempfile::tempdir().unwrap();
        let none = spend(folder.path(), "x").unwrap_err();
        assert!(none.contains("no code for this machine"), "{none}");
        let first = make(folder.path(), 7).unwrap();
        let code = make(folder.path(), 8).unwrap();
        assert_eq!((code.len(), code.matches('-').count()), (24, 4), "{code}");
        assert!(
            spend(folder.path(), &first).unwrap_err().contains("attempts left: 4"),
            "a new code must invalidate the previous one"
        );
        assert_eq!(kept(folder.path()).unwrap().map(|(_, kept)| kept.made), Some(8));
        let file = std::fs::read_to_string(folder.path().join(FILE)).unwrap();
        assert!(!file.contains(&code) && !file.contains(&plain(&code)), "{file}");
        assert_eq!(spend(folder.path(), &code.to_uppercase().replace('-', " ")), Ok(()));
        assert!(spend(folder.path(), &code).is_err(), "a code must be single-use");
    }

    #[test]
    fn five_wrong_tries_end_it_and_a_damaged_file_opens_nothing() {
        let folder = tempfile::tempdir().unwrap();
        let code = make(folder.path(), 8).unwrap();
        for _ in 0..TRIES {
            assert!(spend(folder.path(), "guess").is_err());
        }
        assert!(spend(folder.path(), &code).unwrap_err().contains("no code"));
        make(folder.path(), 8).unwrap();
        std::fs::write(folder.path().join(FILE), "{").unwrap();
        assert!(spend(folder.path(), "").unwrap_err().contains("no code"));
        take_back(folder.path()).unwrap();
        take_back(folder.path()).unwrap();
        // A compromised console must not be able to redirect root to another file with a symbolic link.
        let other = folder.path().join("other");
        std::fs::write(&other, "kept").unwrap();
        std::os::unix::fs::symlink(&other, folder.path().join(FILE)).unwrap();
        assert!(spend(folder.path(), "").unwrap_err().contains("login failed"));
        assert_eq!(std::fs::read(&other).unwrap(), b"kept");
    }
}
