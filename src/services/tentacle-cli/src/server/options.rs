//! Defines the server's options, and merges them from the command line, the environment and files.

use super::{config_file, shell_file};
use crate::credentials;
use crate::getopt::{self, Definition, Options, switch, value};
use anyhow::{Context as _, Result, bail, ensure};
use std::env;
use std::ffi::OsString;

const EXTRA_OPTIONS: &str = "TENTACLE_EXT_OPTS";
/// Misspellings of [`EXTRA_OPTIONS`] in Pandora FMS's manual.
const MISSPELLINGS: [&str; 2] = ["TENTACLE_EXT:OPTS", "TENTACLE_EXT_OPS"];
/// Alternative keys for one setting.
const PASSWORD_KEYS: [&str; 2] = ["password", "password_file"];

/// Each key is also the token in the configuration file, except for [`NOT_TOKENS`].
pub(super) const OPTIONS: &[Definition] = &[
    value("-a", "addresses"),
    value("-b", "proxy_ip"),
    value("-c", "max_connections"),
    switch("-d", "daemon", "1"),
    value("-e", "ssl_cert"),
    value("-f", "ssl_ca"),
    value("-F", "config_file"),
    value("-g", "proxy_port"),
    switch("-h", "help", "1"),
    switch("-I", "insecure", "1"),
    value("-i", "filters"),
    value("-k", "ssl_key"),
    value("-l", "log_file"),
    value("-m", "max_size"),
    switch("-o", "overwrite", "1"),
    value("-p", "port"),
    switch("-q", "quiet", "1"),
    value("-r", "retries"),
    value("-s", "directory"),
    value("-S", "service"),
    value("-t", "timeout"),
    switch("-T", "use_libwrap", "1"),
    value("-u", "ssl_cipher"),
    switch("-v", "verbose", "1"),
    switch("-V", "verbose", "2"),
    switch("-w", "ssl_password", "1"),
    value("-x", "password"),
    value("-z", "ssl_version"),
    value("--allow", "allow"),
    value("--audit-log", "audit_log"),
    value("--cluster", "cluster"),
    value("--defaults", "defaults"),
    switch("--foreground", "daemon", "0"),
    switch("--help", "help", "1"),
    value("--log-format", "log_format"),
    value("--password-file", "password_file"),
    value("--quota", "quota"),
    value("--upstream-ca", "upstream_ca"),
    value("--upstream-cert", "upstream_cert"),
    value("--upstream-key", "upstream_key"),
    value("--upstream-password-file", "upstream_password_file"),
    switch("--upstream-tls", "upstream_tls", "1"),
];

/// Keys that the configuration file cannot set.
pub(super) const NOT_TOKENS: [&str; 4] = ["config_file", "defaults", "help", "service"];

/// Completes the command line's options from the other sources, in order of precedence.
pub(super) fn load(mut options: Options, warnings: &mut Vec<String>) -> Result<Options> {
    for (name, _) in env::vars_os() {
        check_spelling(&name.to_string_lossy()).context("invalid environment")?;
    }
    if let Some(text) = env::var_os(EXTRA_OPTIONS) {
        let text = text.to_str().with_context(|| format!("{EXTRA_OPTIONS} is not valid UTF-8"))?;
        merge(&mut options, parse_extra_options(text)?);
    }
    if let Some(path) = options.get("defaults").map(str::to_owned) {
        let defaults =
            parse_defaults(&read_text("--defaults", &path)?).with_context(|| format!("cannot use {path}"))?;
        // Warn, because an operator who edits this file does not see the service's command line.
        for key in merge(&mut options, defaults) {
            warnings.push(format!("{path}: the command line or the environment overrides the setting {key}"));
        }
    }
    if let Some(path) = options.get("config_file").map(str::to_owned) {
        let (file, ignored) =
            config_file::parse(&read_text("-F", &path)?).with_context(|| format!("cannot use {path}"))?;
        warnings.extend(ignored.iter().map(|warning| format!("{path}: {warning}")));
        merge(&mut options, file);
    }
    Ok(options)
}

/// Fails if `line` starts with a misspelling, because ignoring the options could leave the server unprotected.
pub(super) fn check_spelling(line: &str) -> Result<()> {
    let line = line.trim_start().trim_start_matches("export ").trim_start();
    match MISSPELLINGS.iter().find(|name| line.starts_with(**name)) {
        Some(name) => bail!("{name} is misspelt; write {EXTRA_OPTIONS}"),
        None => Ok(()),
    }
}

/// Reads a text file, without its byte order mark and carriage returns. Comments may be in any encoding.
fn read_text(flag: &str, path: &str) -> Result<String> {
    let content = credentials::read(flag, path)?;
    ensure!(!content.contains(&0), "{path} ({flag}) is binary or UTF-16; save it as UTF-8 text");
    Ok(String::from_utf8_lossy(&content).trim_start_matches('\u{feff}').replace("\r\n", "\n"))
}

/// Adds the options that are not set yet, and returns the keys that keep a different value.
fn merge(options: &mut Options, fallback: Options) -> Vec<&'static str> {
    let has_password = PASSWORD_KEYS.iter().any(|key| options.get(key).is_some());
    let mut overridden = Vec::new();
    for (key, text) in fallback.0 {
        match options.get(key) {
            Some(current) if current == text => {}
            None if !(has_password && PASSWORD_KEYS.contains(&key)) => {
                options.0.insert(key, text);
            }
            _ => overridden.push(key),
        }
    }
    overridden
}

/// Splits the text as a shell splits an unquoted variable: at white space, with no meaning for quotes or backslashes.
fn parse_extra_options(text: &str) -> Result<Options> {
    let words: Vec<OsString> = text.split_ascii_whitespace().map(OsString::from).collect();
    let (options, operands) =
        getopt::parse(OPTIONS, &words).with_context(|| format!("invalid {EXTRA_OPTIONS}"))?;
    // The word may be part of a password, so the error does not repeat it.
    ensure!(
        operands.is_empty(),
        "word {} of {EXTRA_OPTIONS} is not an option; values cannot contain spaces there, so use a configuration file (-F)",
        words.len() - operands.len() + 1
    );
    Ok(options)
}

fn parse_defaults(text: &str) -> Result<Options> {
    text.lines().try_for_each(check_spelling)?;
    let variables = shell_file::Variables::parse(text);
    let mut options = parse_extra_options(variables.get(EXTRA_OPTIONS)?.unwrap_or_default())?;
    for (variable, key) in [("TENTACLE_ADDR", "addresses"), ("TENTACLE_PORT", "port")] {
        if let Some(text) = variables.get(variable)? {
            options.0.entry(key).or_insert_with(|| text.to_owned());
        }
    }
    Ok(options)
}
