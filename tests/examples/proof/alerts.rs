//! Fires alerts while the master, the worker, the data server or the primary database is killed. Each alert
//! has its own agent, so a recording SMTP server and webhook receiver can count the notifications per alert.

use crate::dev::Dev;
use crate::faults;
use crate::recorder::{Manner, Recorder};
use crate::report::{Report, percentile};
use crate::sender::deliver;
use anyhow::{Context, Result, ensure};
use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::{Duration, Instant};
use tokio::time::sleep;

/// Load of the fault-free latency test: alerts per second, and duration in seconds.
const QUICK: (u32, u32) = (100, 20);
/// Maximum wait for the agents of the latency test to be created.
const MAKE: Duration = Duration::from_secs(300);
const MADE: &str = "SELECT COUNT(*) FROM tagent_status s JOIN tagent a ON a.id_agent=s.id_agent \
    WHERE a.name LIKE 'quick-%' AND s.status=0 AND s.utimestamp>0";
/// Interval between alerts during fault injection.
const PAUSE: Duration = Duration::from_millis(100);
/// Maximum wait for all notifications after the last fault. The longest retry delay after a failure is one
/// minute.
const ARRIVED: Duration = Duration::from_secs(150);

fn file(agent: &str, number: u32, value: u32) -> (String, String) {
    let module = "<type>generic_data</type><min_critical>90</min_critical>";
    let content = format!(
        "<agent_data agent_name='{agent}' interval='3600'><module><name>disk</name><data>{value}</data>{module}</module></agent_data>"
    );
    (format!("{agent}.{number}.data"), content)
}

struct World {
    dev: Dev,
    servers: Vec<SocketAddr>,
    relay: Recorder,
    web: Recorder,
}

impl World {
    fn new(program: &std::path::Path) -> Result<World> {
        let dev = Dev::up(program, 3, true)?;
        let (relay, web) = (Recorder::mail(Manner::Kind), Recorder::web());
        let (to, hook) =
            (format!("smtp://127.0.0.1:{}", relay.port), format!("http://127.0.0.1:{}/told", web.port));
        dev.run(&["alert", "setup", "--mail", "kim@example.org", "--relay", &to, "--webhook", &hook])?;
        // Send each alert immediately and without grouping, so that notifications can be counted per alert.
        let alone = ["--gather", "0", "--values-in-a-row", "1", "--recovery", "no"];
        dev.run(&[&["alert", "rule", "set", "Critical"], &alone[..]].concat())?;
        let env = dev.env()?;
        let servers = (1..=3)
            .map(|node| {
                Ok(env
                    .get(&format!("ELPIS_TENTACLE_{node}"))
                    .context("`elpis dev env` reports no Tentacle address")?
                    .parse()?)
            })
            .collect::<Result<_>>()?;
        Ok(World { dev, servers, relay, web })
    }

    /// Counts the recorded notifications per agent, as (unmarked, marked as a possible repeat).
    fn told(kept: &[String], marked: &str) -> HashMap<String, (u32, u32)> {
        let mut told: HashMap<String, (u32, u32)> = HashMap::new();
        for text in kept {
            let name =
                text.split(|c: char| !c.is_ascii_alphanumeric() && c != '-').find(|word| is_ours(word));
            let Some(name) = name else { continue };
            let counts = told.entry(name.to_owned()).or_default();
            if text.contains(marked) { counts.1 += 1 } else { counts.0 += 1 }
        }
        told
    }

    /// Waits until both receivers have a notification for every agent, or until the timeout. Returns the
    /// counts for email and webhook.
    async fn arrived(&self, agents: &[String]) -> [HashMap<String, (u32, u32)>; 2] {
        let begin = Instant::now();
        loop {
            let mail = World::told(&self.relay.kept(), "X-Elpis-Repeat");
            let web = World::told(&self.web.kept(), "\"possible_repeat\":true");
            let all = agents.iter().all(|agent| mail.contains_key(agent) && web.contains_key(agent));
            if all || begin.elapsed() > ARRIVED {
                return [mail, web];
            }
            sleep(Duration::from_millis(500)).await;
        }
    }
}

fn is_ours(word: &str) -> bool {
    (word.starts_with("quick-") || word.starts_with("fault-")) && word.len() == 12
}

pub(crate) async fn run(program: &std::path::Path, kills: u32, report: &mut Report) -> Result<()> {
    let world = World::new(program)?;
    quick(&world, report).await?;
    faults(&world, kills, report).await
}

