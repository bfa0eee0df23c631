//! Runs Debian's Zabbix server on the benchmark's database server. Zabbix is treated as a black box, and is
//! used only as its manual describes.

use crate::fake::number;
use crate::load::Report;
use crate::network::{Kind, OBJECT, TARGETS, address, spread};
use crate::process::{Process, database_socket};
use crate::reports::{AGENTS, MODULES};
use crate::tentacle::free_address;
use anyhow::{Result, anyhow, ensure};
use elpis_store::testdb::TestDb;
use std::fmt::Write as _;
use std::net::SocketAddr;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};
use tokio::time::sleep;

const SERVER: &str = "/usr/sbin/zabbix_server";
const PING: &str = "/usr/bin/fping";
const SCHEMA: &str = "/usr/share/zabbix-server-mysql";
/// Timeout for the Zabbix server to start.
const START: Duration = Duration::from_secs(60);
/// Shell wrapper that kills all Zabbix processes when the benchmark exits for any reason. Otherwise they
/// would wait for their database forever.
const KEEPER: &str = r#"("$@"; kill -KILL 0) & trap '' TERM; read -r line; kill -KILL 0"#;
/// Number of rows per INSERT statement.
const ROWS: usize = 1_000;

/// Zabbix item types, with the numbers from the Zabbix manual.
const TRAPPER: u32 = 2;
const SIMPLE: u32 = 3;
const ACTIVE_AGENT: u32 = 7;
const SNMP_AGENT: u32 = 20;

/// The Zabbix database, on the same server as the Elpis databases.
pub(crate) struct Database {
    pub(crate) db: TestDb,
    socket: PathBuf,
}

/// Numbers of Zabbix processes that receive reports, poll and ping.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Processes {
    pub(crate) trappers: u32,
    pub(crate) pollers: u32,
    pub(crate) pingers: u32,
}

impl Processes {
    /// The Zabbix defaults.
    pub(crate) const USUAL: Processes = Processes { trappers: 5, pollers: 5, pingers: 1 };
}

/// A type of client that sends values to Zabbix, and the hosts that it reports for.
#[derive(Clone, Copy)]
pub(crate) struct Sender {
    /// Prefix of the host names.
    pub(crate) hosts: &'static str,
    /// Number of values per connection.
    pub(crate) values: u32,
    pub(crate) report: Report,
    way: u32,
    first_id: u32,
}

impl Sender {
    /// Active agents, each of which sends its own host's values.
    pub(crate) const AGENTS: Sender =
        Sender { hosts: "bench", values: MODULES, report: of_agent, way: ACTIVE_AGENT, first_id: 200_000 };
    /// Bulk uploads, as when `zabbix_sender` sends a file.
    pub(crate) const BULK: Sender =
        Sender { hosts: "bulk", values: 250, report: in_bulk, way: TRAPPER, first_id: 300_000 };
}

/// A running Zabbix server.
pub(crate) struct Server {
    pub(crate) process: Process,
    pub(crate) address: SocketAddr,
    _folder: tempfile::TempDir,
}

pub(crate) fn is_installed() -> Result<()> {
    ensure!(
        [SERVER, PING, &format!("{SCHEMA}/data.sql.gz")].iter().all(|path| Path::new(path).exists()),
        "the Zabbix server is not installed. Install it with `apt-get install --no-install-recommends \
         zabbix-server-mysql fping`. On a machine with systemd, run `systemctl mask zabbix-server` \
         first, because the benchmark starts its own server"
    );
    Ok(())
}

impl Database {
    /// Creates the Zabbix database and its tables on the same server as `elpis_db`.
    pub(crate) async fn make(beside: &TestDb) -> Result<Database> {
        let socket = database_socket(beside)?;
        let begin = Instant::now();
        let make = "CREATE DATABASE zabbix CHARACTER SET utf8mb4 COLLATE utf8mb4_bin";
        beside.execute(make).await.map_err(|e| anyhow!(e))?;
        for part in ["schema", "images", "data"] {
            let fill = "{ zcat \"$1\"; echo 'COMMIT;'; } | mariadb --no-defaults --user=root --socket=\"$2\" \
                        --init-command='SET autocommit=0, sql_log_bin=0' zabbix";
            let file = format!("{SCHEMA}/{part}.sql.gz");
            let done = Command::new("sh")
                .args(["-c", fill, "sh", &file])
                .arg(&socket)
                .stdin(Stdio::null())
                .output()?;
            let said = String::from_utf8_lossy(&done.stderr);
            ensure!(done.status.success() && said.is_empty(), "{file}: {said}");
        }
        println!("Zabbix tables created in {:.0} s", begin.elapsed().as_secs_f64());
        Ok(Database { db: TestDb::of("zabbix", socket.clone(), "root"), socket })
    }

