//! An emergency login at an appliance's own screen. There is none until an administrator makes a code for this machine; the
//! code is good once. Only its hash is kept, in this service's folder, where the status screen compares and spends it:
//! neither cluster nor database have to work for that.

use crate::access::sign_in::{Origin, hash, is_right};
use crate::access::{Caller, Filled, secrets};
use crate::api::Answer;
use crate::app::App;
use crate::pages::{Oops, View};
use crate::refusal::Refused;
use axum::Json;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use elpis_node_api::durable;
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
/// Wrong tries that end a code.
const TRIES: u32 = 5;
/// Hexadecimal digits of a code, 80 random bits; and how many stand together.
const DIGITS: usize = 20;
const TOGETHER: usize = 4;

#[derive(Serialize, Deserialize)]
struct Kept {
    version: u32,
    hash: String,
    /// That are left.
    tries: u32,
    /// Unix seconds.
    made: i64,
}

/// Makes a code; an earlier one is good no more.
fn make(folder: &Path, made: i64) -> Result<String> {
    let random = secrets::random()?;
    let digits: Vec<char> = random.chars().take(DIGITS).collect();
    let groups = digits.chunks(TOGETHER).map(|group| group.iter().collect::<String>());
    let code = groups.collect::<Vec<_>>().join("-");
    let hash = hash(&plain(&code), Origin::Made).ok_or_else(|| Error::other("no hash can be made"))?;
    let kept = serde_json::to_vec(&Kept { version: VERSION, hash, tries: TRIES, made })?;
    durable::write_whole(&folder.join(FILE), &kept, 0o600)?;
    Ok(code)
}

/// As it is hashed: a person types it as it comes.
fn plain(code: &str) -> String {
    code.chars().filter(char::is_ascii_alphanumeric).map(|c| c.to_ascii_lowercase()).collect()
}

/// The file, and what is kept in it; `None` = there is no code. Root opens it, too, in a folder that is this service's: no
/// link leads it elsewhere.
fn kept(folder: &Path) -> Result<Option<(File, Kept)>> {
    let mut options = File::options();
    let opened =
        options.read(true).write(true).custom_flags(OFlag::O_NOFOLLOW.bits()).open(folder.join(FILE));
    let mut file = match opened {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        opened => opened?,
    };
    if !file.metadata()?.is_file() {
        return Err(Error::other(format!("{FILE} is no file")));
    }
    let mut bytes = Vec::new();
    (&mut file).take(LONGEST).read_to_end(&mut bytes)?;
    let kept = serde_json::from_slice(&bytes).ok().filter(|kept: &Kept| kept.version == VERSION);
    Ok(kept.map(|kept| (file, kept)))
}

fn take_back(folder: &Path) -> Result<()> {
    durable::remove(&folder.join(FILE))
}

/// Spends this machine's code: it opens one login. `folder`: the console's.
///
/// # Errors
/// Why it opens nothing, in words for the person who typed it.
pub fn spend(folder: &Path, typed: &str) -> std::result::Result<(), String> {
    let cannot = |error: Error| format!("nothing was opened: {error}");
    let none = "there is no code for this machine: an administrator makes one on its console, Orders, Emergency login";
    let (mut file, mut kept) = kept(folder).map_err(cannot)?.ok_or(none)?;
    // Counted first: whoever pulls the plug has had his try.
    kept.tries = kept.tries.saturating_sub(1);
    let text = serde_json::to_vec(&kept).map_err(|error| cannot(error.into()))?;
    // In its place, so that it stays the console's.
    let written = file.set_len(0).and_then(|()| file.rewind()).and_then(|()| file.write_all(&text));
    written.and_then(|()| file.sync_all()).map_err(cannot)?;
    let right = is_right(&plain(typed), &kept.hash);
    if right || kept.tries == 0 {
        take_back(folder).map_err(cannot)?;
    }
    match (right, kept.tries) {
        (true, _) => Ok(()),
        (false, 0) => Err("the code is wrong, for the fifth time: it opens nothing any more".to_owned()),
        (false, left) => Err(format!("the code is wrong; {left} more tries")),
    }
}

/// Where the code is kept; only an appliance has a status screen.
fn folder(app: &App) -> std::result::Result<PathBuf, Refused> {
    app.emergency.clone().ok_or_else(|| {
        Refused::missing(
            "This node is no appliance: its machine is its owner's, and so are the ways into it.",
        )
    })
}

/// It reads and writes files, and hashes.
async fn worked<T: Send + 'static>(
    app: &App,
    work: impl FnOnce(&Path) -> Result<T> + Send + 'static,
) -> std::result::Result<T, Refused> {
    let folder = folder(app)?;
    let done = tokio::task::spawn_blocking(move || work(&folder)).await;
    done.unwrap_or_else(|error| Err(Error::other(error)))
        .map_err(|error| Refused::internal(format!("the code cannot be kept: {error}; is the disk full?")))
}

/// Since when there is a code, in Unix seconds.
async fn made(app: &App) -> std::result::Result<Option<i64>, Refused> {
    worked(app, |folder| Ok(kept(folder)?.map(|(_, kept)| kept.made))).await
}

async fn new_code(caller: &Caller, app: &App) -> std::result::Result<String, Refused> {
    let now = app.now();
    let code = worked(app, move |folder| make(folder, now)).await?;
    caller.note(app, "a code for an emergency login at this machine's screen is made").await?;
    Ok(code)
}

async fn no_code(caller: &Caller, app: &App) -> std::result::Result<(), Refused> {
    worked(app, take_back).await?;
    caller.note(app, "the code for an emergency login is taken back").await
}

fn told(app: &App, made: Option<i64>) -> Value {
    json!({ "node": app.link.welcome().name, "made": made })
}

pub(crate) async fn by_api(_: Caller, State(app): State<Arc<App>>) -> Answer {
    Ok(Json(told(&app, made(&app).await?)).into_response())
}

/// `POST /api/v1/emergency-login`: the code is in the answer, and nowhere else.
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
        _ => return Err(Refused::bad("There are the orders make and take-back.").into()),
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
        assert!(spend(folder.path(), &first).unwrap_err().contains("4 more tries"), "that one is over");
        assert_eq!(kept(folder.path()).unwrap().map(|(_, kept)| kept.made), Some(8));
        let file = std::fs::read_to_string(folder.path().join(FILE)).unwrap();
        assert!(!file.contains(&code) && !file.contains(&plain(&code)), "{file}");
        assert_eq!(spend(folder.path(), &code.to_uppercase().replace('-', " ")), Ok(()));
        assert!(spend(folder.path(), &code).is_err(), "good once");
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
        // Whoever took the console over leads root nowhere.
        let other = folder.path().join("other");
        std::fs::write(&other, "kept").unwrap();
        std::os::unix::fs::symlink(&other, folder.path().join(FILE)).unwrap();
        assert!(spend(folder.path(), "").unwrap_err().contains("nothing was opened"));
        assert_eq!(std::fs::read(&other).unwrap(), b"kept");
    }
}
