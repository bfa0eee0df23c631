//! Validates the server's options, and reads the files that they name.

use crate::getopt::Options;
use crate::{credentials, values};
use anyhow::{Context as _, Result, anyhow, ensure};
use elpis_tentacle::audit::{AuditDestination, open_log};
use elpis_tentacle::client::ClientConfig;
use elpis_tentacle::files::{FileSettings, Filters};
use elpis_tentacle::protocol::Limits;
use elpis_tentacle::standalone::{Mode, StandaloneConfig};
use elpis_tentacle::tls::{ClientTls, ServerTls};
use nix::unistd::{AccessFlags, access};
use std::net::IpAddr;
use std::path::{self, Path};

const DEFAULT_CONNECTIONS: usize = 2000;
const DEFAULT_QUOTA_BYTES: u64 = 4 << 30;
/// Maximum size of a download, unless uploads may be larger.
const DOWNLOAD_BYTES: u64 = 64 << 20;

/// Returns the settings. Their paths are absolute, because `-d` changes the working directory.
pub(super) fn build(options: &Options) -> Result<StandaloneConfig> {
    check_unsupported(options)?;
    let limits = limits(options)?;
    let mode = match options.get("proxy_ip") {
        Some(host) => Mode::Relay(upstream(options, host, &limits)?),
        None => Mode::Store(storage(options, &limits)?),
    };
    let max_connections =
        values::number("-c (max_connections)", options.get("max_connections"), 1..=1_000_000)?;
    Ok(StandaloneConfig {
        mode,
        limits,
        max_connections: max_connections.unwrap_or(DEFAULT_CONNECTIONS),
        password: password(options)?,
        tls: tls(options)?,
        allowed_networks: networks(options, "allow")?,
        cluster_networks: networks(options, "cluster")?,
        audit_log: audit_log(options)?,
    })
}

fn check_unsupported(options: &Options) -> Result<()> {
    ensure!(
        !options.is_on("use_libwrap"),
        "-T (use_libwrap) is not supported, because the server does not read hosts.allow; list the permitted networks \
         with --allow IP/BITS,... instead"
    );
    ensure!(!options.is_on("ssl_password"), credentials::NO_PASSPHRASE);
    ensure!(
        options.get("service").is_none(),
        "-S manages a Windows service; use the unit elpis-tentacle.service instead"
    );
    ensure!(
        options.get("cluster").is_none() || options.get("proxy_ip").is_none(),
        "--cluster applies only to a server that stores files; remove it or -b"
    );
    if options.get("ssl_cipher").is_some() {
        tracing::warn!(
            "ignoring -u (ssl_cipher): the server offers only AEAD cipher suites with forward secrecy"
        );
    }
    Ok(())
}

fn limits(options: &Options) -> Result<Limits> {
    let (defaults, idle_timeout) = (Limits::default(), values::idle_timeout(options)?);
    let max_size = values::number("-m (max_size)", options.get("max_size"), 1..=1 << 40)?;
    Ok(Limits {
        max_file_size: max_size.unwrap_or(defaults.max_file_size),
        idle_timeout,
        command_timeout: defaults.command_timeout.max(idle_timeout),
        transfer_timeout: defaults.transfer_timeout.max(idle_timeout),
        allows_list_and_move: options.is_on("insecure"),
    })
}

fn storage(options: &Options, limits: &Limits) -> Result<FileSettings> {
    let directory = options
        .get("directory")
        .context("no storage directory; specify -s DIR, or -b HOST to relay; -h lists the options")?;
    ensure!(
        Path::new(directory).is_dir(),
        "the storage directory {directory} does not exist; create it, or correct -s"
    );
    access(directory, AccessFlags::W_OK | AccessFlags::X_OK).map_err(|error| {
        anyhow!(
            "cannot write to the storage directory {directory}: {}; check its owner and permissions",
            error.desc()
        )
    })?;
    let quota = |text| {
        values::size(text)
            .with_context(|| format!("invalid value for --quota: {text}; use a size such as 500M or 4G"))
    };
    Ok(FileSettings {
        directory: path::absolute(directory)?,
        filters: Filters::parse(options.get("filters").unwrap_or_default())
            .map_err(|error| anyhow!("invalid value for -i (filters): {error}"))?,
        overwrite: options.is_on("overwrite"),
        quota: options.get("quota").map_or(Ok(DEFAULT_QUOTA_BYTES), quota)?,
        max_download_size: limits.max_file_size.max(DOWNLOAD_BYTES),
    })
}