    /// Adds the hosts that `sender` reports for.
    pub(crate) async fn add_hosts_of(&self, sender: Sender) -> Result<()> {
        let hosts = (0..AGENTS).map(|agent| (format!("{}-{agent:04}", sender.hosts), None));
        let item = |_, module| Item { key: format!("metric.{module}"), way: sender.way, oid: String::new() };
        self.add(sender.first_id, hosts, MODULES, item).await
    }

    /// Adds checks of the given type, each of which is due every second.
    pub(crate) async fn add_checks(&self, kind: Kind, port: u16) -> Result<()> {
        let hosts =
            (0..TARGETS).map(|target| (format!("{}-{target}", kind.name), Some((address(target), port))));
        let item = |target, number| {
            let to = spread(target, number);
            let (key, way, oid) = match kind.name {
                "TCP" => (format!("net.tcp.service[tcp,{to},{port}]"), SIMPLE, String::new()),
                "ICMP" => (format!("icmpping[{to},1]"), SIMPLE, String::new()),
                _ => (format!("counter.{number}"), SNMP_AGENT, format!("{OBJECT}.{number}")),
            };
            Item { key, way, oid }
        };
        // Derive the IDs from the type's name, so that the ID ranges of different types do not overlap.
        let first = 1_000_000 * u32::from(kind.name.as_bytes()[0]);
        self.add(first, hosts, kind.each, item).await
    }

    async fn add(
        &self,
        first: u32,
        hosts: impl Iterator<Item = (String, Option<(String, u16)>)>,
        each: u32,
        item: impl Fn(u32, u32) -> Item,
    ) -> Result<()> {
        let (mut rows, mut names, mut places, mut snmp) = (Vec::new(), Vec::new(), Vec::new(), Vec::new());
        for (number, (name, place)) in (0..).zip(hosts) {
            let id = first + number;
            names.push(format!("({id},'{name}','{name}','{}',0,'')", name.to_uppercase()));
            let mut interface = "NULL".to_owned();
            for module in 0..each {
                let Item { key, way, oid } = item(number, module);
                if module == 0
                    && let Some((ip, port)) = &place
                {
                    let is_snmp = way == SNMP_AGENT;
                    places
                        .push(format!("({id},{id},1,{},1,'{ip}','','{port}')", if is_snmp { 2 } else { 1 }));
                    snmp.extend(is_snmp.then(|| format!("({id},2,1,'public')")));
                    interface = id.to_string();
                }
                // Reports carry floating-point values, and checks return integers.
                let (delay, kind) = if place.is_none() { ("1m", 0) } else { ("1s", 3) };
                let item = first + number * each + module;
                rows.push(format!(
                    "({item},{way},{id},{interface},'{key}','{key}','{delay}',{kind},'{oid}','','','','')"
                ));
            }
        }
        let runtime = rows.iter().map(|row| format!("{})", row.split(',').next().unwrap_or("(0")));
        let runtime: Vec<String> = runtime.collect();
        for (table, rows) in [
            ("hosts (hostid,host,name,name_upper,status,description)", names),
            ("interface (interfaceid,hostid,main,type,useip,ip,dns,port)", places),
            ("interface_snmp (interfaceid,version,bulk,community)", snmp),
            (
                "items (itemid,type,hostid,interfaceid,name,key_,delay,value_type,snmp_oid,params,description,posts,headers)",
                rows,
            ),
            ("item_rtdata (itemid)", runtime),
        ] {
            for rows in rows.chunks(ROWS) {
                self.run(&format!("INSERT INTO {table} VALUES {}", rows.join(","))).await?;
            }
        }
        Ok(())
    }

    async fn run(&self, sql: &str) -> Result<()> {
        self.db.execute(sql).await.map_err(|e| anyhow!(e.chars().take(2_000).collect::<String>()))
    }

    /// Counts the stored values.
    pub(crate) async fn values(&self) -> i64 {
        number(&self.db, "SELECT (SELECT COUNT(*) FROM history) + (SELECT COUNT(*) FROM history_uint)").await
    }

    /// Counts the stored values of each host's last item. The query thus counts as many rows as the query for
    /// Elpis's reports.
    pub(crate) async fn last_values(&self, sender: Sender) -> i64 {
        let (first, last) = (sender.first_id + MODULES - 1, sender.first_id + AGENTS * MODULES);
        let items = format!("seq_{first}_to_{last}_step_{MODULES}");
        number(&self.db, &format!("SELECT COUNT(*) FROM {items} STRAIGHT_JOIN history ON itemid=seq")).await
    }

