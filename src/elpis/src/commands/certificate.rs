//! `elpis certificate …`: manages the TLS certificate of this node's console and Tentacle server, through the
//! console's socket.

use super::cluster::said;
use crate::cli::{Certificate, Scope};
use crate::locate::Cluster;
use crate::output;
use anyhow::{Context, Result, ensure};
use elpis_node_api::Method;
use elpis_tls::custom_cert;
use serde_json::{Value, json};
use std::fmt::Write;
use std::path::PathBuf;

const PATH: &str = "/api/v1/certificate";

pub(super) async fn order(cluster: &Cluster, scope: &Scope, order: Option<Certificate>) -> Result<()> {
    match order {
        None => {
            let shown = cluster.api(Method::GET, PATH, None).await?;
            said(scope, &shown, &text(&shown));
        }
        Some(Certificate::Set { files, kept }) => {
            let body = match kept {
                Some(node) => json!({ "kept": node }),
                None => json!({ "pem": read(&files)? }),
            };
            let shown = cluster.api(Method::POST, PATH, Some(&body)).await?;
            said(
                scope,
                &shown,
                &format!("certificate installed; agents will see it within seconds\n{}", text(&shown)),
            );
        }
        Some(Certificate::Kept) => {
            let all = cluster.api(Method::GET, "/api/v1/certificates", None).await?;
            said(scope, &all, &kept(&all));
        }
        Some(Certificate::Own) => {
            let shown = cluster.api(Method::DELETE, PATH, None).await?;
            said(scope, &shown, &text(&shown));
        }
        Some(Certificate::Pem) => {
            let shown = cluster.api(Method::GET, PATH, None).await?;
            output::print(shown["pem"].as_str().unwrap_or_default());
        }
    }
    Ok(())
}

/// Returns the concatenated contents of the files.
fn read(files: &[PathBuf]) -> Result<String> {
    let mut all = String::new();
    for path in files {
        let bytes = custom_cert::read(path).with_context(|| format!("cannot read {}", path.display()))?;
        ensure!(
            bytes.len() <= custom_cert::LONGEST,
            "{} is larger than {} bytes",
            path.display(),
            custom_cert::LONGEST
        );
        let text = String::from_utf8(bytes).with_context(|| {
            format!(
                "{} is not in PEM format; convert a DER certificate with: openssl x509 -inform DER",
                path.display()
            )
        })?;
        all.push_str(&text);
        all.push('\n');
    }
    Ok(all)
}

fn names(of: &Value) -> String {
    let names: Vec<&str> = of["names"].as_array().into_iter().flatten().filter_map(Value::as_str).collect();
    names.join(", ")
}

/// Formats the certificates stored in the database as a table.
fn kept(all: &Value) -> String {
    let row = |one: &Value| {
        let word = |key: &str| one[key].as_str().unwrap_or_default().to_owned();
        let ends = super::time::show(one["ends"].as_i64().unwrap_or_default());
        vec![word("node"), names(one), ends, word("sha256")]
    };
    let rows: Vec<Vec<String>> = all.as_array().into_iter().flatten().map(row).collect();
    output::table(
        &["node", "names", "ends", "sha256"],
        &rows,
        "no other certificates are stored in the database",
    )
}

/// Formats the details of the active certificate.
fn text(shown: &Value) -> String {
    let word = |key: &str| shown[key].as_str().unwrap_or_default();
    let whose = if shown["given"] == true { "given" } else { "this machine's default certificate" };
    let ends = super::time::show(shown["ends"].as_i64().unwrap_or_default());
    let mut text = format!(
        "{}: {whose}\nnames {}\nexpires {ends}\nSHA-256 {}\n",
        word("node"),
        names(shown),
        word("sha256")
    );
    if !word("warning").is_empty() {
        let _ = writeln!(text, "{}", word("warning"));
    }
    if !word("problem").is_empty() {
        let _ = writeln!(text, "the custom certificate cannot be used: {}", word("problem"));
    }
    text
}