/// Measures notification latency without faults.
async fn quick(world: &World, report: &mut Report) -> Result<()> {
    let (rate, seconds) = QUICK;
    let agents: Vec<String> = (0..rate * seconds).map(|number| format!("quick-{number:06}")).collect();
    let send = async |number, value, pause| {
        let (servers, names) = (world.servers.clone(), agents.clone());
        tokio::task::spawn_blocking(move || all(&servers, &names, number, value, pause)).await?
    };
    send(0, 1, Duration::ZERO).await?;
    // Wait until all agents exist and are healthy, because creating them takes longer than sending their
    // notifications.
    let pool = world.dev.database().await?;
    let begin = Instant::now();
    while sqlx::query_scalar::<_, i64>(MADE).fetch_one(&pool).await? < i64::from(rate * seconds) {
        ensure!(begin.elapsed() < MAKE, "{} agents were not created within {MAKE:?}", agents.len());
        sleep(Duration::from_millis(200)).await;
    }
    let took = send(1, 95, Duration::from_secs(1) / rate).await?;
    let [mail, web] = world.arrived(&agents).await;
    let took_ms: Vec<(i64, i64)> = sqlx::query_as(
        "SELECT sent_ms-queued_ms, tried_ms-queued_ms FROM tmessage WHERE state='sent' AND kind='fired'",
    )
    .fetch_all(&pool)
    .await?;
    let took_s: Vec<f64> = took_ms.iter().map(|(ms, _)| *ms as f64 / 1000.0).collect();
    let waited_s: Vec<f64> = took_ms.iter().map(|(_, ms)| *ms as f64 / 1000.0).collect();
    let missing =
        agents.iter().filter(|agent| !mail.contains_key(*agent) || !web.contains_key(*agent)).count();
    let p95 = percentile(&took_s, 95.0);
    report.row(
        format!(
            "{:.0} alerts per second, two notifications each: latency from state change to receiver",
            agents.len() as f64 / took.as_secs_f64()
        ),
        "p95 2 s",
        format!(
            "p50 {:.2}, p95 {p95:.2}, max {:.2} s, including a queue time of p95 {:.2} s; {missing} of \
             {} not notified",
            percentile(&took_s, 50.0),
            percentile(&took_s, 100.0),
            percentile(&waited_s, 95.0),
            agents.len()
        ),
        p95 <= 2.0 && missing == 0,
    );
    Ok(())
}

/// Sends one value for each agent from several threads, with `pause` between reports overall. Returns the
/// elapsed time.
fn all(
    servers: &[SocketAddr],
    names: &[String],
    number: u32,
    value: u32,
    pause: Duration,
) -> Result<Duration> {
    const SENDERS: u32 = 8;
    let begin = Instant::now();
    std::thread::scope(|scope| {
        let part = |sender: u32| {
            for (at, name) in (0u32..).zip(names).filter(|(at, _)| at % SENDERS == sender) {
                std::thread::sleep((pause * at).saturating_sub(begin.elapsed()));
                let (file, content) = file(name, number, value);
                deliver(servers, at as usize, &file, &content)?;
            }
            anyhow::Ok(())
        };
        let senders: Vec<_> = (0..SENDERS).map(|sender| scope.spawn(move || part(sender))).collect();
        senders
            .into_iter()
            .try_for_each(|sender| sender.join().map_err(|_| anyhow::anyhow!("a sender panicked"))?)
    })?;
    Ok(begin.elapsed())
}

async fn faults(world: &World, kills: u32, report: &mut Report) -> Result<()> {
    let (enough, fired) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicU32::new(0)));
    let (servers, stop, count) = (world.servers.clone(), enough.clone(), fired.clone());
    let sending = tokio::task::spawn_blocking(move || -> Result<()> {
        while !stop.load(Ordering::Relaxed) {
            let number = count.load(Ordering::Relaxed);
            let (name, content) = file(&format!("fault-{number:06}"), 0, 95);
            deliver(&servers, number as usize, &name, &content)?;
            count.fetch_add(1, Ordering::Relaxed);
            std::thread::sleep(PAUSE);
        }
        Ok(())
    });
    let begin = Instant::now();
    for number in 0..kills {
        let what = one(&world.dev, number).await?;
        println!(
            "{number:4} {what}, {} fired, {:.0} s",
            fired.load(Ordering::Relaxed),
            begin.elapsed().as_secs_f32()
        );
    }
    enough.store(true, Ordering::Relaxed);
    sending.await??;
    let agents: Vec<String> =
        (0..fired.load(Ordering::Relaxed)).map(|number| format!("fault-{number:06}")).collect();
    let both = world.arrived(&agents).await;
    for (by, told) in ["mail", "web"].into_iter().zip(both) {
        let of = |agent: &String| told.get(agent).copied().unwrap_or_default();
        let missing: Vec<&String> = agents.iter().filter(|agent| of(agent) == (0, 0)).collect();
        let twice = agents.iter().filter(|agent| of(agent).0 > 1).count();
        let marked: u32 = agents.iter().map(|agent| of(agent).1).sum();
        let duplicates: u32 = agents.iter().map(|agent| (of(agent).0 + of(agent).1).saturating_sub(1)).sum();
        if let Some(first) = missing.first() {
            println!("      first alert without a notification by {by}: {first}");
        }
        report.row(
            format!(
                "{kills} kills of master, worker, data server and primary while alerts fire: \
                 notifications by {by}"
            ),
            "0 lost, 0 unmarked duplicates",
            format!(
                "{} of {} lost; {duplicates} duplicates, {twice} of them unmarked; {marked} marked as a possible repeat",
                missing.len(),
                agents.len()
            ),
            missing.is_empty() && twice == 0,
        );
    }
    Ok(())
}

/// Kills one component on the alerting path and waits until the cluster has recovered. Returns a description
/// of what was killed.
async fn one(dev: &Dev, number: u32) -> Result<String> {
    let status = dev.status("").await?;
    match number % 4 {
        0 => faults::node(dev, &status["master"]).await,
        1 => faults::node(dev, &status["database"]["primary"]).await,
        2 => faults::server(dev, &status["jobs"]["alerts"], "worker").await,
        _ => faults::server(dev, &status["jobs"]["alerts"], "data-server").await,
    }
}
