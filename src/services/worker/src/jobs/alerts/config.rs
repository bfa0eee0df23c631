//! Converts stored channels and delivery settings to the form that the transports take.

use elpis_notify::{Channel, OutboundSettings, Settings, SmtpSettings};
use elpis_store::{DeliverySettings, NotificationChannel};

pub(crate) fn channel_config(channel: &NotificationChannel) -> Channel {
    Channel {
        to: channel.target.clone(),
        service: channel.service.clone(),
        secret: channel.secret.expose().to_owned(),
        expect: channel.expect.clone(),
        language: channel.language.clone(),
    }
}

pub(crate) fn sender_settings(delivery: &DeliverySettings) -> Settings {
    let smtp = SmtpSettings {
        servers: delivery.smtp_servers.clone(),
        user: delivery.user.clone(),
        password: delivery.password.expose().to_owned(),
        sender: delivery.sender.clone(),
        ehlo_name: delivery.ehlo_name.clone(),
        oauth_token_url: delivery.oauth_token_url.clone(),
        oauth_client_id: delivery.oauth_client_id.clone(),
        oauth_client_secret: delivery.oauth_client_secret.expose().to_owned(),
        oauth_refresh_token: delivery.oauth_refresh_token.expose().to_owned(),
        oauth_scope: delivery.oauth_scope.clone(),
    };
    let outbound = OutboundSettings {
        ca_certificates: delivery.ca_certificates.clone(),
        proxy: delivery.proxy.clone(),
        proxy_user: delivery.proxy_user.clone(),
        proxy_password: delivery.proxy_password.expose().to_owned(),
        no_proxy: delivery.no_proxy.clone(),
    };
    Settings { smtp, outbound }
}
