//! Predicts the size of the numeric samples.

use elpis_api::database::{PredictedSize, StorageForecast};
use elpis_store::{GrowthModel, SampleSizes};

/// `main_days` and `history_days` are the retention in each database; 0 = forever.
pub fn predict_sizes(
    samples: &SampleSizes,
    main_days: u32,
    history_days: Option<u32>,
    modules: Option<u32>,
    interval_s: Option<u32>,
) -> StorageForecast {
    let (model, modules) = (GrowthModel::of(samples, interval_s), modules.unwrap_or(samples.modules));
    let size = |days: u32| match days {
        0 => PredictedSize { bytes: (model.bytes_per_day(modules) * 365.0).round(), per_year: true },
        days => PredictedSize { bytes: model.peak_bytes(modules, days).round(), per_year: false },
    };
    StorageForecast {
        modules,
        samples_per_module_day: model.samples_per_module_day,
        saved: model.saved,
        bytes_per_row: model.bytes_per_sample,
        bytes_per_day: model.bytes_per_day(modules).round(),
        main: size(main_days),
        history: history_days.map(size),
    }
}
