//! Collects the global tokens of the main file and gives typed access to them.

use std::collections::BTreeMap;

use crate::diagnostic::Diagnostics;
use crate::lines::Line;
use crate::{tokens, values};

const MAX_PINS: usize = 16;

/// The last occurrence of each supported global token.
pub(crate) struct Globals<'a, 'd> {
    lines: BTreeMap<&'a str, Line<'a>>,
    /// `server_pin` and `secondary_server_pin` accumulate.
    pins: Vec<Line<'a>>,
    pub(crate) diagnostics: &'d mut Diagnostics,
}

impl<'a, 'd> Globals<'a, 'd> {
    /// Reports repeated, unsupported and unknown tokens among `lines`, and keeps the rest.
    pub(crate) fn collect(lines: &[Line<'a>], diagnostics: &'d mut Diagnostics) -> Self {
        let last_values: BTreeMap<_, _> = lines.iter().map(|line| (line.token, line.value)).collect();
        let is_off = |value: &str| value.is_empty() || values::flag(value) == Ok(false);
        let mut globals = Self { lines: BTreeMap::new(), pins: Vec::new(), diagnostics };
        for line in lines {
            let server_token = line.token.strip_prefix("secondary_").unwrap_or(line.token);
            if server_token == "server_pin" {
                globals.pins.push(*line);
            } else if tokens::GLOBAL.contains(&line.token)
                || tokens::SERVER.contains(&server_token)
                || custom_field(line.token).is_some()
            {
                let earlier = globals.lines.insert(line.token, *line);
                if let Some(earlier) = earlier.filter(|earlier| earlier.value != line.value) {
                    globals.diagnostics.overridden(&earlier, line);
                }
            } else if let Some(feature) = tokens::unsupported(line.token) {
                let setting = feature.switch.map_or(Some(&line.value), |switch| last_values.get(switch));
                if setting.is_some_and(|value| !is_off(value)) {
                    globals.diagnostics.warning(line, feature.message(line));
                }
            } else if !line.unreadable {
                globals.diagnostics.warning(line, tokens::unknown(line));
            }
        }
        globals
    }

    pub(crate) fn line(&self, token: &str) -> Option<Line<'a>> {
        self.lines.get(token).copied()
    }

    pub(crate) fn lines(&self) -> impl Iterator<Item = &Line<'a>> {
        self.lines.values()
    }

    /// The token's value, unless it is absent or empty.
    pub(crate) fn text(&self, token: &str) -> Option<String> {
        self.line(token).filter(|line| !line.value.is_empty()).map(|line| line.value.to_owned())
    }

    /// The token's parsed value, unless it is absent or invalid.
    pub(crate) fn get<T>(&mut self, token: &str, parse: impl FnOnce(&str) -> Result<T, String>) -> Option<T> {
        let line = self.line(token)?;
        parse(line.value)
            .map_err(|reason| self.diagnostics.error(&line, format!("`{token}` is ignored: {reason}")))
            .ok()
    }

    /// All values of a pin token.
    pub(crate) fn pins(&mut self, token: &str) -> Vec<String> {
        let mut pins = Vec::new();
        for line in self.pins.iter().filter(|line| line.token == token) {
            pins.extend(values::list(line.value).take(MAX_PINS + 1).map(str::to_owned));
            if pins.len() > MAX_PINS {
                pins.truncate(MAX_PINS);
                self.diagnostics
                    .error(line, format!("only the first {MAX_PINS} pins are used; remove the others"));
            } else if line.value.is_empty() {
                self.diagnostics.error(line, format!("`{token}` is ignored: expected a value"));
            }
        }
        pins
    }
}

/// For `custom_fieldN_name` and `custom_fieldN_value`, the digits of N and the last word.
pub(crate) fn custom_field(token: &str) -> Option<(&str, &str)> {
    let (number, part) = token.strip_prefix("custom_field")?.split_once('_')?;
    let is_number = (1..=9).contains(&number.len()) && number.bytes().all(|byte| byte.is_ascii_digit());
    (is_number && matches!(part, "name" | "value")).then_some((number, part))
}
