//! Measures how a backup of a large database affects the latency of 16 writers, then restores the backup into
//! a new cluster.

use crate::join::{BEFORE, at, fill, spread};
use crate::world::World;
use anyhow::{Context, Result, ensure};
use std::path::{Path, PathBuf};
use std::time::Instant;
use tokio::task::block_in_place;
use tokio::time::sleep;

pub(crate) async fn run(program: &Path, mib: u64, folder: Option<PathBuf>) -> Result<()> {
    let place = tempfile::Builder::new().prefix("elpis-backups").tempdir()?;
    let (to, key) = (place.path().join("to"), place.path().join("key"));
    std::fs::create_dir(&to)?;
    let (to, key) = (to.display().to_string(), key.display().to_string());
    let mut world = World::up(program, 1, folder)?;
    fill(&world, mib).await?;
    world.run(&["backup", "key", "--out", &key])?;
    world.write(1).await?;
    world.written_again(Instant::now(), BEFORE).await?;
    let begin = Instant::now();
    sleep(BEFORE).await;
    let before = world.writers.answers(begin, Instant::now());
    let begin = Instant::now();
    let made = block_in_place(|| world.json(&["backup", "now", "--to", &to]))?;
    let (took, during) = (begin.elapsed(), world.writers.answers(begin, Instant::now()));
    ensure!(made["verified"] == true, "the backup was not verified: {made}");
    ensure!(!before.is_empty() && !during.is_empty(), "no row was acknowledged");
    println!("before: {}", spread(&before));
    println!("backup: {}", spread(&during));
    let (p95, was) = (at(&during, 95), at(&before, 95));
    println!(
        "backup of {mib} MiB created and verified in {:.0} s; write p95 {:.1}x baseline; longest pause \
         {} ms",
        took.as_secs_f64(),
        p95 / was,
        world.writers.longest_pause(begin).as_millis()
    );
    drop(world);

    let id = made["id"].as_str().context("the backup has no ID")?;
    let new = World::up(program, 1, None)?;
    let begin = Instant::now();
    new.run(&["backup", "restore", id, "--from", &to, "--key", &key, "--yes"])?;
    println!(
        "restored into a new cluster and verified against the backup in {:.0} s",
        begin.elapsed().as_secs_f64()
    );
    ensure!(
        p95 <= 2.0 * was,
        "write latency more than doubled during the backup: p95 {p95:.1} ms, baseline {was:.1} ms"
    );
    Ok(())
}
