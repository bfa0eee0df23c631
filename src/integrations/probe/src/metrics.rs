//! Metrics checks: fetches an exporter's response, and applies the check's rules with the counters of its previous scrape.

mod evaluators;

use crate::http::{self, Error};
use crate::{ProbeFuture, ProbeJob, ProbeValue};
use elpis_metrics::catalog::{self, Catalog};
use elpis_metrics::template::Template;
use elpis_metrics::{Counters, Filter, Scrape, Selection, parse_rules, scrape};
use elpis_monitor::ModuleId;
use elpis_monitor::check::metrics::{describe_scrape, group_of, run_of};
use elpis_monitor::plugin::output::CheckDetails;
use evaluators::Evaluators;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, SystemTime};
use tokio::time::{Instant, timeout};

/// Counters are forgotten after this many intervals, because the check has then run elsewhere or not at all.
const MAX_AGE_INTERVALS: u32 = 3;
const MIN_MAX_AGE: Duration = Duration::from_secs(60);

/// The counters of a check's last scrape.
struct Previous {
    counters: Counters,
    /// The URL and the target, because the counters of another exporter would give wrong rates.
    source: (String, String),
    at: Instant,
    expires: Instant,
}

/// What the metrics checks of a prober share.
pub(crate) struct Scrapes {
    /// The last scrapes, and when to remove the expired ones.
    previous: Mutex<(HashMap<ModuleId, Arc<Previous>>, Instant)>,
    evaluators: Evaluators,
}

impl Default for Scrapes {
    fn default() -> Scrapes {
        Scrapes { previous: Mutex::new((HashMap::new(), Instant::now())), evaluators: Evaluators::default() }
    }
}

impl Scrapes {
    /// Returns a check's last scrape, and keeps it. Otherwise, a check whose evaluation times out now and then might never
    /// have rates, and its modules would keep their status.
    fn last(&self, check: ModuleId, now: Instant) -> Option<Arc<Previous>> {
        let (all, next_sweep) = &mut *self.previous.lock();
        if now >= *next_sweep {
            all.retain(|_, previous| now < previous.expires);
            *next_sweep = now + MIN_MAX_AGE;
        }
        all.get(&check).filter(|previous| previous.at < now && now < previous.expires).cloned()
    }
}

pub(crate) fn run<'a>(job: &'a ProbeJob<'a>) -> ProbeFuture<'a> {
    Box::pin(async move {
        match scrape_once(job).await {
            Ok(value) => Ok(value),
            Err(Error::Target(failure)) => Ok(failure.into_down()),
            Err(Error::Local(failure)) => Err(failure),
        }
    })
}

async fn scrape_once(job: &ProbeJob<'_>) -> Result<ProbeValue, Error> {
    let (check, scrapes) = (job.check, &job.prober.scrapes);
    let select = check.parameter("select").to_owned();
    let filter = Filter::parse(check.parameter("template_filter")).map_err(Error::local)?;
    let template = Template::named(check.parameter("exporter"));
    let body = http::fetch_metrics(job).await?;
    let (now, run) = (Instant::now(), run_of(check));
    let source = (check.parameter("url").to_owned(), job.target.to_owned());
    let previous = run.and_then(|(id, _)| scrapes.last(id, now)).filter(|previous| previous.source == source);
    let unix_time = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs_f64();
    let evaluate = move |stop: &AtomicBool| -> Result<_, Error> {
        let selected = elpis_regex::Budget::default().run(|| parse_rules(&select));
        let selected = selected.map_err(|why| Error::local(format!("select: {why}")))?;
        let bytes = body.complete(stop)?;
        let response = elpis_text::decode(&bytes);
        let template =
            template.or_else(|| selected.is_empty().then(|| Template::recognise(&response)).flatten());
        let selection = Selection { rules: &selected, template, filter: &filter };
        let previous = previous.as_ref().map(|one| (&one.counters, (now - one.at).as_secs_f64()));
        let result = scrape(&response, selection, previous, unix_time, stop)
            .map_err(|why| Error::target("response", why))?;
        let offers = if run.is_none() { catalog::offers(&response) } else { Vec::new() };
        Ok((result, Catalog { template: template.map_or("", |one| one.name), offers }))
    };
    let limit = job.timeout(job.prober.limits.tcp_timeout);
    let evaluation = scrapes.evaluators.run(run.map(|(id, _)| id), group_of(check), Arc::new(evaluate));
    let evaluated = timeout(limit, evaluation).await.map_err(|_| {
        let seconds = limit.as_secs();
        Error::local(format!(
            "this node has not evaluated the response within {seconds} s; select fewer series, or raise the timeout"
        ))
    })?;
    let (result, catalog) =
        evaluated.map_err(|error| Error::local(format!("cannot evaluate the response: {error}")))??;
    let (status, note) = describe_scrape(&result);
    let Scrape { mut series, unmet, counters, extent, .. } = result;
    if let Some((id, interval_s)) = run {
        series.extend(unmet);
        let expires = now + (Duration::from_secs(interval_s.into()) * MAX_AGE_INTERVALS).max(MIN_MAX_AGE);
        scrapes.previous.lock().0.insert(id, Arc::new(Previous { counters, source, at: now, expires }));
    }
    let details = CheckDetails { status, series, extent: Some(extent), catalog, ..CheckDetails::default() };
    Ok(ProbeValue { note, details: Some(Box::new(details)), ..ProbeValue::from("1".to_owned()) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counters_outlast_a_run_without_a_result() {
        let (scrapes, at) = (Scrapes::default(), Instant::now());
        let (counters, source) = Default::default();
        let previous = Previous { counters, source, at, expires: at + Duration::from_secs(30) };
        scrapes.previous.lock().0.insert(ModuleId(1), Arc::new(previous));
        let is_kept = |seconds| scrapes.last(ModuleId(1), at + Duration::from_secs(seconds)).is_some();
        assert_eq!([10, 20, 30].map(is_kept), [true, true, false]);
    }
}
