//! Text substitution with `macroNAME` and `module_macroNAME`.

use crate::diagnostic::Diagnostics;
use crate::lines::{Line, MAX_LINE_BYTES};

const MAX_MACROS: usize = 100;
const MAX_NAME_BYTES: usize = 64;
/// The characters that may be read, and the names that may be compared, for all modules together.
const MAX_STEPS: usize = 50_000_000;

/// The macros of one scope, longest name first.
#[derive(Default)]
pub(crate) struct Macros<'a>(Vec<(&'a str, Line<'a>)>);

impl<'a> Macros<'a> {
    /// Defines `name` as the value of `line`.
    pub(crate) fn define(
        &mut self,
        name: &'a str,
        line: Line<'a>,
        diagnostics: &mut Diagnostics,
    ) -> Result<(), String> {
        if !(1..=MAX_NAME_BYTES).contains(&name.len()) {
            return Err(format!(
                "expected a name of at most {MAX_NAME_BYTES} bytes directly after `macro`, as in `macro_host_ db1`"
            ));
        }
        if let Some((_, earlier)) = self.0.iter_mut().find(|(defined, _)| *defined == name) {
            diagnostics.overridden(earlier, &line);
            *earlier = line;
        } else if self.0.len() == MAX_MACROS {
            return Err(format!("there are more than {MAX_MACROS} macros; remove some"));
        } else {
            let position = self.0.partition_point(|(defined, _)| defined.len() >= name.len());
            self.0.insert(position, (name, line));
        }
        Ok(())
    }

    /// Replaces each name by its value. Replacement text is not searched again. Adds its work to `steps`.
    pub(crate) fn expand(&self, text: &str, steps: &mut usize) -> Result<String, String> {
        let mut expanded = String::new();
        let mut starts_name = [false; 256];
        self.0.iter().for_each(|(name, _)| starts_name[usize::from(name.as_bytes()[0])] = true);
        let mut rest = text;
        while let Some(next) = rest.chars().next() {
            let candidates = if starts_name[usize::from(rest.as_bytes()[0])] { &self.0[..] } else { &[] };
            *steps += 1 + candidates.len();
            if *steps > MAX_STEPS {
                return Err("the macros take too long to expand; use fewer or shorter ones".to_owned());
            }
            if let Some((name, line)) = candidates.iter().find(|(name, _)| rest.starts_with(name)) {
                expanded.push_str(line.value);
                rest = &rest[name.len()..];
            } else {
                expanded.push(next);
                rest = &rest[next.len_utf8()..];
            }
            if expanded.len() > MAX_LINE_BYTES {
                return Err("the value is longer than 64 KiB after macro expansion; shorten it".to_owned());
            }
        }
        Ok(expanded)
    }
}
