//! `elpis dev up`: creates a development cluster in an empty directory, or restarts a stopped one.

use super::layout::{Layout, NodePorts, Ports, local};
use super::{control, mariadb, process, supervisor, tail};
use crate::cli::Up;
use crate::commands::cluster as orders;
use crate::locate::Cluster;
use crate::output;
use anyhow::{Context, Result, bail};
use elpis_node_api::Method;
use nix::sys::signal::Signal;
use serde_json::{Value, json};
use std::fs::{self, OpenOptions};
use std::process::Stdio;
use std::time::{Duration, Instant};
use tokio::time::sleep;

const FIRST_NODES: usize = 3;
const LOOK: Duration = Duration::from_millis(50);
/// Startup timeouts for MariaDB and for a node daemon.
const DATABASE: Duration = Duration::from_secs(30);
const AGENT: Duration = Duration::from_secs(20);

/// Prints progress messages, prefixed with the elapsed seconds.
pub(crate) struct Steps {
    begin: Instant,
}

impl Steps {
    pub(crate) fn begin() -> Steps {
        Steps { begin: Instant::now() }
    }

    pub(crate) fn say(&self, text: &str) {
        output::line(&format!("{:6.1} s  {text}", self.begin.elapsed().as_secs_f32()));
    }
}

pub(crate) fn up(layout: &Layout, options: &Up) -> Result<()> {
    let runtime = crate::run::small_runtime()?;
    let running = layout.is_made() && control::is_up(layout)?;
    let ports = match bring_up(layout, options, &Steps::begin(), &runtime) {
        Err(e) if !running && layout.is_made() => {
            control::down(layout)?;
            return Err(e);
        }
        done => done?,
    };
    goodbye(layout, &ports, options.detach);
    if options.detach {
        return Ok(());
    }
    runtime.block_on(stay(layout))?;
    control::down(layout)
}

/// Starts the cluster and waits until it is ready. Processes that are already running are reused.
pub(crate) fn bring_up(
    layout: &Layout,
    options: &Up,
    steps: &Steps,
    runtime: &tokio::runtime::Runtime,
) -> Result<Ports> {
    let fresh = !layout.is_made();
    let asked = options.nodes.map_or(if fresh { FIRST_NODES } else { 0 }, usize::from);
    let running = !fresh && control::is_up(layout)?;
    if !fresh && !running {
        control::end_orphans(layout)?;
    }
    if !running {
        steps.say(if fresh { "creating the cluster directory" } else { "starting the existing cluster" });
        if fresh {
            layout.choose_database(!options.one_database)?;
        }
        if !layout.is_managed() {
            mariadb::prepare(layout)?;
        }
    }
    let ports = layout.provide_ports(asked)?;
    if options.feed {
        fs::write(layout.feed_mark(), "").context("cannot enable the metrics feed")?;
    } else if !running {
        let _ = fs::remove_file(layout.feed_mark());
    }
    if !running {
        check_ports(&ports)?;
        start_supervisor(layout)?;
    }
    if !ports.managed {
        mariadb::wait_ready(layout, DATABASE)?;
        steps.say("MariaDB is up (a single external server, so the database is not highly available)");
    }
    runtime.block_on(form(layout, &ports, steps, Duration::from_secs(options.within.into())))?;
    Ok(ports)
}

/// Fails before anything starts if another program took one of the ports while the cluster was down.
fn check_ports(ports: &Ports) -> Result<()> {
    for node in &ports.nodes {
        for (what, port) in [
            ("cluster", node.cluster),
            ("spool", node.spool),
            ("Tentacle", node.tentacle),
            ("console", node.console),
            ("database proxy", node.gate),
        ] {
            if let Err(e) = std::net::TcpListener::bind(local(port)) {
                bail!(
                    "cannot use the {what} port of {} ({}): {e}; find the process that uses it with \
                     `ss -ltnp` and stop it, or create a new cluster with another --dir",
                    node.name,
                    local(port)
                );
            }
        }
    }
    Ok(())
}

fn start_supervisor(layout: &Layout) -> Result<()> {
    let path = control::supervisor_log(layout);
    let log = OpenOptions::new().create(true).append(true).open(&path);
    let log = log.with_context(|| format!("cannot open {}", path.display()))?;
    let mut child = std::process::Command::new(supervisor::own_program()?)
        .args(["dev", "supervise", "--dir"])
        .arg(layout.path(""))
        .stdin(Stdio::null())
        .stdout(log.try_clone()?)
        .stderr(log)
        .spawn()
        .context("cannot start the supervisor")?;
    let begin = Instant::now();
    while process::find(&supervisor::pid_file(layout), &layout.path("")).is_none() {
        if let Some(status) = child.try_wait()? {
            bail!("the supervisor exited ({status}):\n{}", tail(&path, 5));
        }
        if begin.elapsed() > AGENT {
            bail!("the supervisor did not start; see {}", path.display());
        }
        std::thread::sleep(LOOK);
    }
    Ok(())
}

