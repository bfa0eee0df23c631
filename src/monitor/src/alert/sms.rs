//! Parses SMS targets: `sms: +491701234567, +4915112345678 via send-sms`, or `… via
//! https://gateway.example.org/send?to=_number_&text=_text_`.

use super::Program;
use crate::channel::{has_http_scheme, parse_url, strip_prefix};
use std::collections::BTreeMap;

const SCHEME: &str = "sms:";
/// Maximum phone numbers per channel.
const PHONES: usize = 10;
/// Allowed number of digits. The minimum admits providers' short codes.
const DIGITS: std::ops::RangeInclusive<usize> = 3..=15;
/// The macros that pass the phone number and the text to a gateway.
const NUMBER: &str = "_number_";
const TEXT: &str = "_text_";

/// SMS recipients and the gateway that delivers to them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Phones {
    /// Phone numbers without separators.
    pub numbers: Vec<String>,
    /// The gateway that sends the messages.
    pub by: Gateway,
}

/// A gateway that sends SMS messages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Gateway {
    /// A command that is run for each number.
    Program(Program),
    /// A URL that is requested for each number.
    Web(String),
}

impl Phones {
    /// Parses an SMS target. Returns `None` if `to` is another type of target.
    ///
    /// # Errors
    /// If a phone number is invalid, there are too many, or the gateway is missing or invalid.
    pub fn typed(to: &str) -> Option<Result<Phones, String>> {
        Some(Phones::read(strip_prefix(to.trim(), SCHEME)?))
    }

    fn read(text: &str) -> Result<Phones, String> {
        let odd = "the SMS gateway is missing; use sms: NUMBER via COMMAND, or sms: NUMBER via \
             https://HOST/PATH";
        let (numbers, by) = text.split_once(" via ").ok_or(odd)?;
        let numbers = numbers.split(',').map(number).collect::<Result<Vec<_>, _>>()?;
        if numbers.len() > PHONES {
            return Err(format!("too many phone numbers; the maximum is {PHONES}"));
        }
        let by = by.trim();
        if has_http_scheme(by) {
            if let Some(lacks) = [NUMBER, TEXT].into_iter().find(|one| !by.contains(one)) {
                return Err(format!(
                    "the gateway URL must contain {lacks}; use \
                     https://HOST/PATH?to={NUMBER}&text={TEXT}"
                ));
            }
            if by.contains(|c: char| c.is_control() || c.is_whitespace()) {
                return Err("the gateway URL contains a space; replace it with %20".to_owned());
            }
            parse_url(by)?;
            return Ok(Phones { numbers, by: Gateway::Web(by.to_owned()) });
        }
        if by.split(' ').next().is_some_and(|name| name.contains("://")) {
            return Err("the gateway URL must begin with https:// or http://".to_owned());
        }
        let mut program = Program::read(by)?;
        if program.arguments.is_empty() {
            program.arguments = vec![NUMBER.to_owned(), TEXT.to_owned()];
        }
        Ok(Phones { numbers, by: Gateway::Program(program) })
    }

    /// Returns the macros that are available in a gateway's URL or arguments.
    pub fn macros(number: &str, text: &str) -> BTreeMap<String, String> {
        [(NUMBER.to_owned(), number.to_owned()), (TEXT.to_owned(), text.to_owned())].into()
    }
}

fn number(typed: &str) -> Result<String, String> {
    let number: String = typed.chars().filter(|c| !c.is_whitespace() && !"-/().".contains(*c)).collect();
    let digits = number.strip_prefix('+').unwrap_or(&number);
    let is_number = DIGITS.contains(&digits.len()) && digits.chars().all(|c| c.is_ascii_digit());
    if is_number {
        Ok(number)
    } else {
        Err(format!("{:?} is not a phone number; use the format +491701234567", typed.trim()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn telephones_are_read_as_typed() {
        let phones = Phones::typed("sms: +49 170 123-4567, 0151/1234 via send-sms").unwrap().unwrap();
        assert_eq!(phones.numbers, ["+491701234567", "01511234"]);
        let Gateway::Program(program) = phones.by else { panic!("expected a command gateway") };
        assert_eq!(program.filled(&Phones::macros("+491", "disk full")), ["+491", "disk full"]);
        let web = "https://sms.example.org/send?to=_number_&text=_text_";
        let phones = Phones::typed(&format!("sms:+491701234567 via {web}")).unwrap().unwrap();
        assert_eq!(phones.by, Gateway::Web(web.to_owned()));
        assert_eq!(Phones::typed("kim@example.org"), None);
        for (odd, why) in [
            ("sms: +491701234567", "gateway is missing"),
            ("sms: kim via x", "\"kim\" is not a phone number"),
            ("sms: -x via x", "is not a phone number"),
            ("sms: 123 via /bin/sh", "without a path"),
            ("sms: 123 via https://example.org/send?to=_number_", "must contain _text_"),
        ] {
            assert!(Phones::typed(odd).unwrap().unwrap_err().contains(why), "{odd}");
        }
    }
}
