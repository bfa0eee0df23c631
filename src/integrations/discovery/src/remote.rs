//! Scans that a poller runs for the cluster. The request and the devices are JSON, so that either side may be newer.

use crate::naming::assign_names;
use crate::{
    Device, KnownAgent, ParentTarget, Ports, Progress, ReverseDns, ScanError, ScanOptions, ScanResult,
    SnmpCredential, Targets, scan,
};
use elpis_monitor::Check;
use elpis_probe::{credential_refusal, refuse_credentials};
use elpis_source_api::poller::SiteRequest;
use elpis_source_api::{SiteClient, decode, encode};
use elpis_templates::Template;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::sleep;

const REFERENCE_PREFIX: &str = "${credential:";
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);
const MAX_SILENCE: Duration = Duration::from_secs(60);
/// The result is sent in parts of this size and at this interval, which leaves most of the link to the checks.
const PART_BYTES: usize = 64 << 10;
const PART_INTERVAL: Duration = Duration::from_millis(250);
const MAX_RESULT_BYTES: usize = 32 << 20;
const MAX_DEVICE_BYTES: usize = 256 << 10;

/// [`ScanOptions`] for a poller.
#[derive(Serialize, Deserialize)]
struct Request {
    targets: Vec<(IpAddr, IpAddr)>,
    ports: String,
    snmp: Vec<SnmpCredential>,
    secrets: Vec<Secret>,
    /// The documents of the templates that can be suggested.
    templates: Vec<String>,
    rate: u32,
    resolves_names: bool,
    traceroute: bool,
    known_agents: Vec<KnownAgent>,
    previous_devices: Vec<Device>,
}

/// What replaces a reference to a credential, and the addresses that may receive it.
#[derive(Serialize, Deserialize)]
struct Secret {
    reference: String,
    resolved: String,
    allowed: Vec<(IpAddr, IpAddr)>,
}

/// A response of the poller.
#[derive(Serialize, Deserialize)]
enum Update {
    Progress(Progress),
    /// The next devices. Each is parsed on its own, because a small text can stand for a large value.
    Devices(Vec<String>),
    /// The warnings, the unverified addresses, and whether SNMP is lacking.
    End(Vec<String>, Vec<IpAddr>, bool),
}

impl Request {
    fn new(options: &ScanOptions) -> Request {
        let texts = options.snmp.iter().flat_map(|one| one.check.credential_texts());
        let references = BTreeSet::from_iter(texts.filter(|text| text.starts_with(REFERENCE_PREFIX)));
        // A secret that no address may receive stays in the cluster.
        let secret = |reference: &str| {
            let (check, mut resolved) = (Check { community: reference.to_owned(), ..Check::default() }, None);
            let allowed = options.targets.ranges(|address| {
                let check = (options.resolve_credentials)(&check, &address.to_string());
                let is_allowed = credential_refusal(&check).is_none();
                resolved = is_allowed.then_some(check.community).or(resolved.take());
                is_allowed
            });
            Some(Secret { reference: reference.to_owned(), resolved: resolved?, allowed })
        };
        Request {
            targets: options.targets.ranges(|_| true),
            ports: options.ports.to_string(),
            snmp: options.snmp.clone(),
            secrets: references.into_iter().filter_map(|reference| secret(reference)).collect(),
            templates: options
                .templates
                .iter()
                .filter(|one| !one.matches.is_empty())
                .map(|one| one.source.clone())
                .collect(),
            rate: options.rate,
            resolves_names: options.reverse_dns != ReverseDns::Off,
            traceroute: options.traceroute,
            known_agents: options.known_agents.clone(),
            previous_devices: options.previous_devices.clone(),
        }
    }

    /// Returns the options, and warnings about the templates that this version cannot read.
    fn into_options(self) -> Result<(ScanOptions, Vec<String>), String> {
        let (mut templates, mut warnings) = (Vec::new(), Vec::new());
        for source in &self.templates {
            match Template::parse(source) {
                Ok(template) => templates.push(template),
                Err(why) => warnings
                    .push(format!("The poller skipped a template that it cannot read ({why}); update it")),
            }
        }
        let secrets = self.secrets;
        let options = ScanOptions {
            ports: Ports::parse(&self.ports).map_err(|why| why.to_string())?,
            snmp: self.snmp,
            resolve_credentials: Arc::new(move |check, address| resolve(&secrets, check, address)),
            templates,
            rate: self.rate,
            reverse_dns: if self.resolves_names { ReverseDns::System } else { ReverseDns::Off },
            traceroute: self.traceroute,
            known_agents: self.known_agents,
            previous_devices: self.previous_devices,
            ..ScanOptions::new(Targets::from_ranges(&self.targets))
        };
        Ok((options, warnings))
    }
}

