//! One attempt at a transaction: runs its steps in order, with shared cookies, variables and timeout.

use super::body::Body;
use super::content::{self, Evaluation};
use super::cookies::CookieJar;
use super::error::Error;
use super::exchange::{self, BodyUse};
use super::request::{Request, Variables, host_name, normalize_host};
use super::timing::Timer;
use super::{Measurement, connection, redirect};
use crate::{ProbeJob, credentials::Secrets, pattern::Exchange};
use elpis_monitor::check::http::{Step, Transaction};
use hyper::{StatusCode, http::response::Parts};
use std::sync::Arc;

pub(super) struct Session<'a> {
    job: &'a ProbeJob<'a>,
    transaction: &'a Arc<Transaction>,
    measurement: Measurement,
    secrets: &'a Secrets,
    timer: Timer,
    cookies: CookieJar,
    variables: Variables,
    /// The host of the first URL, whose address the module's target replaces.
    first_host: Option<String>,
    is_repeatable: bool,
}

impl<'a> Session<'a> {
    pub(super) fn new(
        job: &'a ProbeJob<'a>,
        transaction: &'a Arc<Transaction>,
        measurement: Measurement,
        secrets: &'a Secrets,
    ) -> Session<'a> {
        Session {
            job,
            transaction,
            measurement,
            secrets,
            timer: Timer::new(job.timeout(job.prober.limits.tcp_timeout), transaction.phase),
            cookies: CookieJar::default(),
            variables: Variables::new(),
            first_host: None,
            is_repeatable: true,
        }
    }

    /// Returns whether every request sent so far was idempotent.
    pub(super) fn is_repeatable(&self) -> bool {
        self.is_repeatable
    }

    /// Returns the module's value.
    pub(super) async fn run(&mut self) -> Result<String, Error> {
        let steps = &self.transaction.steps;
        let last = steps.len().checked_sub(1).ok_or_else(|| Error::local("the check has no URL; set one"))?;
        let value_step = match self.measurement {
            Measurement::Availability | Measurement::Time => None,
            Measurement::StatusLine => Some(last),
            Measurement::Number | Measurement::Text => {
                Some(steps.iter().rposition(|step| step.value.is_some()).unwrap_or(last))
            }
        };
        let mut value = None;
        for index in 0..=last {
            let measurement = (value_step == Some(index)).then_some(self.measurement);
            let result = self.run_step(index, measurement).await;
            value = result.map_err(|error| error.in_step(index, last + 1))?.or(value);
        }
        Ok(value.unwrap_or_else(|| match self.measurement {
            Measurement::Time => format!("{:.6}", self.timer.reported().as_secs_f64()),
            _ => "1".to_owned(),
        }))
    }

    /// Returns a value if and only if `measurement` is set.
    async fn run_step(
        &mut self,
        index: usize,
        measurement: Option<Measurement>,
    ) -> Result<Option<String>, Error> {
        let transaction = self.transaction;
        let step = &transaction.steps[index];
        let request = Request::of(step, &self.variables)?;
        let body_use = match measurement {
            Some(Measurement::StatusLine) => BodyUse::Skip,
            None if step.assertions.is_empty() && step.variables.is_empty() => BodyUse::Discard,
            _ => BodyUse::Retain,
        };
        let sent = Exchange { send: request.private_text(), expect: None };
        let (head, body) = self.fetch(step, request, body_use).await?;
        if measurement == Some(Measurement::StatusLine) {
            return Ok(Some(content::to_stored_text(exchange::status_line(&head), self.secrets)));
        }
        if !step.status.contains(head.status.as_u16()) {
            let status = exchange::describe_status(head.status);
            return Err(Error::target("status", format!("{status}, expected {}", step.status)));
        }
        if body_use != BodyUse::Retain {
            return Ok(None);
        }
        let (transaction, secrets) = (Arc::clone(transaction), self.secrets.clone());
        let extracted =
            Evaluation { transaction, step: index, body, measurement, secrets, sent }.run().await?;
        self.variables.extend(extracted.variables);
        Ok(extracted.value)
    }

    /// Sends a request and follows its redirects. Returns the final response.
    async fn fetch(
        &mut self,
        step: &Step,
        mut request: Request,
        body_use: BodyUse,
    ) -> Result<(Parts, Body), Error> {
        let max_redirects = self.transaction.max_redirects;
        let body_use = move |head: &Parts| {
            let is_final = !redirect::is_followed(head, step, max_redirects);
            if is_final && step.status.contains(head.status.as_u16()) { body_use } else { BodyUse::Skip }
        };
        for _ in 0..=max_redirects {
            let (head, body) = self.send(step, &request, body_use).await?;
            if !redirect::is_followed(&head, step, max_redirects) {
                return Ok((head, body));
            }
            let location = head.headers.get(hyper::header::LOCATION).ok_or_else(|| {
                let status = exchange::describe_status(head.status);
                Error::target("redirect", format!("{status} without a Location header"))
            })?;
            request = redirect::follow(request, head.status, location)?;
        }
        Err(Error::target("redirect", format!("more than {max_redirects} redirects")))
    }

    /// Sends one request on a new connection.
    async fn send(
        &mut self,
        step: &Step,
        request: &Request,
        body_use: impl FnOnce(&Parts) -> BodyUse,
    ) -> Result<(Parts, Body), Error> {
        let (prober, transaction, url) = (self.job.prober, self.transaction, &request.url);
        let destination = self.destination(host_name(url));
        let cookies = if step.use_cookies { self.cookies.pairs(url) } else { Vec::new() };
        let message = request.to_message(transaction, &destination, cookies)?;
        let (stream, _permit) =
            connection::open(prober, transaction, url, &destination, &mut self.timer).await?;
        prober.guard.ensure_valid()?;
        self.is_repeatable &= request.method.is_idempotent();
        let (head, body) = exchange::send(stream, message, &mut self.timer, body_use).await?;
        if transaction.proxy.is_some() && head.status == StatusCode::PROXY_AUTHENTICATION_REQUIRED {
            return Err(Error::target(
                "proxy",
                format!("the proxy responded with {}", exchange::describe_status(head.status)),
            ));
        }
        if step.use_cookies {
            self.cookies.store(url, &head.headers)?;
        }
        Ok((head, body))
    }

    /// Returns the host to connect to for a URL's host.
    fn destination(&mut self, host: String) -> String {
        let is_first_host = *self.first_host.get_or_insert_with(|| host.clone()) == host;
        if is_first_host && !self.job.target.trim().is_empty() {
            normalize_host(self.job.target)
        } else {
            host
        }
    }
}
