//! Certificate checks: fetches a server's certificate chain, and returns the number of days until it expires.

mod expiry;
mod starttls;

use crate::{Failure, ProbeFuture, ProbeJob, tcp, tls};
use elpis_monitor::check::certificate::effective_port;
use rustls::pki_types::{CertificateDer, UnixTime};
use std::{net::IpAddr, time::Duration};
use tokio::io::AsyncWriteExt;
use tokio::time::{Instant, sleep, timeout_at};

const DEFAULT_TIMEOUT: Duration = Duration::from_secs(5);
const DEFAULT_ATTEMPTS: u32 = 2;
/// Delay before a failed attempt is retried.
const RETRY_DELAY: Duration = Duration::from_millis(500);

pub(crate) fn run<'a>(job: &'a ProbeJob<'a>) -> ProbeFuture<'a> {
    Box::pin(async move {
        let (addresses, _permit) = job.resolve().await?;
        let server_name = match job.check.parameter("server_name") {
            "" => job.target.trim(),
            name => name,
        };
        let mut last_error = String::new();
        for attempt in 0..job.attempts(DEFAULT_ATTEMPTS) {
            if attempt > 0 {
                sleep(RETRY_DELAY).await;
            }
            match fetch_chain(job, &addresses, server_name).await? {
                Ok(chain) => {
                    let (ca, verify) = (job.check.parameter("ca"), job.check.parameter("verify_tls") != "no");
                    return expiry::evaluate(&chain, server_name, ca, verify, UnixTime::now())
                        .map_err(Failure::Failed);
                }
                Err(reason) => last_error = reason,
            }
        }
        Err(Failure::Failed(last_error))
    })
}

/// Returns the server's certificates without verifying them, so that the expiry of an invalid one is known too.
/// The inner error describes a failure that is worth retrying.
async fn fetch_chain(
    job: &ProbeJob<'_>,
    addresses: &[IpAddr],
    server_name: &str,
) -> Result<Result<Vec<CertificateDer<'static>>, String>, Failure> {
    let (guard, timeout) = (&job.prober.guard, job.timeout(DEFAULT_TIMEOUT));
    let deadline = Instant::now() + timeout;
    let timed_out = |step: &str| format!("{step} timed out after {} s", timeout.as_secs_f32());
    let mut stream =
        match tcp::connect(addresses, effective_port(job.check), deadline, timeout, guard).await? {
            Ok(stream) => stream,
            Err(reason) => return Ok(Err(reason)),
        };
    let negotiation = starttls::negotiate(&mut stream, job.check.parameter("starttls"), guard);
    match timeout_at(deadline, negotiation).await {
        Ok(Ok(())) => {}
        Ok(Err(Failure::Failed(reason))) => return Ok(Err(format!("STARTTLS failed: {reason}"))),
        Ok(Err(failure)) => return Err(failure),
        Err(_) => {
            return Ok(Err(format!("{}; check the port and the starttls setting", timed_out("STARTTLS"))));
        }
    }
    guard.ensure_valid()?;
    let mut stream = match timeout_at(deadline, tls::handshake(stream, server_name, "", false)).await {
        Ok(Ok(stream)) => stream,
        Ok(Err(reason)) => return Ok(Err(reason)),
        Err(_) => return Ok(Err(timed_out("the TLS handshake"))),
    };
    let chain = stream.get_ref().1.peer_certificates().unwrap_or_default().to_vec();
    guard.ensure_valid()?;
    // Closing cleanly only avoids an error in the server's log, so a failure does not affect the result.
    let _ = timeout_at(deadline, stream.shutdown()).await;
    Ok(Ok(chain))
}
