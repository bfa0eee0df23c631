//! Parses SMS targets: `sms: +491701234567, +4915112345678 via send-sms`, or `… via
//! https://gateway.example.org/send?to=_number_&text=_text_`.

use super::CommandTarget;
use crate::channel::{has_http_scheme, parse_url, strip_prefix};
use std::collections::BTreeMap;

const SCHEME: &str = "sms:";
/// Maximum phone numbers per channel.
const MAX_NUMBERS: usize = 10;
/// Allowed number of digits. The minimum admits providers' short codes.
const DIGITS: std::ops::RangeInclusive<usize> = 3..=15;
/// The macros that pass the phone number and the text to a gateway.
const NUMBER_MACRO: &str = "_number_";
const TEXT_MACRO: &str = "_text_";

/// SMS recipients and the gateway that delivers to them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SmsTarget {
    /// Phone numbers without separators.
    pub numbers: Vec<String>,
    /// The gateway that sends the messages.
    pub gateway: SmsGateway,
}

/// A gateway that sends SMS messages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SmsGateway {
    /// A command that is run for each number.
    Command(CommandTarget),
    /// A URL that is requested for each number.
    Http(String),
}

impl SmsTarget {
    /// Parses an SMS target. Returns `None` if `to` is another type of target.
    ///
    /// # Errors
    /// If a phone number is invalid, there are too many, or the gateway is missing or invalid.
    pub fn parse(to: &str) -> Option<Result<SmsTarget, String>> {
        Some(SmsTarget::parse_without_scheme(strip_prefix(to.trim(), SCHEME)?))
    }

    fn parse_without_scheme(text: &str) -> Result<SmsTarget, String> {
        let no_gateway = "the SMS gateway is missing; use sms: NUMBER via COMMAND, or sms: NUMBER via \
             https://HOST/PATH";
        let (numbers, gateway) = text.split_once(" via ").ok_or(no_gateway)?;
        let numbers = numbers.split(',').map(normalized_number).collect::<Result<Vec<_>, _>>()?;
        if numbers.len() > MAX_NUMBERS {
            return Err(format!("too many phone numbers; the maximum is {MAX_NUMBERS}"));
        }
        let gateway = gateway.trim();
        if has_http_scheme(gateway) {
            if let Some(missing) = [NUMBER_MACRO, TEXT_MACRO].into_iter().find(|one| !gateway.contains(one)) {
                return Err(format!(
                    "the gateway URL must contain {missing}; use \
                     https://HOST/PATH?to={NUMBER_MACRO}&text={TEXT_MACRO}"
                ));
            }
            if gateway.contains(|c: char| c.is_control() || c.is_whitespace()) {
                return Err("the gateway URL contains a space; replace it with %20".to_owned());
            }
            parse_url(gateway)?;
            return Ok(SmsTarget { numbers, gateway: SmsGateway::Http(gateway.to_owned()) });
        }
        if gateway.split(' ').next().is_some_and(|name| name.contains("://")) {
            return Err("the gateway URL must begin with https:// or http://".to_owned());
        }
        let mut command = CommandTarget::parse_without_scheme(gateway)?;
        if command.arguments.is_empty() {
            command.arguments = vec![NUMBER_MACRO.to_owned(), TEXT_MACRO.to_owned()];
        }
        Ok(SmsTarget { numbers, gateway: SmsGateway::Command(command) })
    }

    /// Returns the macros that are available in a gateway's URL or arguments.
    pub fn macros(number: &str, text: &str) -> BTreeMap<String, String> {
        [(NUMBER_MACRO.to_owned(), number.to_owned()), (TEXT_MACRO.to_owned(), text.to_owned())].into()
    }
}

fn normalized_number(input: &str) -> Result<String, String> {
    let normalized_number: String =
        input.chars().filter(|c| !c.is_whitespace() && !"-/().".contains(*c)).collect();
    let digits = normalized_number.strip_prefix('+').unwrap_or(&normalized_number);
    let is_number = DIGITS.contains(&digits.len()) && digits.chars().all(|c| c.is_ascii_digit());
    if is_number {
        Ok(normalized_number)
    } else {
        Err(format!("{:?} is not a phone number; use the format +491701234567", input.trim()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_sms_targets() {
        let target = SmsTarget::parse("sms: +49 170 123-4567, 0151/1234 via send-sms").unwrap().unwrap();
        assert_eq!(target.numbers, ["+491701234567", "01511234"]);
        let SmsGateway::Command(command) = target.gateway else { panic!("expected a command gateway") };
        assert_eq!(command.expand_arguments(&SmsTarget::macros("+491", "disk full")), ["+491", "disk full"]);
        let url = "https://sms.example.org/send?to=_number_&text=_text_";
        let target = SmsTarget::parse(&format!("sms:+491701234567 via {url}")).unwrap().unwrap();
        assert_eq!(target.gateway, SmsGateway::Http(url.to_owned()));
        assert_eq!(SmsTarget::parse("kim@example.org"), None);
        for (invalid, why) in [
            ("sms: +491701234567", "gateway is missing"),
            ("sms: kim via x", "\"kim\" is not a phone number"),
            ("sms: -x via x", "is not a phone number"),
            ("sms: 123 via /bin/sh", "without a path"),
            ("sms: 123 via https://example.org/send?to=_number_", "must contain _text_"),
        ] {
            assert!(SmsTarget::parse(invalid).unwrap().unwrap_err().contains(why), "{invalid}");
        }
    }
}
