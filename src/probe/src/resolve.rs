//! Resolves a target's host name to IP addresses.

use crate::Failure;
use std::{net::IpAddr, time::Duration};
use tokio::sync::Semaphore;

/// Maximum number of addresses to try per host name.
const MOST: usize = 8;

/// Resolves host names with the system resolver. IP addresses are returned unchanged.
pub(crate) struct Resolver {
    /// Limits concurrent lookups. The system resolver blocks one thread per lookup, and an unresponsive name
    /// server must not exhaust the thread pool.
    questions: Semaphore,
}

impl Default for Resolver {
    fn default() -> Resolver {
        Resolver { questions: Semaphore::new(64) }
    }
}

impl Resolver {
    /// Returns up to [`MAX_ADDRESSES`] addresses of a target, in the system's order of preference.
    pub(crate) async fn resolve(&self, target: &str, limit: Duration) -> Result<Vec<IpAddr>, Failure> {
        let target = target.trim();
        if target.is_empty() {
            return Err(Failure::failed(
                "no target: neither the module nor its agent has an address; set one of them",
            ));
        }
        if let Ok(address) = target.parse() {
            return Ok(vec![address]);
        }
        let look_up = async {
            let _turn = self.questions.acquire().await.ok();
            let found = tokio::net::lookup_host((target, 0)).await?;
            let mut all: Vec<IpAddr> = Vec::new();
            for address in found.map(|address| address.ip()) {
                if !all.contains(&address) && all.len() < MOST {
                    all.push(address);
                }
            }
            Ok::<_, std::io::Error>(all)
        };
        match tokio::time::timeout(limit, look_up).await {
            Ok(Ok(all)) if all.is_empty() => {
                Err(Failure::failed(format!("the host name {target} has no IP address; check the target")))
            }
            Ok(Ok(all)) => Ok(all),
            Ok(Err(error)) => Err(Failure::failed(format!(
                "cannot resolve {target}: {error}; check the target and the node's name servers"
            ))),
            Err(_) => Err(Failure::failed(format!(
                "resolving {target} timed out after {} s; check the node's name servers",
                limit.as_secs_f32()
            ))),
        }
    }
}
