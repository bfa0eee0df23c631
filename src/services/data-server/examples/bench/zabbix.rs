//! Runs Debian's Zabbix server on the benchmark's database server. Zabbix is treated as a black box, and is
//! used only as its manual describes.

use crate::fake::query_number;
use crate::load::ReportGenerator;
use crate::network::{COUNTER_OID, TARGETS, Workload, address, spread};
use crate::process::{Process, database_socket};
use crate::reports::{AGENTS, MODULES};
use crate::seed::{DAY_S, INTERVAL_S};
use anyhow::{Result, anyhow, ensure};
use elpis_store::testdb::TestDb;
use elpis_test_devices::free_address;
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
const START_TIMEOUT: Duration = Duration::from_secs(60);
/// Shell wrapper that kills all Zabbix processes when the benchmark exits for any reason. Otherwise they
/// would wait for their database forever.
const WATCHDOG_SCRIPT: &str = r#"("$@"; kill -KILL 0) & trap '' TERM; read -r line; kill -KILL 0"#;
/// Number of rows per INSERT statement.
const ROWS_PER_INSERT: usize = 1_000;

/// Zabbix item types, with the numbers from the Zabbix manual.
const TRAPPER: u32 = 2;
const SIMPLE_CHECK: u32 = 3;
const ACTIVE_AGENT: u32 = 7;
const SNMP_AGENT: u32 = 20;

/// The Zabbix database, on a server with the same settings as that of Elpis.
pub(crate) struct Database {
    pub(crate) db: TestDb,
    socket: PathBuf,
    /// Keeps the server running.
    _elpis_db: TestDb,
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
    pub(crate) const DEFAULT: Processes = Processes { trappers: 5, pollers: 5, pingers: 1 };
}

/// A type of client that sends values to Zabbix, and the hosts that it reports for.
#[derive(Clone, Copy)]
pub(crate) struct Sender {
    /// Prefix of the host names.
    pub(crate) host_prefix: &'static str,
    /// Number of values per connection.
    pub(crate) values: u32,
    pub(crate) report: ReportGenerator,
    item_type: u32,
    first_id: u32,
}

impl Sender {
    /// Active agents, each of which sends its own host's values.
    pub(crate) const AGENTS: Sender = Sender {
        host_prefix: "bench",
        values: MODULES,
        report: agent_request,
        item_type: ACTIVE_AGENT,
        first_id: 200_000,
    };
    /// Bulk uploads, as when `zabbix_sender` sends a file.
    pub(crate) const BULK: Sender = Sender {
        host_prefix: "bulk",
        values: 250,
        report: bulk_request,
        item_type: TRAPPER,
        first_id: 300_000,
    };
}

/// A running Zabbix server.
pub(crate) struct Server {
    pub(crate) process: Process,
    pub(crate) address: SocketAddr,
    _dir: tempfile::TempDir,
}

