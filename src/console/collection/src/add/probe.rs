//! Probes one host with discovery's scanner. As with a test run, the console or a poller contacts the host.

use super::target::parse_endpoint;
use crate::checks::community::{UNSAVED, parse_community};
use crate::checks::test_run::acquire_permit;
use crate::sites::vantage;
use axum::http::StatusCode;
use elpis_console_admin::credentials;
use elpis_console_core::auth::Caller;
use elpis_console_core::http::error::ApiError;
use elpis_console_core::ui::form::FormState;
use elpis_discovery::{Device, Ports, ScanOptions, SnmpCredential, Targets, scan, scan_in_site};
use elpis_i18n::{localize, tr, trn};
use elpis_monitor::format::ellipsize;
use elpis_monitor::setting::Invalid;
use elpis_monitor::site::qualify;
use elpis_monitor::{Check, Module, SettingValues};
use elpis_probe::{ProbeRequest, Vantage, credential_refusal};
use elpis_store::credentials::{Credential, CredentialSet, is_only_references};
use elpis_store::discovery::SnmpAccess;
use elpis_store::sites::find_site;
use elpis_templates::{Host, Table, Template};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout};

const SCAN_TIMEOUT: Duration = Duration::from_secs(60);
/// Timeout for reading all SNMP tables. The policy reads them again, so they are only a preview.
const TABLES_TIMEOUT: Duration = Duration::from_secs(15);
const SNMP_PORT: u16 = 161;
const MAX_ROW_NAMES_CHARS: usize = 200;

/// A host that has responded.
pub(super) struct ProbedHost {
    /// The host name or address that was entered.
    pub(super) address: String,
    /// The site in which it was probed; empty = none.
    pub(super) site: String,
    /// The name of that site's group; empty = none.
    pub(super) site_group: String,
    pub(super) device: Device,
    pub(super) templates: Vec<ProbedTemplate>,
    /// The templates' variables for SNMP access.
    pub(super) variables: SettingValues,
    /// The entered community as a credential, with its settings.
    pub(super) community: Option<(Credential, SettingValues)>,
    pub(super) warnings: Vec<String>,
}

/// A template that suits a host.
pub(super) struct ProbedTemplate {
    pub(super) name: String,
    /// The checks and tables, each with its current value.
    pub(super) values: Vec<(String, String)>,
    /// The checks that the host does not support, each with the reason.
    pub(super) excluded: Vec<(String, String)>,
    /// The checks that it would create.
    pub(super) modules: Vec<Module>,
}

fn invalid(field: &str, why: impl std::fmt::Display) -> ApiError {
    Invalid::field(field, why.to_string()).into()
}

async fn resolve(host: &str) -> Result<IpAddr, ApiError> {
    let failed = |why: String| {
        invalid("target", format!("cannot resolve {host} ({why}); check the name, or enter its address"))
    };
    let addresses = tokio::net::lookup_host((host, 0)).await.map_err(|error| failed(error.to_string()))?;
    addresses
        .map(|address| address.ip())
        .min_by_key(IpAddr::is_ipv6)
        .ok_or_else(|| failed("no address".to_owned()))
}