fn upstream(options: &Options, host: &str, limits: &Limits) -> Result<ClientConfig> {
    let port = values::number("-g (proxy_port)", options.get("proxy_port"), 1..=u16::MAX)?;
    let authorities = credentials::authorities("--upstream-ca", options.get("upstream_ca"))?;
    let identity = credentials::identity(
        ("--upstream-cert", options.get("upstream_cert")),
        ("--upstream-key", options.get("upstream_key")),
    )?;
    let uses_tls = options.is_on("upstream_tls") || authorities.is_some() || identity.is_some();
    Ok(ClientConfig {
        tls: uses_tls.then_some(ClientTls { authorities, identity, server_name: None }),
        password: credentials::password("--upstream-password-file", options.get("upstream_password_file"))?,
        ..ClientConfig::new(
            values::host_and_port(host, port.unwrap_or(values::DEFAULT_PORT)),
            limits.idle_timeout,
        )
    })
}

fn password(options: &Options) -> Result<Option<String>> {
    let (text, file) = (options.get("password"), options.get("password_file"));
    ensure!(
        text.is_none() || file.is_none(),
        "both -x (password) and --password-file are set; remove one of them"
    );
    Ok(credentials::password("--password-file", file)?.or_else(|| text.map(str::to_owned)))
}

fn tls(options: &Options) -> Result<Option<ServerTls>> {
    let [certificate, key, ca] = ["ssl_cert", "ssl_key", "ssl_ca"].map(|key| options.get(key));
    for path in [certificate, key, ca].into_iter().flatten() {
        ensure!(
            Path::new(path).is_absolute(),
            "path must be absolute: {path}; -e, -k and -f need paths that start with /"
        );
    }
    let versions = options.get("ssl_version").map(values::tls_versions).transpose()?.unwrap_or_default();
    let Some(identity) = credentials::identity(("-e", certificate), ("-k", key))? else {
        ensure!(
            ca.is_none(),
            "-f cannot verify clients without TLS; add the server's certificate and key with -e and -k"
        );
        return Ok(None);
    };
    Ok(Some(ServerTls::new(identity.resolver(), credentials::authorities("-f", ca)?, versions)?))
}

fn networks(options: &Options, key: &str) -> Result<Vec<(IpAddr, u8)>> {
    let parse = |text: &str| {
        values::network(text.trim())
            .with_context(|| format!("invalid network in --{key}: {text}; use IP/BITS, such as 10.0.0.0/8"))
    };
    options.get(key).into_iter().flat_map(|list| list.split(',')).map(parse).collect()
}

fn audit_log(options: &Options) -> Result<AuditDestination> {
    let log_file = options.get("log_file").filter(|path| Path::new(path).is_file());
    // A daemon has no standard output. Clients can neither list nor fetch this name.
    let fallback = options
        .get("directory")
        .filter(|_| options.is_on("daemon"))
        .map(|dir| format!("{dir}/.elpis-audit.log"));
    let Some(path) = options.get("audit_log").or(log_file).or(fallback.as_deref()) else {
        return Ok(AuditDestination::Stdout);
    };
    open_log(Path::new(path)).map_err(|error| {
        anyhow!("cannot open the audit log {path}: {error}; check that this user may write to its directory")
    })?;
    Ok(AuditDestination::File(path::absolute(path)?))
}