pub(crate) fn ensure_installed() -> Result<()> {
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
    pub(crate) async fn create(elpis_db: TestDb) -> Result<Database> {
        let socket = database_socket(&elpis_db)?;
        let started = Instant::now();
        let create_sql = "CREATE DATABASE zabbix CHARACTER SET utf8mb4 COLLATE utf8mb4_bin";
        elpis_db.execute(create_sql).await.map_err(|e| anyhow!(e))?;
        for part in ["schema", "images", "data"] {
            let import_script = "{ zcat \"$1\"; echo 'COMMIT;'; } | mariadb --no-defaults --user=root --socket=\"$2\" \
                        --init-command='SET autocommit=0, sql_log_bin=0' zabbix";
            let file = format!("{SCHEMA}/{part}.sql.gz");
            let output = Command::new("sh")
                .args(["-c", import_script, "sh", &file])
                .arg(&socket)
                .stdin(Stdio::null())
                .output()?;
            let stderr = String::from_utf8_lossy(&output.stderr);
            ensure!(output.status.success() && stderr.is_empty(), "{file}: {stderr}");
        }
        println!("Zabbix tables created in {:.0} s", started.elapsed().as_secs_f64());
        Ok(Database { db: TestDb::existing("zabbix", socket.clone(), "root"), socket, _elpis_db: elpis_db })
    }

    /// Adds the hosts that `sender` reports for.
    pub(crate) async fn add_hosts(&self, sender: Sender) -> Result<()> {
        let hosts = (0..AGENTS).map(|agent| (format!("{}-{agent:04}", sender.host_prefix), None));
        let item = |_, module| Item {
            key: format!("metric.{module}"),
            item_type: sender.item_type,
            oid: String::new(),
        };
        self.insert_hosts(sender.first_id, hosts, MODULES, item).await
    }

    /// Replaces the history with a day of values for each item of `sender`, as many as an aged Elpis database has.
    pub(crate) async fn age(&self, sender: Sender) -> Result<()> {
        self.truncate_history().await?;
        let (first, per_item) = (sender.first_id, DAY_S / INTERVAL_S);
        let last = i64::from(AGENTS * MODULES) * per_item - 1;
        self.execute(&format!(
            "SET sql_log_bin=0; INSERT INTO history (itemid, clock, value, ns) SELECT {first} + seq DIV {per_item}, \
             UNIX_TIMESTAMP() - {DAY_S} + seq % {per_item} * {INTERVAL_S}, ROUND(RAND(1) * 100, 2), 0 FROM seq_0_to_{last}; \
             ANALYZE TABLE history"
        ))
        .await
    }

    /// Adds checks of the given type, each of which is due every second.
    pub(crate) async fn add_checks(&self, workload: Workload, port: u16) -> Result<()> {
        let hosts =
            (0..TARGETS).map(|target| (format!("{}-{target}", workload.name), Some((address(target), port))));
        let item = |target, number| {
            let ip = spread(target, number);
            let (key, item_type, oid) = match workload.name {
                "TCP" => (format!("net.tcp.service[tcp,{ip},{port}]"), SIMPLE_CHECK, String::new()),
                "ICMP" => (format!("icmpping[{ip},1]"), SIMPLE_CHECK, String::new()),
                _ => (format!("counter.{number}"), SNMP_AGENT, format!("{COUNTER_OID}.{number}")),
            };
            Item { key, item_type, oid }
        };
        // Derive the IDs from the type's name, so that the ID ranges of different types do not overlap.
        let first = 1_000_000 * u32::from(workload.name.as_bytes()[0]);
        self.insert_hosts(first, hosts, workload.modules_per_target, item).await
    }

    async fn insert_hosts(
        &self,
        first: u32,
        hosts: impl Iterator<Item = (String, Option<(String, u16)>)>,
        items_per_host: u32,
        item: impl Fn(u32, u32) -> Item,
    ) -> Result<()> {
        let (mut rows, mut names, mut interfaces, mut snmp) =
            (Vec::new(), Vec::new(), Vec::new(), Vec::new());
        for (number, (name, endpoint)) in (0..).zip(hosts) {
            let id = first + number;
            names.push(format!("({id},'{name}','{name}','{}',0,'')", name.to_uppercase()));
            let mut interface = "NULL".to_owned();
            for module in 0..items_per_host {
                let Item { key, item_type, oid } = item(number, module);
                if module == 0
                    && let Some((ip, port)) = &endpoint
                {
                    let is_snmp = item_type == SNMP_AGENT;
                    interfaces
                        .push(format!("({id},{id},1,{},1,'{ip}','','{port}')", if is_snmp { 2 } else { 1 }));
                    snmp.extend(is_snmp.then(|| format!("({id},2,1,'public')")));
                    interface = id.to_string();
                }
                // Reports carry floating-point values, and checks return integers.
                let (delay, value_type) = if endpoint.is_none() { ("1m", 0) } else { ("1s", 3) };
                let item = first + number * items_per_host + module;
                rows.push(format!(
                    "({item},{item_type},{id},{interface},'{key}','{key}','{delay}',{value_type},'{oid}','','','','')"
                ));
            }
        }
        let runtime = rows.iter().map(|row| format!("{})", row.split(',').next().unwrap_or("(0")));
        let runtime: Vec<String> = runtime.collect();
        for (table, rows) in [
            ("hosts (hostid,host,name,name_upper,status,description)", names),
            ("interface (interfaceid,hostid,main,type,useip,ip,dns,port)", interfaces),
            ("interface_snmp (interfaceid,version,bulk,community)", snmp),
            (
                "items (itemid,type,hostid,interfaceid,name,key_,delay,value_type,snmp_oid,params,description,posts,headers)",
                rows,
            ),
            ("item_rtdata (itemid)", runtime),
        ] {
            for rows in rows.chunks(ROWS_PER_INSERT) {
                self.execute(&format!("INSERT INTO {table} VALUES {}", rows.join(","))).await?;
            }
        }
        Ok(())
    }

    async fn execute(&self, sql: &str) -> Result<()> {
        self.db.execute(sql).await.map_err(|e| anyhow!(e.chars().take(2_000).collect::<String>()))
    }

    /// Counts the stored values.
    pub(crate) async fn count_values(&self) -> i64 {
        query_number(&self.db, "SELECT (SELECT COUNT(*) FROM history) + (SELECT COUNT(*) FROM history_uint)")
            .await
    }

    /// Counts the values of each host's last item that are newer than `since`. The query thus reads as many rows as the
    /// query for Elpis's reports.
    pub(crate) async fn count_last_item_values(&self, sender: Sender, since: i64) -> i64 {
        let items: Vec<String> =
            (1..=AGENTS).map(|host| (sender.first_id + host * MODULES - 1).to_string()).collect();
        // As a subquery, the list would read each item's whole history.
        let sql = format!(
            "SET STATEMENT in_predicate_conversion_threshold=0 FOR SELECT COUNT(*) FROM history WHERE itemid IN ({}) AND clock>{since}",
            items.join(",")
        );
        query_number(&self.db, &sql).await
    }

    pub(crate) async fn truncate_history(&self) -> Result<()> {
        self.execute("TRUNCATE history; TRUNCATE history_uint").await
    }

    /// Counts the checks that found their target down. Zabbix stores these as results too, but all targets
    /// are up, so they are failures.
    pub(crate) async fn count_failures(&self) -> i64 {
        query_number(&self.db, "SELECT COUNT(*) FROM history_uint WHERE value=0").await
    }

    /// Starts a server that monitors only the hosts whose names start with `host_prefix`.
    pub(crate) async fn start(&self, host_prefix: &str, processes: Processes) -> Result<Server> {
        // Status 3 marks templates, which must stay unchanged.
        let select_hosts =
            format!("UPDATE hosts SET status=IF(host LIKE '{host_prefix}-%',0,1) WHERE status IN (0,1)");
        self.execute(&select_hosts).await?;
        let dir = tempfile::Builder::new().prefix("elpis-zabbix").tempdir()?;
        let (dir_path, address) = (dir.path().display(), free_address());
        let settings = format!(
            "LogFile={dir_path}/log\nLogFileSize=0\nPidFile={dir_path}/pid\nSocketDir={dir_path}\nAllowRoot=1\n\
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
        let path = dir.path().join("conf");
        std::fs::write(&path, settings)?;
        let mut command = Command::new("sh");
        command.args(["-c", WATCHDOG_SCRIPT, "sh", SERVER, "--foreground", "--config"]).arg(&path);
        command.process_group(0).stdin(Stdio::piped()).stdout(Stdio::null());
        let mut process = Process::spawn(command)?;
        let started = Instant::now();
        loop {
            let log = std::fs::read_to_string(dir.path().join("log")).unwrap_or_default();
            if log.contains("server #0 started") {
                break;
            }
            let lines: Vec<&str> = log.lines().rev().take(5).collect();
            let has_failed = process.has_exited() || started.elapsed() > START_TIMEOUT;
            ensure!(
                !has_failed,
                "the Zabbix server failed to start; last log lines, newest first: {}",
                lines.join("; ")
            );
            sleep(Duration::from_millis(100)).await;
        }
        Ok(Server { process, address, _dir: dir })
    }
}

struct Item {
    key: String,
    item_type: u32,
    oid: String,
}

/// Returns the request that an active Zabbix agent sends for its 20 values, all of which change.
fn agent_request(number: u32) -> (String, Vec<u8>) {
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
fn bulk_request(number: u32) -> (String, Vec<u8>) {
    let item = |index: u32| {
        let (round, agent, module) = (index / MODULES / AGENTS, index / MODULES % AGENTS, index % MODULES);
        format!(
            "{{\"host\":\"bulk-{agent:04}\",\"key\":\"metric.{module}\",\"value\":\"{round}.{module:02}\"}}"
        )
    };
    let values = Sender::BULK.values;
    let items: Vec<String> = (number * values..(number + 1) * values).map(item).collect();
    (String::new(), format!("{{\"request\":\"sender data\",\"data\":[{}]}}", items.join(",")).into_bytes())
}
