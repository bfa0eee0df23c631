//! API handlers that browse a device and add its checks.

use super::service;
use crate::sites::vantage;
use bytes::Bytes;
use elpis_api::snmp::AddOfferedChecksRequest;
use elpis_console_core::auth::Caller;
use elpis_console_core::http::error::ApiError;
use elpis_console_core::http::json::{ApiResult, json_response, parse_body};
use elpis_console_core::http::time_input::ParseDuration;
use elpis_monitor::alert::matches_wildcard;
use elpis_monitor::check::definition::MAX_INTERVAL_S;
use elpis_monitor::time::Unit;
use elpis_store::AddChecks;

pub(super) async fn browse(caller: Caller, body: Bytes) -> ApiResult {
    let device: elpis_api::snmp::SnmpDevice = parse_body(&body)?;
    let template = service::parse_device(&device)?;
    let site = vantage::choose_site(&caller, &vantage::parse(Some(&device.site))?, None).await?;
    Ok(json_response(&service::browse(&caller, template, &site).await?.describe()))
}

pub(super) async fn add(caller: Caller, body: Bytes) -> ApiResult {
    let AddOfferedChecksRequest { device, names, recommended, agent, interval_s } = parse_body(&body)?;
    let interval_s = interval_s.duration("interval_s", Unit::Seconds, 0..=MAX_INTERVAL_S)?.unwrap_or(0);
    if names.len() > AddChecks::MAX_CHECKS || (names.is_empty() && !recommended) {
        let text = format!("specify 1 to {} names, or ask for the recommended checks", AddChecks::MAX_CHECKS);
        return Err(ApiError::bad_request(text));
    }
    let template = service::parse_device(&device)?;
    let setting = vantage::parse(Some(&device.site))?;
    let stored = match &agent {
        Some(name) => caller.store()?.resolve_agent(name, caller.now()).await?,
        None => None,
    };
    let site = vantage::choose_site(&caller, &setting, stored.as_ref().map(|row| &row.agent)).await?;
    let device = service::browse(&caller, template, &site).await?;
    let agent =
        agent.or_else(|| (!site.is_empty()).then(|| elpis_monitor::site::qualify(device.host(), &site)));
    let mut is_selected: Vec<bool> =
        device.offers.iter().map(|offer| recommended && offer.is_recommended).collect();
    for pattern in &names {
        let mut is_found = false;
        for (offer, is_selected) in device.offers.iter().zip(&mut is_selected) {
            if matches_wildcard(pattern, &offer.name) {
                (*is_selected, is_found) = (true, true);
            }
        }
        if !is_found {
            let text = format!(
                "the device offers no check named {pattern:?}, so none was added; browse it for names"
            );
            return Err(ApiError::bad_request(text));
        }
    }
    Ok(json_response(
        &service::add(&caller, &device, &is_selected, (agent, ("", &setting)), interval_s).await?,
    ))
}
