//! Translates the modules of the prediction server.

use crate::{Context, Item, Kind, Row};
use elpis_i18n::mark;
use serde_json::{Value, json};

/// Returns the entry for the `predictions` section. An error is the reason to skip the module.
pub(super) fn entry(context: Context<'_>, item: &mut Item, row: &Row) -> Result<Value, String> {
    let method = row.raw("custom_string_2");
    let unsupported = match row.int("prediction_module") {
        1 if method.starts_with("estimation") => None,
        2 | 5..=7 => Some("It belongs to a service or a cluster. Recreate that with `elpis service add`."),
        3 => Some("Its operations are not imported. Recreate it as a synthetic module."),
        4 => Some(
            "It is calculated from NetFlow data, which Elpis does not collect. Check the interface with SNMP instead.",
        ),
        _ => Some(
            "Elpis has no prediction with the same values. The closest is `elpis prediction add --method weekly`.",
        ),
    };
    if let Some(note) = unsupported {
        return Err(note.to_owned());
    }
    let source = item.refer(context, Kind::MODULE, row.int("custom_integer_1"));
    let source = source
        .ok_or("The module that it predicts was skipped or deleted. Resolve that, and import again.")?;
    let period = match row.int("custom_integer_2") {
        0 => "7d",
        1 => "31d",
        _ => "1d",
    };
    let source = format!("{}/{}", source.agent, source.name);
    let mut entry = json!({ "name": item.name, "agent": item.agent, "source": source, "period": period });
    let parameter = row.number("custom_string_1");
    if method == "estimation_absolute" {
        entry["ahead"] = parameter.to_string().into();
        return Ok(entry);
    }
    let (direction, verb) = if parameter > 0.0 { ("up", mark("rises")) } else { ("down", mark("falls")) };
    entry["limit"] = parameter.to_string().into();
    entry["direction"] = direction.into();
    item.differs(format!(
        "It counts the days until the value {verb} to {parameter}, and is 3650 instead of -1 if that never happens. Check its \
         direction and thresholds."
    ));
    Ok(entry)
}
