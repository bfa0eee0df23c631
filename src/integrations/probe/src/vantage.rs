//! Probes on request, such as test runs and table walks. They run in this process or on a poller, whichever is in the
//! target's network.
//!
//! The encoding of requests and responses is part of the [pollers' protocol](elpis_source_api::poller).

use crate::{Outcome, ProbeRequest, Prober, SnmpWalk};
use elpis_metrics::Series;
use elpis_monitor::{Check, ModuleType, Status};
use elpis_source_api::poller::SiteRequest;
use elpis_source_api::{SiteClient, decode, encode};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;

/// Time that the link to a site may add to a probe's own limit.
const LINK_TIMEOUT: Duration = Duration::from_secs(15);

/// The place from which a target is probed.
#[derive(Clone, Debug)]
pub enum Vantage {
    /// This process.
    Here(Arc<Prober>),
    /// A poller of a site.
    Site(SiteClient),
}

/// The result of running a check once.
#[derive(Clone, Debug, PartialEq)]
pub struct TestRun {
    /// The poller that ran it; `None` = this process, or no poller could.
    pub poller: Option<String>,
    /// The value, or the reason why there is none.
    pub found: Result<TestValue, String>,
}

/// What a test run has found.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct TestValue {
    /// The value as text.
    pub raw: String,
    /// The reason why a boolean check is 0, or a plugin's message.
    pub note: String,
    /// The status that a plugin or a certificate determines.
    pub status: Option<Status>,
    /// The selected series of an exporter.
    pub series: Vec<Series>,
    /// The template that suits an exporter; empty = none.
    pub template: String,
    /// What an exporter offers: each rule, its description and its number of modules.
    pub offers: Vec<(String, String, usize)>,
}

#[derive(Serialize, Deserialize)]
struct Request {
    check: Check,
    kind: ModuleType,
    target: String,
    limit: Duration,
    work: Work,
}

#[derive(Serialize, Deserialize)]
enum Work {
    Test,
    /// Walk these OIDs.
    Walk(Vec<String>),
}

impl Vantage {
    /// Runs a check once, for at most `limit`.
    pub async fn test(&self, request: ProbeRequest<'_>, limit: Duration) -> TestRun {
        match self {
            Vantage::Here(prober) => TestRun { poller: None, found: prober.test(request, limit).await },
            Vantage::Site(site) => match run_in_site(site, request, Work::Test, limit).await {
                Ok((poller, found)) => TestRun { poller: Some(poller), found },
                Err(why) => TestRun { poller: None, found: Err(why) },
            },
        }
    }

    /// Like [`Prober::walk_snmp`].
    ///
    /// # Errors
    /// If the first root cannot be read, or the site cannot be reached.
    pub async fn walk_snmp(
        &self,
        request: ProbeRequest<'_>,
        roots: &[String],
        limit: Duration,
    ) -> Result<SnmpWalk, String> {
        match self {
            Vantage::Here(prober) => prober.walk_snmp(request, roots, limit).await.map_err(|why| why.text),
            Vantage::Site(site) => {
                match run_in_site::<SnmpWalk>(site, request, Work::Walk(roots.to_vec()), limit).await? {
                    (poller, Ok(walk)) if !walk.is_within_limits() => {
                        Err(format!("the response of the poller {poller} exceeds the limits of a walk"))
                    }
                    (_, result) => result,
                }
            }
        }
    }
}

/// Returns the name of the poller that did the work, and its result.
async fn run_in_site<T: DeserializeOwned>(
    site: &SiteClient,
    ProbeRequest { check, kind, target }: ProbeRequest<'_>,
    work: Work,
    limit: Duration,
) -> Result<(String, Result<T, String>), String> {
    let request = Request { check: check.clone(), kind, target: target.to_owned(), limit, work };
    let payload = encode(&request).map_err(|error| error.to_string())?;
    let (poller, response) =
        site.send(&SiteRequest::Probe(payload)).await?.receive(limit + LINK_TIMEOUT).await?;
    let result = decode(&response).map_err(|error| format!("the poller {poller} has failed: {error}"))?;
    Ok((poller, result))
}

impl Prober {
    async fn test(&self, request: ProbeRequest<'_>, limit: Duration) -> Result<TestValue, String> {
        let probe = Box::pin(self.run(request.check, request.kind, request.target));
        let result = tokio::time::timeout(limit, probe).await.map_err(|_| {
            format!(
                "the test was stopped after {} s without a result; use fewer retries to test this check",
                limit.as_secs()
            )
        })?;
        let raw = match result.outcome {
            Outcome::Data(raw) => raw,
            Outcome::Error(why) => return Err(why),
            Outcome::Cancelled => return Err("the test was cancelled; try again".to_owned()),
        };
        let details = *result.details.unwrap_or_default();
        Ok(TestValue {
            raw,
            note: result.note,
            status: details.status,
            series: details.series,
            template: details.catalog.template.to_owned(),
            offers: details.catalog.offers.into_iter().map(|one| (one.rule, one.help, one.modules)).collect(),
        })
    }

    /// Processes a request that a [`Vantage::Site`] has sent to this poller. The response has at most `max_bytes`.
    pub async fn respond(&self, payload: &[u8], max_bytes: usize) -> Vec<u8> {
        let response = match decode::<Request>(payload) {
            Err(error) => Err(error),
            Ok(Request { check, kind, target, limit, work }) => {
                let request = ProbeRequest { check: &check, kind, target: &target };
                match work {
                    Work::Test => encode(&self.test(request, limit).await),
                    Work::Walk(roots) => encode(
                        &Box::pin(self.walk_snmp(request, &roots, limit)).await.map_err(|why| why.text),
                    ),
                }
            }
        };
        match response {
            Ok(response) if response.len() <= max_bytes => response,
            Ok(_) => Prober::refuse(&format!(
                "the result is larger than the {max_bytes} bytes that a poller may send"
            )),
            Err(error) => Prober::refuse(&format!("the poller cannot process the request: {error}")),
        }
    }

    /// Returns the response that refuses any request for this reason.
    pub fn refuse(why: &str) -> Vec<u8> {
        // Encoding a text cannot fail, and an empty response would be reported as malformed.
        encode(&Err::<(), &str>(why)).unwrap_or_default()
    }
}
