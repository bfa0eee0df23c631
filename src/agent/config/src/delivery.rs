//! Reads the server and buffer tokens.

use crate::globals::Globals;
use crate::settings::{HTTPS_PORT, MEGABYTE, TENTACLE_PORT};
use crate::{Buffer, Delivery, Protocol, SecondaryMode, Server, server_options, values};

const MAX_HOSTS: usize = 16;
const DEFAULT_SERVER_PATH: &str = "/var/spool/pandora/data_in";

pub(crate) fn read(globals: &mut Globals<'_, '_>) -> Delivery {
    Delivery { primary: server(globals, ""), secondary: secondary(globals), buffer: buffer(globals) }
}

fn secondary(globals: &mut Globals<'_, '_>) -> Option<(SecondaryMode, Server)> {
    let has_host = globals.line("secondary_server_ip").is_some();
    let is_local = globals.line("secondary_transfer_mode").is_some_and(|line| line.value == "local");
    let mode = globals.get("secondary_mode", |text| match text {
        "never" => Ok(None),
        "on_error" | "always" if !has_host && !is_local => Err("set `secondary_server_ip`".to_owned()),
        "on_error" => Ok(Some(SecondaryMode::OnError)),
        "always" => Ok(Some(SecondaryMode::Always)),
        _ => Err("expected `never`, `on_error` or `always`".to_owned()),
    });
    if let (None, Some(line)) = (globals.line("secondary_mode"), globals.line("secondary_server_ip")) {
        globals.diagnostics.warning(
            &line,
            "the secondary server is not used; set `secondary_mode` to `on_error` or `always`",
        );
    }
    let mode = mode.flatten()?;
    let server = server(globals, "secondary_");
    (server.local_dir.is_some() || !server.hosts.is_empty()).then_some((mode, server))
}

fn server(globals: &mut Globals<'_, '_>, prefix: &str) -> Server {
    let token = |name: &str| format!("{prefix}{name}");
    let defaults = Server::default();
    let is_https = globals.line(&token("transfer_mode")).is_some_and(|line| line.value == "https");
    let default_port = if is_https { HTTPS_PORT } else { TENTACLE_PORT };
    let mut port = globals.get(&token("server_port"), values::port).unwrap_or(default_port);
    let mut server = Server {
        has_default_hosts: globals.line(&token("server_ip")).is_none(),
        tls: globals.get(&token("server_ssl"), values::flag),
        password: globals.text(&token("server_pwd")),
        ca_file: globals.text(&token("server_ca")),
        pins: globals.pins(&token("server_pin")),
        timeout: globals.get(&token("transfer_timeout"), server_options::timeout).unwrap_or(defaults.timeout),
        ..defaults
    };
    if let Some(line) = globals.line(&token("server_opts")) {
        server_options::apply(&line, &mut server, &mut port, globals.diagnostics);
    }
    let verifies = server.ca_file.is_some() || !server.pins.is_empty();
    if let Some(line) = globals.line(&token("server_ssl")).filter(|_| verifies && server.tls == Some(false)) {
        let message = format!("TLS is used anyway, because a CA file or pin is set; set `{} 1`", line.token);
        globals.diagnostics.warning(&line, message);
    }

    server.hosts = match globals.line(&token("server_ip")) {
        Some(line) => globals.get(line.token, |text| hosts(text, port)).unwrap_or_default(),
        None => server.hosts.into_iter().map(|(host, _)| (host, port)).collect(),
    };
    if let Some(line) = globals.line(&token("transfer_mode")) {
        match line.value {
            "tentacle" => server.protocol = Some(Protocol::Tentacle),
            "https" => server.protocol = Some(Protocol::Https),
            "local" => {
                let path = globals.text(&token("server_path"));
                server.local_dir = Some(path.unwrap_or_else(|| DEFAULT_SERVER_PATH.to_owned()));
            }
            other => {
                let mode = if matches!(other, "ssh" | "ftp") { other } else { "this transfer mode" };
                let message = format!(
                    "{mode} is not supported, so nothing is sent to this server; set `{}` to `tentacle` or \
                     `https`, or to `local` and copy the files yourself",
                    line.token
                );
                globals.diagnostics.error(&line, message);
                server.hosts.clear();
                server.has_default_hosts = false;
            }
        }
    }
    server
}

fn hosts(text: &str, default_port: u16) -> Result<Vec<(String, u16)>, String> {
    let mut hosts = Vec::new();
    for item in values::list(text) {
        let (host, port) = values::host_and_port(item)?;
        hosts.push((host, port.unwrap_or(default_port)));
    }
    if (1..=MAX_HOSTS).contains(&hosts.len()) {
        Ok(hosts)
    } else {
        Err(format!("expected 1 to {MAX_HOSTS} hosts"))
    }
}

fn buffer(globals: &mut Globals<'_, '_>) -> Buffer {
    let defaults = Buffer::default();
    let megabytes = |text: &str| values::integer(text, 0..=100_000_000).map(|count: u64| count * MEGABYTE);
    Buffer {
        enabled: globals.get("xml_buffer", values::flag).unwrap_or(defaults.enabled),
        directory: globals.text("temporal"),
        max_bytes: globals.get("temporal_max_size", megabytes).unwrap_or(defaults.max_bytes),
        max_files: globals
            .get("temporal_max_files", |text| values::integer(text, 0..=100_000_000))
            .unwrap_or(defaults.max_files),
        min_free_bytes: globals.get("temporal_min_size", megabytes).unwrap_or(defaults.min_free_bytes),
    }
}
