//! Adds and removes addresses on this machine's interfaces through netlink.

use crate::{VipError, ethernet};
use futures_util::TryStreamExt;
use rtnetlink::packet_route::address::{AddressAttribute, AddressMessage, CacheInfo};
use rtnetlink::{Handle, new_connection};
use std::io::{Error, Result};
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;
use tokio::time::timeout;

/// Time after the last refresh at which the kernel removes an address, in seconds.
pub(crate) const LIFETIME_S: u32 = 2;
/// Prefix length of a single host address.
const HOST_PREFIX_LEN: u8 = 32;
/// Timeout for a netlink request. Netlink responds immediately unless something is wrong.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);

pub(crate) struct Netlink {
    handle: Handle,
}

impl Netlink {
    /// Opens the netlink connection, which lives as long as the process.
    pub(crate) fn open() -> std::result::Result<Netlink, VipError> {
        let (connection, handle, _) = new_connection().map_err(|error| VipError::Open("netlink", error))?;
        tokio::spawn(connection);
        Ok(Netlink { handle })
    }

    /// Adds or refreshes the address as a /32, with a lifetime of [`LIFETIME_S`] from now.
    pub(crate) async fn assign(&self, address: Ipv4Addr) -> Result<()> {
        let interface = ethernet::find_interface(address)?;
        let mut request =
            self.handle.address().add(interface.index, IpAddr::V4(address), HOST_PREFIX_LEN).replace();
        let mut lifetime = CacheInfo::default();
        (lifetime.ifa_preferred, lifetime.ifa_valid) = (LIFETIME_S, LIFETIME_S);
        request.message_mut().attributes.push(AddressAttribute::CacheInfo(lifetime));
        with_timeout(request.execute()).await
    }

    /// Removes the address from every interface that has it.
    pub(crate) async fn release(&self, address: Ipv4Addr) -> Result<()> {
        // Remove only a /32, as added here. The same address with a network prefix would be the machine's
        // own.
        let all = self.handle.address().get().set_address_filter(IpAddr::V4(address));
        let all = all.set_prefix_length_filter(HOST_PREFIX_LEN).execute();
        let found: Vec<AddressMessage> = with_timeout(all.try_collect()).await?;
        for message in found {
            with_timeout(self.handle.address().del(message).execute()).await?;
        }
        Ok(())
    }
}

async fn with_timeout<T>(work: impl Future<Output = std::result::Result<T, rtnetlink::Error>>) -> Result<T> {
    let result = timeout(REQUEST_TIMEOUT, work).await;
    result.map_err(|_| Error::other("the netlink request timed out"))?.map_err(|error| match error {
        rtnetlink::Error::NetlinkError(message) => Error::other(message.to_io().to_string()),
        other => Error::other(other.to_string()),
    })
}