/// Probes the host that `input` describes with the fields of [`super::api::probe_fields`].
pub(super) async fn run(caller: &Caller, input: &FormState) -> Result<ProbedHost, ApiError> {
    let (address, port) = parse_endpoint(input.get("target")).map_err(|why| invalid("target", why))?;
    let site =
        vantage::site_of_form(caller, input.get("site"), input.get("agent"), input.get("group")).await?;
    if !site.is_empty() && address.parse::<IpAddr>().is_err() {
        return Err(invalid(
            "target",
            "the cluster cannot resolve the names in a site; enter the host's IP address",
        ));
    }
    let (access, community) = match (input.get("snmp_credential"), input.get("community")) {
        (stored, "") => (stored, None),
        // Other forms take a reference in this field.
        ("", text) if is_only_references(text) => {
            (text.trim_start_matches("${credential:").trim_end_matches('}'), None)
        }
        ("", secret) => {
            caller.for_operation(&credentials::ADD)?;
            (UNSAVED, Some(parse_community(secret, &qualify(&address, &site))?))
        }
        _ => return Err(invalid("community", "enter a community or choose a stored credential, not both")),
    };
    let attempts = match access {
        "" => Vec::new(),
        text => SnmpAccess::parse(text)
            .map_err(|why| invalid("snmp_credential", why))?
            .attempts(port.unwrap_or(SNMP_PORT)),
    };
    // A port limits the probe to that service.
    let ports = match (input.get("ports"), port) {
        ("", Some(port)) if attempts.is_empty() => port.to_string(),
        ("", Some(_)) => "none".to_owned(),
        (text, _) => text.to_owned(),
    };
    let ports = Ports::parse(&ports).map_err(|why| invalid("ports", why))?;
    let store = caller.store()?;
    let (secrets, used) = match (&community, attempts.first()) {
        (Some((credential, _)), _) => {
            (CredentialSet::unsaved(credential.clone()), " with a community".to_owned())
        }
        (None, Some((check, _))) => {
            (store.credentials_of(check).await?, format!(" with the credential {access}"))
        }
        (None, None) => (CredentialSet::default(), String::new()),
    };
    if let Some((check, _)) = attempts.first()
        && let Some(why) = credential_refusal(&secrets.resolve_in(check, &address, &site))
    {
        return Err(invalid("snmp_credential", why));
    }
    let templates: Vec<Template> =
        store.templates().await?.into_iter().filter_map(|row| row.template.ok()).collect();
    let _permit = acquire_permit(caller.app())?;
    let (vantage, target) = (vantage::of(caller, &site), qualify(input.get("target"), &site));
    caller.audit_local_change(&format!("probed {target} (TCP ports: {ports}){used}")).await?;

    let scanning = async {
        let targets = Targets::parse(&resolve(&address).await?.to_string(), "")
            .map_err(|why| invalid("target", why))?;
        let (secrets, host, site) = (secrets.clone(), address.clone(), site.clone());
        let options = ScanOptions {
            ports,
            snmp: attempts
                .iter()
                .cloned()
                .map(|(check, variables)| SnmpCredential { name: access.to_owned(), check, variables })
                .collect(),
            // Allowed targets are compared with the host as it was entered, which is what its checks will use.
            resolve_credentials: Arc::new(move |check: &Check, target: &str| Check {
                target: target.to_owned(),
                ..secrets.resolve_in(&Check { target: host.clone(), ..check.clone() }, &host, &site)
            }),
            templates: templates.clone(),
            traceroute: false,
            ..ScanOptions::new(targets)
        };
        let result = match &vantage {
            Vantage::Here(_) => scan(&options, &|_| {}).await,
            Vantage::Site(site) => scan_in_site(site, &options, &|_| {}).await,
        };
        result.map_err(|why| invalid("target", why))
    };
    let mut result = timeout(SCAN_TIMEOUT, Box::pin(scanning)).await.map_err(|_| {
        ApiError::new(
            StatusCode::BAD_REQUEST,
            "the host did not finish responding within a minute; add it with a discovery task",
        )
    })??;
    let device = result.devices.pop();
    let snmp = device.as_ref().and_then(|device| attempts.get(device.snmp.as_ref()?.credential_index));
    if snmp.is_none() && !attempts.is_empty() {
        let why = format!(
            "{address} cannot be read by SNMP; correct this, allow the cluster's nodes on the device, or leave this empty to continue without SNMP{}",
            result.warnings.iter().map(|text| format!(". {text}")).collect::<String>()
        );
        return Err(invalid(if community.is_some() { "community" } else { "snmp_credential" }, why));
    }
    let variables = snmp.map(|(_, variables)| variables.clone()).unwrap_or_default();
    let device = device.ok_or_else(|| {
        invalid(
            "target",
            format!(
                "{address} responds neither to ping nor on the TCP ports; correct it, or add a single check"
            ),
        )
    })?;
    let warnings = [result.warnings, device.notes.clone()].concat();
    let site_group = match site.as_str() {
        "" => String::new(),
        site => find_site(&store.sites().await?, site).map(|row| row.site.group.clone()).unwrap_or_default(),
    };
    let mut host = ProbedHost {
        address,
        site,
        site_group,
        device,
        templates: Vec::new(),
        variables,
        community,
        warnings,
    };
    host.templates = Box::pin(describe_templates(&host, &templates, (&secrets, &vantage))).await?;
    Ok(host)
}

