//! Checks that the credentials that a request needs could be decrypted, so that no placeholder is sent as a password.
//! Performs no I/O.

use elpis_monitor::alert::{SmsGateway, SmtpRelay};
use elpis_monitor::channel::{Target, parse_url};
use elpis_notify::{Channel, OutboundSettings, Settings};
use elpis_store::secrets::require_readable;
use std::net::IpAddr;

/// Fails if sending to a channel needs a value that cannot be decrypted.
pub(crate) fn check_channel(settings: &Settings, channel: &Channel) -> Result<(), String> {
    require_readable("the channel's target or key", &channel.to)?;
    require_readable("the channel's target or key", &channel.secret)?;
    match Target::parse(&channel.to, &channel.service)? {
        Target::Email(_) => check_email(settings),
        Target::Webhook(_) => check_proxy(&settings.outbound, &channel.to),
        Target::Sms(sms) => match sms.gateway {
            SmsGateway::Http(url) => check_proxy(&settings.outbound, &url),
            SmsGateway::Command(_) => Ok(()),
        },
        Target::SyslogSnmp(_) | Target::Command(_) | Target::Rotation(_) => Ok(()),
    }
}

/// Fails if requesting the heartbeat URL needs a value that cannot be decrypted.
pub(crate) fn check_heartbeat(settings: &Settings, url: &str) -> Result<(), String> {
    require_readable("the heartbeat URL", url)?;
    check_proxy(&settings.outbound, url)
}

/// Fails if sending an email needs a value that cannot be decrypted.
pub(crate) fn check_email(Settings { smtp, outbound }: &Settings) -> Result<(), String> {
    if SmtpRelay::parse_list(&smtp.servers)?.iter().all(|server| server.is_anonymous) {
        Ok(())
    } else if !smtp.oauth_token_url.is_empty() {
        require_readable("the OAuth client secret", &smtp.oauth_client_secret)?;
        require_readable("the OAuth refresh token", &smtp.oauth_refresh_token)?;
        check_proxy(outbound, &smtp.oauth_token_url)
    } else if smtp.user.is_empty() {
        Ok(())
    } else {
        require_readable("the SMTP password", &smtp.password)
    }
}

fn check_proxy(outbound: &OutboundSettings, url: &str) -> Result<(), String> {
    let is_exempt = |host: &str| outbound.no_proxy.split(',').any(|entry| covers(entry.trim(), host));
    let is_direct = || parse_url(url).is_ok_and(|url| url.host_str().is_some_and(is_exempt));
    if outbound.proxy.is_empty() || outbound.proxy_user.is_empty() || is_direct() {
        return Ok(());
    }
    require_readable("the proxy password", &outbound.proxy_password)
}

/// Returns whether an entry of `no_proxy` covers a host.
fn covers(entry: &str, host: &str) -> bool {
    let Ok(address) = host.trim_matches(['[', ']']).parse::<IpAddr>() else {
        let domain = entry.trim_start_matches('.');
        return entry == "*" || host == domain || !domain.is_empty() && host.ends_with(&format!(".{domain}"));
    };
    let (network, length) = entry.split_once('/').unwrap_or((entry, "128"));
    let equal_bits = match (address, network.parse()) {
        (IpAddr::V4(address), Ok(IpAddr::V4(network))) => {
            (address.to_bits() ^ network.to_bits()).leading_zeros()
        }
        (IpAddr::V6(address), Ok(IpAddr::V6(network))) => {
            (address.to_bits() ^ network.to_bits()).leading_zeros()
        }
        _ => return false,
    };
    entry.parse() == Ok(address) || length.parse::<u32>().is_ok_and(|length| equal_bits >= length)
}

#[cfg(test)]
mod tests {
    use super::*;

    const UNREADABLE: &str = "$elpis1$0123456789abcdef$AAAA!00";

    /// Returns the targets that fail after `change` has been applied to working settings.
    fn failing(change: impl FnOnce(&mut Settings)) -> Vec<&'static str> {
        let mut settings = Settings::default();
        (settings.smtp.servers, settings.smtp.user) = ("smtp://mail.example.org".into(), "kim".into());
        settings.outbound.proxy = "http://proxy.example.org".into();
        settings.outbound.proxy_user = "kim".into();
        settings.outbound.no_proxy = "lan.example, 10.0.0.0/8".into();
        change(&mut settings);
        let targets = [
            "kim@example.org",
            "https://example.org/hook",
            "https://chat.lan.example/hook",
            "http://10.1.2.3/hook",
            "http://11.1.2.3/hook",
            "command: page",
        ];
        let fails = |to: &&str| {
            let result = check_channel(&settings, &Channel { to: (*to).to_owned(), ..Channel::default() });
            result.inspect_err(|why| assert!(why.contains("cannot be decrypted"), "{why}")).is_err()
        };
        targets.into_iter().filter(fails).collect()
    }

    #[test]
    fn only_channels_that_need_an_unreadable_value_fail() {
        assert!(failing(|s| s.smtp.oauth_client_secret = UNREADABLE.into()).is_empty());
        assert_eq!(failing(|s| s.smtp.password = UNREADABLE.into()), ["kim@example.org"]);
        let oauth = |s: &mut Settings| {
            s.smtp.oauth_token_url = "https://example.org/token".into();
            s.smtp.oauth_refresh_token = UNREADABLE.into();
        };
        assert_eq!(failing(oauth), ["kim@example.org"]);
        assert_eq!(
            failing(|s| s.outbound.proxy_password = UNREADABLE.into()),
            ["https://example.org/hook", "http://11.1.2.3/hook"]
        );
        assert!(check_heartbeat(&Settings::default(), UNREADABLE).unwrap_err().contains("heartbeat URL"));
    }
}
