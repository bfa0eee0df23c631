//! `elpis certificate …`: manages the TLS certificate of this node's console and Tentacle server, through the
//! console's socket.

use super::cluster::print_result;
use crate::cli::{Certificate, GlobalOptions};
use crate::locate::ClusterClient;
use crate::output;
use anyhow::{Context, Result, ensure};
use elpis_node_api::Method;
use elpis_tls::custom_cert;
use serde_json::{Value, json};
use std::fmt::Write;
use std::path::PathBuf;

const PATH: &str = "/api/v1/certificate";

pub(super) async fn run(
    cluster: &ClusterClient,
    scope: &GlobalOptions,
    command: Option<Certificate>,
) -> Result<()> {
    match command {
        None => {
            let certificate = cluster.call_api(Method::GET, PATH, None).await?;
            print_result(scope, &certificate, &format_certificate(&certificate));
        }
        Some(Certificate::Set { files, stored }) => {
            let body = match stored {
                Some(node) => json!({ "kept": node }),
                None => json!({ "pem": read_pem_files(&files)? }),
            };
            let certificate = cluster.call_api(Method::POST, PATH, Some(&body)).await?;
            print_result(
                scope,
                &certificate,
                &format!(
                    "certificate installed; agents will see it within seconds\n{}",
                    format_certificate(&certificate)
                ),
            );
        }
        Some(Certificate::List) => {
            let all = cluster.call_api(Method::GET, "/api/v1/certificates", None).await?;
            print_result(scope, &all, &format_stored(&all));
        }
        Some(Certificate::Reset) => {
            let certificate = cluster.call_api(Method::DELETE, PATH, None).await?;
            print_result(scope, &certificate, &format_certificate(&certificate));
        }
        Some(Certificate::Pem) => {
            let certificate = cluster.call_api(Method::GET, PATH, None).await?;
            output::print(certificate["pem"].as_str().unwrap_or_default());
        }
    }
    Ok(())
}

/// Returns the concatenated contents of the files.
fn read_pem_files(files: &[PathBuf]) -> Result<String> {
    let mut all = String::new();
    for path in files {
        let bytes = custom_cert::read(path).with_context(|| format!("cannot read {}", path.display()))?;
        ensure!(
            bytes.len() <= custom_cert::MAX_PEM_BYTES,
            "{} is larger than {} bytes",
            path.display(),
            custom_cert::MAX_PEM_BYTES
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

fn names(certificate: &Value) -> String {
    let names: Vec<&str> =
        certificate["names"].as_array().into_iter().flatten().filter_map(Value::as_str).collect();
    names.join(", ")
}

/// Formats the certificates stored in the database as a table.
fn format_stored(all: &Value) -> String {
    let row = |certificate: &Value| {
        let field = |key: &str| certificate[key].as_str().unwrap_or_default().to_owned();
        let expires = super::time::format_utc(certificate["ends"].as_i64().unwrap_or_default());
        vec![field("node"), names(certificate), expires, field("sha256")]
    };
    let rows: Vec<Vec<String>> = all.as_array().into_iter().flatten().map(row).collect();
    output::table(
        &["node", "names", "expires", "sha256"],
        &rows,
        "no other certificates are stored in the database",
    )
}

/// Formats the details of the active certificate.
fn format_certificate(certificate: &Value) -> String {
    let field = |key: &str| certificate[key].as_str().unwrap_or_default();
    let origin = if certificate["given"] == true {
        "custom certificate"
    } else {
        "this machine's default certificate"
    };
    let expires = super::time::format_utc(certificate["ends"].as_i64().unwrap_or_default());
    let mut text = format!(
        "{}: {origin}\nnames {}\nexpires {expires}\nSHA-256 {}\n",
        field("node"),
        names(certificate),
        field("sha256")
    );
    if !field("warning").is_empty() {
        let _ = writeln!(text, "{}", field("warning"));
    }
    if !field("problem").is_empty() {
        let _ = writeln!(text, "the custom certificate cannot be used: {}", field("problem"));
    }
    text
}