/// Creates the database schema, initializes the cluster on the first node, joins the other nodes and waits
/// for the services.
async fn form(layout: &Layout, ports: &Ports, steps: &Steps, within: Duration) -> Result<()> {
    let wanted: Vec<&NodePorts> =
        ports.nodes.iter().filter(|node| !layout.down_mark(&node.name).exists()).collect();
    if !ports.managed {
        let password = layout.database_password()?;
        crate::commands::database::migrate(&mariadb::url(layout), mariadb::USER, password).await?;
        steps.say("the database schema is up to date");
    }
    for (index, node) in wanted.iter().enumerate() {
        let state = wait_agent(layout, node).await?;
        if state == "no-cluster" {
            if index == 0 && !ports.nodes.iter().any(|n| layout.member_mark(&n.name).exists()) {
                init(layout, node).await?;
                steps.say(&format!("{} formed the cluster", node.name));
            } else {
                join(layout, ports, node).await?;
                steps.say(&format!("{} joined", node.name));
            }
        }
        fs::write(layout.member_mark(&node.name), "")?;
    }
    wait_ready(layout, &wanted, steps, within).await
}

async fn wait_agent(layout: &Layout, node: &NodePorts) -> Result<String> {
    let asked = Cluster::of(layout.clone(), Some(node.name.clone()));
    let begin = Instant::now();
    loop {
        match asked.node(Method::GET, "/v1/status", None).await {
            Ok(status) if status["state"] != "joining" => {
                return Ok(status["state"].as_str().unwrap_or("member").to_owned());
            }
            Ok(_) if begin.elapsed() > AGENT => bail!("{} did not finish joining", node.name),
            Err(e) if begin.elapsed() > AGENT => {
                let log = layout.node(&node.name).join("log/node.log");
                bail!(
                    "the node daemon of {} is not responding: {e:#}; last lines of {}:\n{}",
                    node.name,
                    log.display(),
                    tail(&log, 5)
                );
            }
            _ => sleep(LOOK).await,
        }
    }
}

async fn init(layout: &Layout, node: &NodePorts) -> Result<()> {
    let password = layout.database_password()?;
    let body = if layout.is_managed() {
        json!({ "name": "dev", "managed": { "password": password } })
    } else {
        let database = json!({ "url": mariadb::url(layout), "user": mariadb::USER, "password": password });
        json!({ "name": "dev", "database": database })
    };
    let first = Cluster::of(layout.clone(), Some(node.name.clone()));
    first.node(Method::POST, "/v1/cluster/init", Some(&body)).await?;
    Ok(())
}

async fn join(layout: &Layout, ports: &Ports, node: &NodePorts) -> Result<()> {
    let member = ports
        .nodes
        .iter()
        .find(|n| layout.member_mark(&n.name).exists())
        .context("there is no cluster member to join through")?;
    let member = Cluster::of(layout.clone(), Some(member.name.clone()));
    let offer = patient(&member, Method::POST, "/v1/cluster/add-node", &json!({})).await?;
    let joiner = Cluster::of(layout.clone(), Some(node.name.clone()));
    let body = json!({ "address": offer["address"], "words": offer["words"] });
    joiner.node(Method::POST, "/v1/cluster/join", Some(&body)).await?;
    orders::follow_join(&joiner, |_, _| {}).await.with_context(|| format!("{} could not join", node.name))
}

/// Sends a request, and retries on errors because the cluster rejects it while there is no master.
async fn patient(cluster: &Cluster, method: Method, path: &str, body: &Value) -> Result<Value> {
    let begin = Instant::now();
    loop {
        match cluster.node(method.clone(), path, Some(body)).await {
            Err(e) if begin.elapsed() > AGENT => return Err(e),
            Err(_) => sleep(LOOK * 4).await,
            done => return done,
        }
    }
}