/// Replaces the references in a check of this address. A scan's checks contact no other host.
fn resolve(secrets: &[Secret], check: &Check, address: &str) -> Check {
    let is_allowed = |secret: &&Secret| {
        address.parse::<IpAddr>().is_ok_and(|address| {
            secret.allowed.iter().any(|&(first, last)| (first..=last).contains(&address))
        })
    };
    let mut resolved = check.clone();
    for text in
        [&mut resolved.send, &mut resolved.community].into_iter().chain(resolved.parameters.values_mut())
    {
        for secret in secrets.iter().filter(is_allowed) {
            *text = text.replace(&secret.reference, &secret.resolved);
        }
        if text.contains(REFERENCE_PREFIX) {
            let reason = "the credential may not be sent to this address of the site; add NETWORK@SITE to its allowed targets";
            return refuse_credentials(check, reason);
        }
    }
    resolved
}

/// Like [`scan`], on one of a site's pollers.
///
/// # Errors
/// Also if no poller is connected, it disconnects, or its result is not one of this scan.
pub async fn scan_in_site(
    site: &SiteClient,
    options: &ScanOptions,
    on_progress: &(dyn Fn(Progress) + Send + Sync),
) -> Result<ScanResult, ScanError> {
    let exchange = async {
        let request = serde_json::to_vec(&Request::new(options)).map_err(|error| error.to_string())?;
        let (mut responses, mut found) = (site.send(&SiteRequest::Scan(request)).await?, Found::new(options));
        loop {
            let (poller, response) = responses.receive(MAX_SILENCE).await?;
            let invalid = |why: &dyn std::fmt::Display| {
                format!("the response of the poller {poller} is invalid: {why}")
            };
            match decode::<Result<Update, String>>(&response).map_err(|error| invalid(&error))?? {
                Update::Progress(progress) => on_progress(progress),
                Update::Devices(list) => {
                    list.iter().try_for_each(|json| found.add(json)).map_err(|why| invalid(&why))?;
                }
                Update::End(warnings, unverified, lacks_snmp) => {
                    return Ok(ScanResult {
                        devices: found.into_devices(),
                        warnings,
                        unverified,
                        lacks_snmp,
                    });
                }
            }
        }
    };
    Box::pin(exchange).await.map_err(ScanError::Site)
}

/// The devices that a poller has sent so far.
struct Found<'a> {
    options: &'a ScanOptions,
    agents: HashSet<u64>,
    by_address: BTreeMap<IpAddr, Device>,
    bytes: usize,
}

impl Found<'_> {
    fn new(options: &ScanOptions) -> Found<'_> {
        let agents = options.known_agents.iter().map(|one| one.id).collect();
        Found { options, agents, by_address: BTreeMap::new(), bytes: 0 }
    }

    /// Fails unless the device refers only to what the scan was given.
    fn add(&mut self, json: &str) -> Result<(), &'static str> {
        let device = (json.len() <= MAX_DEVICE_BYTES).then(|| serde_json::from_str::<Device>(json).ok());
        let device = device.flatten().ok_or("a host cannot be read")?;
        // This also counts the fields that it has left out.
        self.bytes += serde_json::to_vec(&device).map_or(MAX_RESULT_BYTES, |json| json.len());
        if self.bytes > MAX_RESULT_BYTES {
            return Err("it is too large; scan fewer addresses");
        }
        if !self.options.targets.contains(device.address) || device.addresses.first() != Some(&device.address)
        {
            return Err("a host is outside the scanned ranges");
        }
        if device.parent.is_some_and(
            |parent| matches!(parent.target, ParentTarget::Agent(id) if !self.agents.contains(&id)),
        ) {
            return Err("a parent is not in the site");
        }
        let is_offered = |name: &String| {
            self.options.templates.iter().any(|one| one.name == *name && !one.matches.is_empty())
        };
        if !device.templates.iter().all(|one| is_offered(&one.name))
            || device.port_checks.len() > crate::MAX_PORTS
        {
            return Err("it proposes checks that were not offered");
        }
        self.by_address.insert(device.address, device).map_or(Ok(()), |_| Err("a host is repeated"))
    }

    /// Returns the devices, whose names are chosen again.
    fn into_devices(self) -> Vec<Device> {
        let mut devices = Vec::from_iter(self.by_address.into_values());
        assign_names(&mut devices);
        devices
    }
}

