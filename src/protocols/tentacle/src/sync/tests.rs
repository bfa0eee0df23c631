use super::*;
use crate::audit::AuditDestination;
use crate::files::{FileSettings, Filters};
use crate::standalone::{Mode, StandaloneConfig, StandaloneServer};
use parking_lot::Mutex;
use std::path::Path;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

async fn start(directory: &Path, allows_list_and_move: bool, password: Option<&str>) -> ClientConfig {
    let (directory, filters) = (directory.to_owned(), Filters::default());
    let config = StandaloneConfig {
        mode: Mode::Store(FileSettings {
            directory,
            filters,
            overwrite: true,
            quota: 1 << 30,
            max_download_size: 1 << 30,
        }),
        limits: Limits { allows_list_and_move, ..Limits::default() },
        max_connections: 100,
        password: password.map(str::to_owned),
        tls: None,
        allowed_networks: Vec::new(),
        cluster_networks: Vec::new(),
        audit_log: AuditDestination::File("/dev/null".into()),
    };
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(StandaloneServer::open(config).unwrap().run(vec![listener], CancellationToken::new()));
    ClientConfig::new(address, Duration::from_secs(20))
}

/// Stores in memory. `on_store` decides the outcome, and may change the remote's files in between.
struct Sink<F> {
    stored: Mutex<Vec<(String, String)>>,
    on_store: F,
}

fn sink<F: Fn(&FetchedFile) -> StoreOutcome + Sync>(on_store: F) -> Sink<F> {
    Sink { stored: Mutex::default(), on_store }
}

impl<F: Fn(&FetchedFile) -> StoreOutcome + Sync> ReportSink for Sink<F> {
    fn timestamp(&self, name: &str) -> Option<u128> {
        name.strip_suffix(".data")?.rsplit_once('.')?.1.parse().ok()
    }

    fn is_complete(&self, content: &[u8]) -> bool {
        content.ends_with(b">")
    }

    async fn store(&self, _: IpAddr, files: &[FetchedFile]) -> io::Result<Vec<StoreOutcome>> {
        let store = |file: &FetchedFile| {
            let outcome = (self.on_store)(file);
            if outcome == StoreOutcome::Stored {
                self.stored
                    .lock()
                    .push((file.name.clone(), String::from_utf8(file.content.clone()).unwrap()));
            }
            outcome
        };
        Ok(files.iter().map(store).collect())
    }