async fn describe_templates(
    host: &ProbedHost,
    templates: &[Template],
    access: (&CredentialSet, &Vantage),
) -> Result<Vec<ProbedTemplate>, ApiError> {
    let (deadline, mut described) = (Instant::now() + TABLES_TIMEOUT, Vec::new());
    for template in templates {
        let Some(suggested) = host.device.templates.iter().find(|one| one.name == template.name) else {
            continue;
        };
        let mut checks = template.expand(host.bindings(), &host.variables).map_err(ApiError::bad_request)?;
        checks.retain(|check| suggested.excluded.iter().all(|one| one.name != check.item));
        let mut probed = ProbedTemplate {
            name: template.name.clone(),
            values: suggested.checks.iter().map(|one| (one.name.clone(), one.value.clone())).collect(),
            excluded: suggested.excluded.iter().map(|one| (one.name.clone(), one.reason.clone())).collect(),
            modules: checks.into_iter().map(|check| check.module).collect(),
        };
        for table in &template.tables {
            if !suggested.tables.contains(&table.name) {
                continue;
            }
            let summary = match read_table(host, (template, table), access, deadline).await {
                Ok(modules) if modules.is_empty() && table.is_optional => continue,
                Ok(modules) => {
                    let summary = summarize(&modules);
                    probed.modules.extend(modules);
                    summary
                }
                Err(why) => tr!(
                    "not read ({why}); it is read again when the host has been added",
                    why = localize(&why)
                ),
            };
            probed.values.push((table.name.clone(), summary));
        }
        described.push(probed);
    }
    Ok(described)
}

/// Returns the checks of a table's rows.
async fn read_table(
    host: &ProbedHost,
    (template, table): (&Template, &Table),
    (secrets, vantage): (&CredentialSet, &Vantage),
    deadline: Instant,
) -> Result<Vec<Module>, String> {
    let access = template.snmp_access(host.bindings(), &host.variables)?;
    let check = secrets.resolve_in(
        access.check.as_ref().ok_or("the host has no address")?,
        &host.address,
        &host.site,
    );
    let request = ProbeRequest { check: &check, kind: access.module_type, target: &host.address };
    let walk = Box::pin(vantage.walk_snmp(
        request,
        &table.oids(),
        deadline.saturating_duration_since(Instant::now()),
    ))
    .await?;
    if let Some(why) = walk.errors.first() {
        return Err(why.clone());
    }
    let checks =
        template.expand_table(table, &table.rows(&walk.columns)?, host.bindings(), &host.variables)?;
    Ok(checks.into_iter().map(|check| check.module).collect())
}

/// Counts a table's checks, and names its first rows.
fn summarize(modules: &[Module]) -> String {
    let mut rows: Vec<&str> =
        modules.iter().filter_map(|module| Some(module.check.as_ref()?.parameter("row"))).collect();
    rows.retain(|name| !name.is_empty());
    rows.dedup();
    match ellipsize(&rows.join(", "), MAX_ROW_NAMES_CHARS).as_str() {
        "" => trn!(modules.len(), "{count} check", "{count} checks"),
        rows => trn!(modules.len(), "{count} check for {rows}", "{count} checks for {rows}"),
    }
}

impl ProbedHost {
    fn bindings(&self) -> Host<'_> {
        Host { name: &self.device.name, address: &self.address }
    }
}
