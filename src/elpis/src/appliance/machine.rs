//! The node daemon's interface to this machine: reports the running and written versions, and submits
//! requests to a privileged unit. The node daemon's only privilege is to submit a request, which names no
//! file: the unit always writes the image in the daemon's directory, and only if it is signed and not older.
//! The daemon can also make a machine without agents or other nodes join a cluster.

use super::image::Source;
use super::update::{self, IMAGE};
use super::{install, join, util};
use crate::locate::Cluster;
use anyhow::{Context, Result, bail, ensure};
use elpis_appliance::boot_config::Join;
use elpis_appliance::install::Work;
use elpis_cluster::daemon::accounts::Admin;
use elpis_cluster::daemon::discovery::Newcomer;
use elpis_cluster::daemon::update::{Look, Machine};
use elpis_cluster::state::Secret;
use elpis_cluster::types::PROTOCOL;
use elpis_cluster::update::{Act, is_newer};
use serde::{Deserialize, Serialize};
use std::fs;
use std::io::Read;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::pin::Pin;

/// Version of the request format.
const VERSION: u32 = 1;
/// Maximum size of a request, in bytes.
const LONGEST: u64 = 1024;
const ORDER: &str = "order";

/// A request that the node daemon writes for the privileged unit.
#[derive(Debug, Serialize, Deserialize)]
struct Order {
    version: u32,
    #[serde(flatten)]
    what: What,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(untagged)]
enum What {
    /// Perform an update action.
    Image { act: Act, id: i64 },
    /// Abandon this machine's own cluster and join another one.
    Join { address: String, words: Secret },
}

/// Handle to the appliance. Requests are written to its request directory.
#[derive(Debug)]
pub(crate) struct Appliance {
    pub(crate) orders: PathBuf,
}

impl Machine for Appliance {
    fn check(&self, image: &Path) -> Result<String, String> {
        check(image).map_err(|error| format!("{error:#}"))
    }

    fn look(&self) -> Look {
        let runs = update::version().unwrap_or_default();
        let progress = util::progress().filter(|progress| progress.work == Work::Update);
        let refuses = if install::is_installed() {
            String::new()
        } else {
            "it is running from its boot medium and stores nothing: install it on a disk first".to_owned()
        };
        let failed = progress.as_ref().and_then(|progress| {
            let why = progress.error()?.to_owned();
            Some((progress.order?, why))
        });
        let written = progress.as_ref().filter(|progress| progress.is_done());
        Look {
            kept: update::is_kept(&runs),
            written: written.and_then(|progress| progress.to.clone()).unwrap_or_default(),
            doing: progress.filter(|p| p.runs()).map(|p| p.line()).unwrap_or_default(),
            fell_back: update::failed_version().unwrap_or_default(),
            refuses,
            failed,
            runs,
        }
    }

    fn order(&self, act: Act, id: i64) -> Result<(), String> {
        self.leave(What::Image { act, id })
    }
}

impl Appliance {
    fn leave(&self, what: What) -> Result<(), String> {
        let order = Order { version: VERSION, what };
        let write = || {
            let text = serde_json::to_vec(&order)?;
            elpis_node_api::atomic_file::write_whole(&self.orders.join(ORDER), &text, 0o600)
        };
        write().map_err(|error| format!("cannot write a request to {}: {error}", self.orders.display()))
    }
}

impl Newcomer for Appliance {
    fn live(&self) -> bool {
        !install::is_installed()
    }

    fn agents(&self, admin: Admin) -> Pin<Box<dyn Future<Output = Result<u64, String>> + Send>> {
        Box::pin(crate::accounts::agents(admin))
    }

    fn go(&self, address: &str, words: &str) -> Result<(), String> {
        self.leave(What::Join { address: address.to_owned(), words: Secret(words.to_owned()) })
    }
}

fn check(image: &Path) -> Result<String> {
    let source = Source::open(image)?;
    let (new, old) = (&source.manifest.version, update::version()?);
    ensure!(!is_newer(&old, new), "the image has version {new}, but this machine already runs {old}");
    let speaks = source.manifest.speaks;
    ensure!(
        speaks == PROTOCOL,
        "the image uses cluster protocol {speaks} and these nodes use {PROTOCOL}, so they cannot run \
         side by side; update to an intermediate version first"
    );
    source.check()?;
    Ok(new.clone())
}

/// Executes the pending request. Runs as root.
pub(super) async fn obey(orders: &Path) -> Result<()> {
    let path = orders.join(ORDER);
    let mut text = Vec::new();
    // The node daemon owns the directory, so do not follow symlinks in it.
    let opened = fs::OpenOptions::new().read(true).custom_flags(nix::libc::O_NOFOLLOW).open(&path);
    let read = opened.and_then(|file| file.take(LONGEST).read_to_end(&mut text));
    // Remove the request before executing it, because the unit is restarted as long as the file exists.
    fs::remove_file(&path).with_context(|| format!("cannot remove {}", path.display()))?;
    read.with_context(|| format!("cannot read {}", path.display()))?;
    let order: Order = serde_json::from_slice(&text).context("cannot parse the node daemon's request")?;
    ensure!(order.version == VERSION, "the request has version {}, expected {VERSION}", order.version);
    match order.what {
        What::Image { act: Act::Write, id } => update::write_image(Path::new(IMAGE), id),
        What::Image { act: Act::Restart, .. } => join::systemctl(&["reboot"]),
        What::Image { act: Act::Take, .. } => bail!("fetching an image is handled by the node daemon itself"),
        What::Join { address, words } => {
            // This checks independently that the machine has no other nodes or agents. A request from the
            // daemon can never discard those.
            let to = Join { address, words: words.0 };
            let said = join::order(&Cluster::of_machine(), &to, None).await;
            println!("{}", said.inspect_err(|error| join::not_joined(&to, error))?);
            Ok(())
        }
    }
}