    pub(crate) async fn forget_values(&self) -> Result<()> {
        self.run("TRUNCATE history; TRUNCATE history_uint").await
    }

    /// Counts the checks that found their target down. Zabbix stores these as results too, but all targets
    /// are up, so they are failures.
    pub(crate) async fn failed(&self) -> i64 {
        number(&self.db, "SELECT COUNT(*) FROM history_uint WHERE value=0").await
    }

    /// Starts a server with an empty history that monitors only the hosts whose names start with
    /// `host_prefix`.
    pub(crate) async fn start(&self, hosts: &str, processes: Processes) -> Result<Server> {
        self.forget_values().await?;
        // Status 3 marks templates, which must stay unchanged.
        let known = format!("UPDATE hosts SET status=IF(host LIKE '{hosts}-%',0,1) WHERE status IN (0,1)");
        self.run(&known).await?;
        let folder = tempfile::Builder::new().prefix("elpis-zabbix").tempdir()?;
        let (place, address) = (folder.path().display(), free_address());
        let settings = format!(
            "LogFile={place}/log\nLogFileSize=0\nPidFile={place}/pid\nSocketDir={place}\nAllowRoot=1\n\
             ListenIP={}\nListenPort={}\nDBHost=localhost\nDBSocket={}\nDBName=zabbix\nDBUser=root\n\
             AllowUnsupportedDBVersions=1\nFpingLocation={PING}\nFping6Location=\n\
             CacheSize=512M\nHistoryCacheSize=128M\nHistoryIndexCacheSize=64M\nTrendCacheSize=128M\nValueCacheSize=64M\n\
             StartTrappers={}\nStartPollers={}\nStartPingers={}\n",
            address.ip(),
            address.port(),
            self.socket.display(),
            processes.trappers,
            processes.pollers,
            processes.pingers
        );
        let path = folder.path().join("conf");
        std::fs::write(&path, settings)?;
        let mut command = Command::new("sh");
        command.args(["-c", KEEPER, "sh", SERVER, "--foreground", "--config"]).arg(&path);
        command.process_group(0).stdin(Stdio::piped()).stdout(Stdio::null());
        let mut process = Process::of(command)?;
        let begin = Instant::now();
        loop {
            let log = std::fs::read_to_string(folder.path().join("log")).unwrap_or_default();
            if log.contains("server #0 started") {
                break;
            }
            let lines: Vec<&str> = log.lines().rev().take(5).collect();
            let is_late = process.has_ended() || begin.elapsed() > START;
            ensure!(
                !is_late,
                "the Zabbix server failed to start; last log lines, newest first: {}",
                lines.join("; ")
            );
            sleep(Duration::from_millis(100)).await;
        }
        Ok(Server { process, address, _folder: folder })
    }
}

struct Item {
    key: String,
    way: u32,
    oid: String,
}

/// Returns the request that an active Zabbix agent sends for its 20 values, all of which change.
fn of_agent(number: u32) -> (String, Vec<u8>) {
    let (agent, round) = (number % AGENTS, number / AGENTS);
    let now = jiff::Timestamp::now();
    let (clock, ns) = (now.as_second(), now.subsec_nanosecond());
    // The server accepts each ID only once per session.
    let mut text = format!("{{\"request\":\"agent data\",\"session\":\"{agent:032x}\",\"data\":[");
    for module in 0..MODULES {
        let (comma, id) = (if module > 0 { "," } else { "" }, round * MODULES + module + 1);
        let _ = write!(
            text,
            "{comma}{{\"host\":\"bench-{agent:04}\",\"key\":\"metric.{module}\",\"value\":\"{round}.{module:02}\",\"id\":{id},\
             \"clock\":{clock},\"ns\":{ns}}}"
        );
    }
    let _ = write!(text, "],\"clock\":{clock},\"ns\":{ns}}}");
    (String::new(), text.into_bytes())
}

/// Returns a bulk request with the next values, going through all hosts in order. All values change.
fn in_bulk(number: u32) -> (String, Vec<u8>) {
    let item = |place: u32| {
        let (round, agent, module) = (place / MODULES / AGENTS, place / MODULES % AGENTS, place % MODULES);
        format!(
            "{{\"host\":\"bulk-{agent:04}\",\"key\":\"metric.{module}\",\"value\":\"{round}.{module:02}\"}}"
        )
    };
    let values = Sender::BULK.values;
    let items: Vec<String> = (number * values..(number + 1) * values).map(item).collect();
    (String::new(), format!("{{\"request\":\"sender data\",\"data\":[{}]}}", items.join(",")).into_bytes())
}