/// Waits until all shards are owned and every service of every node is up.
async fn wait_ready(layout: &Layout, wanted: &[&NodePorts], steps: &Steps, within: Duration) -> Result<()> {
    let cluster = Cluster::of(layout.clone(), None);
    let begin = Instant::now();
    let mut last = String::new();
    loop {
        let missing = match cluster.node(Method::GET, "/v1/status", None).await {
            Ok(status) => missing(&status, wanted),
            Err(e) => Some(format!("{e:#}")),
        };
        let missing = match missing {
            None => silent(layout, wanted).await,
            missing => missing,
        };
        let Some(missing) = missing else { break };
        if begin.elapsed() > within {
            bail!(
                "the cluster is not ready after {} s: {missing}; logs: {}/n*/log",
                within.as_secs(),
                layout.dir.display()
            );
        }
        if missing != last && begin.elapsed() > Duration::from_secs(2) {
            steps.say(&format!("waiting: {missing}"));
            last = missing;
        }
        sleep(LOOK * 2).await;
    }
    steps.say("all shards have an owner, all services are up, and all APIs respond");
    Ok(())
}

/// Returns the error of the first node whose API cannot query the database yet. Reporting the cluster as
/// ready before then would let the user's first request fail.
async fn silent(layout: &Layout, wanted: &[&NodePorts]) -> Option<String> {
    for node in wanted {
        let asked = Cluster::of(layout.clone(), Some(node.name.clone()));
        if let Err(e) = asked.api(Method::GET, "/api/v1/agents", None).await {
            return Some(format!("API of {}: {e:#}", node.name));
        }
    }
    None
}

/// Returns the first reason why the cluster is not ready, or `None` if it is.
fn missing(status: &Value, wanted: &[&NodePorts]) -> Option<String> {
    let (owned, total) = (status["shards"]["owned"].as_u64(), status["shards"]["total"].as_u64());
    if status["master"].is_null() {
        return Some("no master yet".into());
    }
    if owned != total || owned.is_none() {
        return Some(format!("{} of {} shards have an owner", owned.unwrap_or(0), total.unwrap_or(0)));
    }
    let database = &status["database"];
    if database["ready"] != true {
        return Some("the database has no schema yet".into());
    }
    let nodes = status["nodes"].as_array().cloned().unwrap_or_default();
    if !database["primary"].is_null() && wanted.len() > 1 && database["mode"] != "sync" {
        return Some("the database has no replica yet".into());
    }
    for node in wanted {
        let Some(seen) = nodes.iter().find(|n| n["name"] == node.name.as_str()) else {
            return Some(format!("{} is not in the cluster yet", node.name));
        };
        // A primary and two semi-synchronous replicas are enough. Further replicas may catch up later.
        let copies = seen["database"]["in_s"] == true || seen["database"]["main"] == "primary";
        let enough = database["ack_set"].as_array().is_some_and(|set| set.len() >= 2);
        if seen["database"].is_object() && !copies && !enough {
            return Some(format!("{} has no complete database replica yet", node.name));
        }
        for (service, state) in seen["services"].as_object().into_iter().flatten() {
            if state != "up" {
                return Some(format!(
                    "{service} on {} is {}",
                    node.name,
                    state.as_str().unwrap_or("unknown")
                ));
            }
        }
    }
    None
}

fn goodbye(layout: &Layout, ports: &Ports, detach: bool) {
    let dir = layout.dir.display();
    let mut text = String::from("\n");
    for node in &ports.nodes {
        text.push_str(&format!("  console on {}  https://{}/\n", node.name, local(node.console)));
    }
    if layout.path("admin.password").is_file() {
        text.push_str(&format!("  sign in as admin; the password is in {dir}/admin.password\n"));
    }
    text.push_str(&format!(
        "\n  next:  elpis --dir {dir} cluster status --watch\n         elpis --dir {dir} check add \"tcp {}\"\n         \
         elpis --dir {dir} dev kill n1\n  stop:  ",
        local(ports.sink)
    ));
    text.push_str(&if detach { format!("elpis --dir {dir} dev down\n") } else { "Ctrl-C\n".to_owned() });
    output::print(&text);
}

/// Waits for Ctrl-C, SIGTERM or the exit of the supervisor.
async fn stay(layout: &Layout) -> Result<()> {
    use tokio::signal::unix::{SignalKind, signal};
    let (mut interrupt, mut terminate) = (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
    loop {
        tokio::select! {
            _ = interrupt.recv() => break,
            _ = terminate.recv() => break,
            () = sleep(LOOK * 10) => {}
        }
        if process::find(&supervisor::pid_file(layout), &layout.path("")).is_none() {
            output::line("the cluster was stopped by another process");
            return Ok(());
        }
    }
    output::line(&format!("{}: stopping", Signal::SIGINT));
    Ok(())
}
