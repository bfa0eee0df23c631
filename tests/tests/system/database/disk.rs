//! Full and nearly full disks, using a small separate file system for one node's database.

use super::dev;
use super::world::{HEALED, World};
use super::writers::well;
use anyhow::{Context, Result, ensure};
use nix::fcntl::posix_fallocate;
use serde_json::Value;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

/// Size of the file system, in bytes. It is critical below 5% (51 MiB) free, and full below 16 MiB.
const DISK: u64 = 1 << 30;
const MIB: u64 = 1 << 20;
/// Size of a development cluster's reserve file, in bytes.
const RESERVE: u64 = 32 * MIB;
/// Timeout for recovery. A server that is waiting for disk space checks only once per minute.
const MINUTES: Duration = Duration::from_secs(180);

/// A loop-mounted ext4 file system on a node's database directory. It is unmounted on drop.
#[derive(Default)]
struct Small {
    image: PathBuf,
    mounted: Option<PathBuf>,
}

impl Small {
    /// Mounts the file system on `folder` and moves the directory's contents onto it.
    fn mount(&mut self, image: &Path, folder: &Path) -> Result<()> {
        image.clone_into(&mut self.image);
        fs::File::create(image)?.set_len(DISK)?;
        tool("mkfs.ext4", &["-q", "-m", "0", &image.display().to_string()])?;
        let there = folder.with_extension("there");
        fs::rename(folder, &there)?;
        fs::create_dir(folder)?;
        let mounted =
            tool("mount", &["-o", "loop", &image.display().to_string(), &folder.display().to_string()]);
        if mounted.is_ok() {
            self.mounted = Some(folder.to_owned());
        }
        tool("cp", &["-a", &format!("{}/.", there.display()), &folder.display().to_string()])?;
        fs::remove_dir_all(there)?;
        mounted
    }

    fn file(&self, name: &str) -> PathBuf {
        self.mounted.as_deref().unwrap_or(Path::new("/nowhere")).join(name)
    }

    fn free(&self) -> Result<u64> {
        let found = nix::sys::statvfs::statvfs(&self.file(""))?;
        Ok(found.blocks_available() * found.fragment_size())
    }

    /// Fills the file system until only `leave` bytes are free.
    fn fill(&self, leave: u64) -> Result<()> {
        let file = fs::OpenOptions::new().create(true).append(true).open(self.file("filler"))?;
        let (mut length, mut piece) = (file.metadata()?.len(), 64 * MIB);
        while piece >= 4096 {
            let fits = self.free()? >= leave + piece;
            if fits && posix_fallocate(&file, length.cast_signed(), piece.cast_signed()).is_ok() {
                length += piece;
            } else {
                piece /= 2;
            }
        }
        ensure!(self.free()? <= leave + MIB, "{} bytes are still free", self.free()?);
        Ok(())
    }

    fn clear(&self) -> Result<()> {
        Ok(fs::remove_file(self.file("filler"))?)
    }
}

impl Drop for Small {
    fn drop(&mut self) {
        let Some(folder) = &self.mounted else { return };
        if let Err(error) = tool("umount", &["-l", &folder.display().to_string()]) {
            eprintln!("cannot unmount {}: {error:#}", folder.display());
        }
    }
}

fn tool(name: &str, arguments: &[&str]) -> Result<()> {
    let done = Command::new(name).args(arguments).output().with_context(|| format!("cannot start {name}"))?;
    ensure!(done.status.success(), "{name} {arguments:?}: {}", String::from_utf8_lossy(&done.stderr));
    Ok(())
}

fn line<'a>(status: &'a Value, node: &str) -> &'a Value {
    let nodes = status["nodes"].as_array();
    nodes.and_then(|nodes| nodes.iter().find(|line| line["name"] == node)).unwrap_or(&Value::Null)
}