    fn report_progress(&self, _: Progress<'_>) {}
}

fn names(directory: &Path) -> Vec<String> {
    let mut names: Vec<_> = std::fs::read_dir(directory)
        .unwrap()
        .map(|one| one.unwrap().file_name().into_string().unwrap())
        .collect();
    names.sort();
    names
}

#[tokio::test]
async fn drains_in_order_past_files_that_cannot_be_fetched() {
    let dir = tempfile::tempdir().unwrap();
    let expected: Vec<_> =
        (5..400).map(|time| (format!("agent-{}.{time}.data", time % 7), format!("<{time}>"))).collect();
    let odd = [
        ("huge.1.data", "x".repeat(2_000_001)),
        ("empty.2.data", String::new()),
        ("growing.3.data", "<".into()),
        ("a.conf", ">".into()),
    ];
    for (name, content) in expected.iter().map(|(name, content)| (name.as_str(), content.clone())).chain(odd)
    {
        std::fs::write(dir.path().join(name), content).unwrap();
    }
    std::fs::create_dir(dir.path().join("directory.4.data")).unwrap();
    let (mut poller, sink) =
        (Poller::new(start(dir.path(), true, None).await), sink(|_| StoreOutcome::Stored));
    assert_eq!(poller.poll(&sink).await.unwrap(), expected.len());
    assert_eq!(*sink.stored.lock(), expected);
    assert_eq!(poller.stuck_files().map(|(name, _)| name).collect::<Vec<_>>(), ["huge.1.data"]);
    // The server deletes a file just after sending it.
    while names(dir.path()).len() > 5 {
        tokio::task::yield_now().await;
    }
    assert_eq!(
        names(dir.path()),
        ["a.conf", "directory.4.data", "empty.2.data", "growing.3.data", "huge.1.data"]
    );
}

#[tokio::test]
async fn loses_nothing_that_changes_between_fetch_and_removal() {
    let dir = tempfile::tempdir().unwrap();
    let write = |name: &str, content: &str| std::fs::write(dir.path().join(name), content).unwrap();
    write("grows.1.data", "<a>");
    write("replaced.2.data", "<a>");
    let sink = sink(|file| {
        match (file.name.as_str(), file.content.as_slice()) {
            ("grows.1.data", b"<a>") => write(&file.name, "<a><b>"),
            ("replaced.2.data", b"<a>") => write(&file.name, "<b>"),
            ("replaced.2.data", _) => return StoreOutcome::NameInUse,
            _ => {}
        }
        StoreOutcome::Stored
    });
    let mut poller = Poller::new(start(dir.path(), true, None).await);
    assert_eq!(poller.poll(&sink).await.unwrap(), 1);
    poller.poll(&sink).await.unwrap();
    let stored: Vec<_> =
        sink.stored.lock().iter().map(|(name, content)| format!("{name} {content}")).collect();
    assert_eq!(
        stored,
        ["grows.1.data <a>", "replaced.2.data <a>", "replaced.20.data <b>", "grows.1.data <a><b>"]
    );
}

#[tokio::test]
async fn an_unreadable_report_is_stuck() {
    let dir = tempfile::tempdir().unwrap();
    std::os::unix::fs::symlink("elsewhere", dir.path().join("a.1.data")).unwrap();
    let mut poller = Poller::new(start(dir.path(), true, None).await);
    assert_eq!(poller.poll(&sink(|_| StoreOutcome::Stored)).await.unwrap(), 0);
    assert_eq!(
        poller.stuck_files().next(),
        Some(("a.1.data", "the remote responded RECV ERR (file cannot be read)"))
    );
}

#[tokio::test]
async fn drains_through_a_firewall_that_allows_two_connections() {
    let dir = tempfile::tempdir().unwrap();
    (0..300).for_each(|time| std::fs::write(dir.path().join(format!("a.{time}.data")), "<a>").unwrap());
    let (upstream, listener) =
        (start(dir.path(), true, None).await.address, TcpListener::bind("127.0.0.1:0").await.unwrap());
    let config = ClientConfig::new(listener.local_addr().unwrap().to_string(), Duration::from_millis(300));
    tokio::spawn(async move {
        let slots = std::sync::Arc::new(tokio::sync::Semaphore::new(2));
        while let Ok((mut client, _)) = listener.accept().await {
            let (slot, upstream) = (slots.clone().try_acquire_owned(), upstream.clone());
            tokio::spawn(async move {
                let _ = match &slot {
                    Ok(_) => {
                        let mut server = tokio::net::TcpStream::connect(upstream).await.unwrap();
                        tokio::io::copy_bidirectional(&mut client, &mut server).await.map(drop)
                    }
                    Err(_) => tokio::io::copy(&mut client, &mut tokio::io::sink()).await.map(drop),
                };
            });
        }
    });
    let (mut poller, sink, started) = (Poller::new(config), sink(|_| StoreOutcome::Stored), Instant::now());
    while !names(dir.path()).is_empty() {
        let result = poller.poll(&sink).await;
        assert!(started.elapsed() < Duration::from_secs(60), "{result:?}");
    }
    assert_eq!(sink.stored.lock().iter().collect::<std::collections::BTreeSet<_>>().len(), 300);
}

#[tokio::test]
async fn removes_nothing_that_was_not_stored() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("a.1.data"), "<a>").unwrap();
    let mut poller = Poller::new(start(dir.path(), true, None).await);
    let error = poller.poll(&sink(|_| StoreOutcome::Failed("the spool is full".into()))).await.unwrap_err();
    assert!(error.to_string().contains("stay on the remote: the spool is full"), "{error}");
    assert_eq!(poller.poll(&sink(|_| StoreOutcome::NameInUse)).await.unwrap(), 0);
    assert_eq!(names(dir.path()), ["a.1.data"]);
}

#[tokio::test]
async fn errors_name_their_remedy() {
    let dir = tempfile::tempdir().unwrap();
    let protected = start(dir.path(), true, Some("secret")).await;
    for (config, remedy) in [
        (start(dir.path(), false, None).await, "start the remote with -I"),
        (protected.clone(), "check whether it requires a password"),
        (ClientConfig { password: Some("wrong".into()), ..protected.clone() }, "rejected the password"),
        (
            ClientConfig { tls: Some(Default::default()), ..protected.clone() },
            "check that the server uses TLS",
        ),
    ] {
        let error = inspect(&config).await.unwrap_err().to_string();
        assert!(error.contains(remedy), "{error}");
    }
    let inspection = inspect(&ClientConfig { password: Some("secret".into()), ..protected }).await.unwrap();
    assert!(inspection.server.version.starts_with("Elpis ") && inspection.names.is_empty(), "{inspection:?}");
}
