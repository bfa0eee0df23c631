//! UDP checks: sends one datagram and waits for one response. A boolean check is 1 if the expected text
//! arrives in time, or any response if no text is configured.

use crate::{Ask, Failure, Found, pattern, tcp::local_trouble};
use elpis_monitor::{Check, Kind};
use elpis_regex::Budget;
use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    time::Duration,
};
use tokio::{
    net::UdpSocket,
    time::{Instant, timeout_at},
};

pub(crate) async fn run(
    check: &Check,
    kind: Kind,
    addresses: &[IpAddr],
    timeout: Duration,
    tries: u32,
    ask: &Ask,
) -> Result<Found, Failure> {
    if check.port == 0 {
        return Err(Failure::failed("a UDP check needs a port from 1 to 65535; set it in the module"));
    }
    let exchanges = pattern::exchanges(check)?;
    let Some(exchange) = exchanges.first() else {
        return Err(Failure::failed("the check has no exchange to run"));
    };
    // A timeout is the only sign of a wrong address, so divide the time equally among the addresses.
    let share = timeout / u32::try_from(addresses.len()).unwrap_or(1).max(1);
    let (mut why, mut budget) = (String::new(), Budget::default());
    // Only a request that actually left this node says anything about the target.
    let mut asked_one = false;
    for address in (0..tries).flat_map(|_| addresses) {
        let peer = SocketAddr::new(*address, check.port);
        let any: IpAddr =
            if address.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
        let deadline = Instant::now() + share;
        let asked = async {
            let socket = UdpSocket::bind((any, 0)).await?;
            // A connected socket ignores datagrams from other peers, and reports a closed port immediately.
            socket.connect(peer).await?;
            Ok::<_, std::io::Error>(socket)
        };
        let socket = match asked.await {
            Ok(socket) => socket,
            Err(error) => {
                why = format!("cannot open a socket for {peer}: {error}");
                continue;
            }
        };
        ask.may_send()?;
        if let Err(error) = socket.send(&exchange.send).await {
            asked_one |= !local_trouble(&error);
            why = format!("cannot send to {peer}: {error}");
            continue;
        }
        asked_one = true;
        let mut answer = vec![0; 2048];
        loop {
            match timeout_at(deadline, socket.recv(&mut answer)).await {
                Ok(Ok(n)) => {
                    let fits = match &exchange.expect {
                        Some(expect) => pattern::is_expected(expect, &answer[..n], &mut budget).await?,
                        None => true,
                    };
                    match kind {
                        Kind::Boolean if fits => return Ok("1".to_owned().into()),
                        _ if fits => return pattern::value(&answer[..n], kind).map(Found::from),
                        _ => why = format!("no response from {peer} contained the expected text"),
                    }
                }
                Ok(Err(error)) => {
                    why = format!("no response from {peer}: {error}");
                    break;
                }
                Err(_) => {
                    if why.is_empty() {
                        why = format!("no response from {peer} within {} s", share.as_secs_f32());
                    }
                    break;
                }
            }
        }
    }
    match kind {
        Kind::Boolean if asked_one => Ok(Found::down(why)),
        _ => Err(Failure::Failed(why)),
    }
}
