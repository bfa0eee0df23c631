//! The predicted size of the numeric samples for a number of modules, and its panel. Performs no I/O.

use super::service::Storage;
use elpis_api::database::{PredictedSize, StorageForecast};
use elpis_console_core::ui::form::FormState;
use elpis_monitor::format::format_size;
use elpis_monitor::setting::parse_u32;
use elpis_reports::storage::predict_sizes;
use maud::{Markup, html};

const MAX_MODULES: u32 = 100_000_000;

/// Parses the number of modules to predict the size for; `None` = the current number.
pub(super) fn parse_modules(input: Option<&str>) -> Result<Option<u32>, String> {
    let input = input.map(str::trim).filter(|text| !text.is_empty());
    input.map(|text| parse_u32(text, 1, MAX_MODULES)).transpose()
}

pub(super) fn predict(storage: &Storage, modules: Option<u32>) -> StorageForecast {
    predict_sizes(&storage.samples, storage.main_days, storage.history_days, modules)
}

pub(super) fn panel(forecast: &StorageForecast, form: &FormState) -> Markup {
    let size = |size: PredictedSize| match size.per_year {
        true => format!("{} more each year", format_size(size.bytes)),
        false => format!("up to {}", format_size(size.bytes)),
    };
    html! { section.panel #forecast {
        header { h2 { "Forecast" } span.muted { "numeric samples, from the current intervals and retention" } }
        form.pad method="get" action="/cluster/storage#forecast" {
            (form.field("modules", "Numeric modules").placeholder(&forecast.modules.to_string()).number())
            button.button { "Predict disk usage" }
        }
        dl.facts.pad {
            dt { "Predicted growth per day" } dd { (format_size(forecast.bytes_per_day)) }
            dt { "Main database, per node" } dd { (size(forecast.main)) }
            @if let Some(history) = forecast.history { dt { "History database" } dd { (size(history)) } }
            dt { "Based on" } dd {
                (format!("{:.0} samples per module and day, ", forecast.samples_per_module_day))
                @match forecast.saved {
                    Some(saved) => { (format!("{:.0} % of them unchanged", saved * 100.0)) }
                    None => { "all of them stored" }
                }
                (format!(", and {:.0} bytes per row", forecast.bytes_per_row))
            }
        }
    } }
}