/// Runs the scan that [`scan_in_site`] has requested from this poller, and queues the responses. Dropping the future cancels it.
pub async fn serve_scan(request: &[u8], responses: mpsc::Sender<Vec<u8>>) {
    let send = async |update: Result<Update, String>| {
        // Encoding these types cannot fail, and nobody waits for a response that cannot be queued.
        let _ = responses.send(encode(&update).unwrap_or_default()).await;
    };
    let progress = Mutex::new(Progress::default());
    let scanning = async {
        let request: Request =
            serde_json::from_slice(request).map_err(|_| "the poller cannot read the request; update it")?;
        let (options, warnings) = request.into_options()?;
        let mut result =
            scan(&options, &|latest| *progress.lock() = latest).await.map_err(|why| why.to_string())?;
        result.warnings.extend(warnings);
        Ok(result)
    };
    let reporting = async {
        loop {
            sleep(PROGRESS_INTERVAL).await;
            let latest = *progress.lock();
            send(Ok(Update::Progress(latest))).await;
        }
    };
    let result: Result<ScanResult, String> = tokio::select! {
        result = Box::pin(scanning) => result,
        never = reporting => never,
    };
    let ScanResult { devices, warnings, unverified, lacks_snmp } = match result {
        Ok(result) => result,
        Err(why) => return send(Err(why)).await,
    };
    let (mut part, mut bytes) = (Vec::new(), 0);
    for json in devices.iter().map(|device| serde_json::json!(device).to_string()) {
        bytes += json.len();
        part.push(json);
        if bytes >= PART_BYTES {
            send(Ok(Update::Devices(std::mem::take(&mut part)))).await;
            bytes = 0;
            sleep(PART_INTERVAL).await;
        }
    }
    send(Ok(Update::Devices(part))).await;
    send(Ok(Update::End(warnings, unverified, lacks_snmp))).await;
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Parent, ParentSource, SuggestedTemplate};

    fn options() -> ScanOptions {
        ScanOptions::new(Targets::parse("10.0.0.1-9, fd00::1", "10.0.0.4").unwrap())
    }

    #[test]
    fn a_poller_gets_only_the_secrets_that_its_addresses_may_receive() {
        let check =
            |name: &str| Check { community: format!("{REFERENCE_PREFIX}{name}}}"), ..Check::default() };
        let credential = |name: &str| SnmpCredential {
            name: name.to_owned(),
            check: check(name),
            variables: Default::default(),
        };
        let mut options = ScanOptions { snmp: vec![credential("lab"), credential("core")], ..options() };
        options.resolve_credentials =
            Arc::new(|check, address| match (check.community.contains("lab"), address) {
                (true, "10.0.0.2" | "10.0.0.3") => Check { community: "s3cret".to_owned(), ..check.clone() },
                _ => refuse_credentials(check, "no"),
            });
        let request = Request::new(&options);
        assert_eq!((request.secrets.len(), request.targets.len()), (1, 3));
        let (remote, _) = request.into_options().unwrap();
        assert_eq!(remote.targets, options.targets);
        let resolve = |name, address| (remote.resolve_credentials)(&check(name), address);
        assert_eq!(resolve("lab", "10.0.0.3").community, "s3cret");
        assert!(
            [resolve("lab", "10.0.0.5"), resolve("core", "10.0.0.3")]
                .iter()
                .all(|one| credential_refusal(one).is_some())
        );
    }

    #[test]
    fn a_result_cannot_reach_beyond_its_scan() {
        let at = |last: u8| {
            let address = IpAddr::from([10, 0, 0, last]);
            Device { address, addresses: vec![address], name: "db@other".to_owned(), ..Device::default() }
        };
        let check = |devices: Vec<Device>| {
            let options = options();
            let mut found = Found::new(&options);
            devices
                .iter()
                .try_for_each(|one| found.add(&serde_json::to_string(one).unwrap()))
                .map(|()| found.into_devices())
        };
        assert_eq!(check(vec![at(1)]).unwrap()[0].name, "10.0.0.1");
        let parent = Some(Parent { target: ParentTarget::Agent(7), source: ParentSource::Route });
        for devices in [
            vec![at(4)],
            vec![at(1), at(1)],
            vec![Device { notes: vec![String::new(); MAX_DEVICE_BYTES], ..at(1) }],
            vec![Device { addresses: at(2).addresses, ..at(1) }],
            vec![Device { parent, ..at(1) }],
            vec![Device { templates: vec![SuggestedTemplate::default()], ..at(1) }],
        ] {
            assert!(check(devices).is_err());
        }
    }
}
