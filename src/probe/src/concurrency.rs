//! Limits the number of concurrent probes per target address.

use std::{
    collections::HashMap,
    net::IpAddr,
    sync::{Arc, Mutex, PoisonError},
};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

type Map = Arc<Mutex<HashMap<IpAddr, Arc<Semaphore>>>>;

/// One semaphore per address. An entry exists only while a probe holds or awaits its permits.
pub(crate) struct Targets {
    map: Map,
    each: usize,
}

/// Permission to probe one address. It is released on drop.
pub(crate) struct Turn {
    map: Map,
    address: IpAddr,
    semaphore: Arc<Semaphore>,
    permit: Option<OwnedSemaphorePermit>,
}

impl Targets {
    pub(crate) fn new(each: usize) -> Targets {
        Targets { map: Map::default(), each }
    }

    /// Waits for permits to run `probes` probes against `address`, capped at the per-target limit.
    pub(crate) async fn acquire(&self, address: IpAddr, probes: usize) -> Turn {
        let semaphore = {
            let mut map = self.map.lock().unwrap_or_else(PoisonError::into_inner);
            Arc::clone(map.entry(address).or_insert_with(|| Arc::new(Semaphore::new(self.each))))
        };
        // Create the guard before waiting, so that the map entry is also cleaned up if the wait is cancelled.
        let mut turn =
            Turn { map: Arc::clone(&self.map), address, semaphore: Arc::clone(&semaphore), permit: None };
        // These semaphores are never closed, so this cannot fail.
        turn.permit = semaphore.acquire_many_owned(permits(probes, self.each)).await.ok();
        turn
    }
}

/// Returns the number of permits for a batch of probes. It is capped at `capacity`, because a request for
/// more would wait forever.
pub(crate) fn permits(probes: usize, most: usize) -> u32 {
    u32::try_from(probes.clamp(1, most)).unwrap_or(u32::MAX)
}

/// Releases all permits in excess of `probes`.
pub(crate) fn keep(permit: &mut OwnedSemaphorePermit, probes: usize) {
    let surplus = permit.num_permits().saturating_sub(probes);
    drop(permit.split(surplus));
}

impl Turn {
    /// Releases the permits of finished probes, keeping enough for the `probes` that are still running.
    pub(crate) fn keep(&mut self, probes: usize) {
        if let Some(permit) = &mut self.permit {
            keep(permit, probes);
        }
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        self.permit = None;
        let mut map = self.map.lock().unwrap_or_else(PoisonError::into_inner);
        // The map holds one reference and this guard the other, so no other probe is running or waiting.
        if Arc::strong_count(&self.semaphore) <= 2 {
            map.remove(&self.address);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_third_probe_of_one_address_waits_and_another_address_does_not() {
        let targets = Targets::new(2);
        let (a, b): (IpAddr, IpAddr) = ("127.0.0.1".parse().unwrap(), "127.0.0.2".parse().unwrap());
        let first = targets.acquire(a, 1).await;
        let _second = targets.acquire(a, 1).await;
        let _other = targets.acquire(b, 1).await;
        {
            let mut third = std::pin::pin!(targets.acquire(a, 1));
            assert!(futures_poll(third.as_mut()).await, "must wait");
            drop(first);
            drop(third.await);
        }
        drop(_second);
        drop(_other);
        // A batch that exceeds the limit takes all permits instead of waiting forever.
        let mut large = targets.acquire(a, 5).await;
        assert!(futures_poll(std::pin::pin!(targets.acquire(a, 1))).await, "must wait");
        large.keep(1);
        drop(targets.acquire(a, 1).await);
        drop(large);
        assert!(targets.map.lock().unwrap().is_empty());
    }

    /// Polls the future once and returns whether it is pending.
    async fn futures_poll<F: Future>(mut f: std::pin::Pin<&mut F>) -> bool {
        std::future::poll_fn(|cx| std::task::Poll::Ready(f.as_mut().poll(cx).is_pending())).await
    }
}