/// Retries a switchover until `node` is the primary. On a busy machine it can fail, for example if the
/// candidate lags.
async fn lead(world: &World, node: &str) {
    let begin = Instant::now();
    let leads = |status: &Value| status["database"]["primary"] == node && well(status);
    while begin.elapsed() < MINUTES {
        if let Err(error) = world.run(&["database", "switchover", node]) {
            println!("switchover failed, retrying: {}", error.to_string().lines().next().unwrap_or_default());
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        if world.until("the node is the primary", Duration::from_secs(15), leads).await.is_ok() {
            return;
        }
    }
    panic!("{node} did not become the primary{}", world.logs());
}

/// The primary's disk fills up under write load. Another node takes over without losing a row. The old
/// primary frees its reserve, replicates again once there is space, and recreates the reserve. Then its disk
/// becomes nearly full: it hands over before anything fails, is not chosen again, and the primary does not
/// flap.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "a minute or two: make test-faults"]
async fn a_full_disk_loses_nothing_and_a_nearly_full_one_hands_over() {
    let _machine = super::turn();
    let scratch = tempfile::Builder::new().prefix("elpis-disk").tempdir().unwrap();
    // Declared in this order so that the cluster is dropped first, then the mount, then the directory.
    let mut small = Small::default();
    let mut world = World::up(&dev::program(), 3, Some(scratch.path().join("c"))).unwrap();
    world.write(3).await.unwrap();
    world.written_again(Instant::now(), HEALED).await.unwrap();
    world.healed().await.unwrap();
    let node = world.ackers().await.unwrap().pop().unwrap();
    world.run(&["dev", "kill", &node]).unwrap();
    if let Err(error) = small.mount(&scratch.path().join("image"), &world.dir().join(&node).join("database"))
    {
        println!("skipped: cannot mount a file system on this machine: {error:#}");
        return;
    }
    world.run(&["dev", "start", &node]).unwrap();
    // A loop-mounted file system is slow on a busy machine.
    world.until("one primary and two replicas", MINUTES, well).await.unwrap();
    let kept = |status: &Value| line(status, &node)["disk"]["reserve_bytes"] == RESERVE;
    world.until("a reserve file", HEALED, kept).await.unwrap();
    lead(&world, &node).await;
    let log = || fs::read_to_string(world.dir().join(&node).join("log/node.log")).unwrap();
    let rebuilt = || log().matches("Rebuild {").count();
    let before = rebuilt();

    let begin = Instant::now();
    small.fill(0).unwrap();
    let freed = |status: &Value| {
        let disk = &line(status, &node)["disk"];
        status["database"]["primary"] != node.as_str()
            // The failover entry is written once the new primary is writable.
            && status["database"]["moved"][0]["epoch"] == status["database"]["epoch"]
            && disk["reserve_bytes"] == 0
            && disk["reserve_wanted_bytes"] == RESERVE
    };
    let status =
        world.until("another node is the primary and the reserve is freed", HEALED, freed).await.unwrap();
    let reason = status["database"]["moved"][0]["reason"].as_str().unwrap_or_default().to_owned();
    world.written_again(Instant::now(), HEALED).await.unwrap();
    println!(
        "full: new primary after {:?}, longest pause {:?}, {reason}",
        begin.elapsed(),
        world.writers.longest_pause(begin)
    );
    assert!(
        ["its disk is full", "its server ended", "it did not write"].contains(&reason.as_str()),
        "{reason}"
    );
    // The freed reserve is enough to start the server and replicate.
    let position = |status: &Value, node: &str| line(status, node)["database"]["position"].as_u64();
    let reached = position(&status, status["database"]["primary"].as_str().unwrap());
    assert!(reached > Some(0), "{status}");
    let follows = |status: &Value| position(status, &node) >= reached;
    world.until("the old primary is replicating", MINUTES, follows).await.unwrap();
    small.clear().unwrap();
    let healed = world.until("healthy again", MINUTES, |status| well(status) && kept(status)).await;
    println!("space freed: healthy after {:?}", begin.elapsed());
    healed.unwrap();
    world.judge().await.unwrap();
    assert!(log().contains("is freed, so that the server can start"), "freeing the reserve must be logged");
    assert_eq!(rebuilt(), before, "a full disk must not cause a rebuild");

    lead(&world, &node).await;
    let epoch = world.status().await.unwrap()["database"]["epoch"].as_u64().unwrap();
    let begin = Instant::now();
    small.fill(40 * MIB).unwrap();
    let moved = |status: &Value| status["database"]["primary"] != node.as_str() && well(status);
    let status = world.until("the primary hands over", MINUTES, moved).await.unwrap();
    println!(
        "nearly full: handed over after {:?}, longest pause {:?}",
        begin.elapsed(),
        world.writers.longest_pause(begin)
    );
    assert_eq!(status["database"]["moved"][0]["reason"], "its disk is nearly full", "{}", status["database"]);
    assert_eq!(status["database"]["epoch"], epoch + 1);
    assert_eq!(line(&status, &node)["disk"]["room"], "critical", "{status}");
    let text = world.run(&["cluster", "status"]).unwrap();
    assert!(text.contains("is nearly full") && text.contains("CRITICAL, "), "{text}");
    let refused = world.run(&["database", "switchover", &node]).unwrap_err().to_string();
    assert!(refused.contains("is nearly full"), "{refused}");
    // Wait longer than the minimum interval between switchovers.
    tokio::time::sleep(Duration::from_secs(12)).await;
    assert_eq!(
        world.status().await.unwrap()["database"]["epoch"],
        epoch + 1,
        "the primary must stay on the node with free space"
    );
    small.clear().unwrap();
    let enough = |status: &Value| well(status) && line(status, &node)["disk"]["room"] == "enough";
    world.until("enough free space again", MINUTES, enough).await.unwrap();
    world.judge().await.unwrap();
}
