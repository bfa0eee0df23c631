//! PURE: Offers temperatures, fan speeds, voltages and other sensors.

use super::table::{Column, RowNames};
use super::{BOOLEAN, Category, Offer};
use elpis_probe::SnmpWalk;

const ENTITY_DESCR: &str = "1.3.6.1.2.1.47.1.1.1.1.2";
const ENTITY_NAME: &str = "1.3.6.1.2.1.47.1.1.1.1.7";
/// The entries of `ENTITY-SENSOR-MIB` and `CISCO-ENTITY-SENSOR-MIB`, which have the same columns.
const ENTITY_SENSORS: [&str; 2] = ["1.3.6.1.2.1.99.1.1.1", "1.3.6.1.4.1.9.9.91.1.1.1.1"];
/// The columns for a sensor's type, scale, precision, value and status.
const ENTITY_COLUMNS: [u32; 5] = [1, 2, 3, 4, 5];
const STATUS_OK: &str = "1";

/// A table whose sensors all measure the same quantity. Column 2 of its entry has the name, and column 3 the value.
struct SimpleTable {
    entry: &'static str,
    quantity: &'static str,
    unit: &'static str,
    factor: f64,
    /// Whether the names stay the same. Cisco includes the current state in them.
    has_stable_names: bool,
}

/// The tables of `LM-SENSORS-MIB`, and the temperatures of `CISCO-ENVMON-MIB`.
const SIMPLE_TABLES: [SimpleTable; 4] = [
    SimpleTable {
        entry: "1.3.6.1.4.1.2021.13.16.2.1",
        quantity: "temperature",
        unit: "°C",
        factor: 0.001,
        has_stable_names: true,
    },
    SimpleTable {
        entry: "1.3.6.1.4.1.2021.13.16.3.1",
        quantity: "speed",
        unit: "rpm",
        factor: 1.0,
        has_stable_names: true,
    },
    SimpleTable {
        entry: "1.3.6.1.4.1.2021.13.16.4.1",
        quantity: "voltage",
        unit: "V",
        factor: 0.001,
        has_stable_names: true,
    },
    SimpleTable {
        entry: "1.3.6.1.4.1.9.9.13.1.3.1",
        quantity: "temperature",
        unit: "°C",
        factor: 1.0,
        has_stable_names: false,
    },
];

pub(super) fn roots() -> Vec<String> {
    let entity =
        ENTITY_SENSORS.iter().flat_map(|entry| ENTITY_COLUMNS.map(|column| format!("{entry}.{column}")));
    let simple =
        SIMPLE_TABLES.iter().flat_map(|table| [2, 3].map(|column| format!("{}.{column}", table.entry)));
    entity.chain(simple).chain([ENTITY_NAME, ENTITY_DESCR].map(str::to_owned)).collect()
}

pub(super) fn offers(walk: &SnmpWalk) -> Vec<Offer> {
    // A device that has both tables lists the same sensors in them.
    let mut entity = ENTITY_SENSORS.iter().map(|entry| entity_sensors(walk, entry));
    let mut offers = entity.find(|offers| !offers.is_empty()).unwrap_or_default();
    offers.extend(SIMPLE_TABLES.iter().flat_map(|table| simple_sensors(walk, table)));
    offers
}

/// Returns the quantity and unit of an `EntitySensorDataType`, or `None` if it is not a measurement.
fn quantity_and_unit(sensor_type: &str) -> Option<(&'static str, &'static str)> {
    Some(match sensor_type {
        "3" | "4" => ("voltage", "V"),
        "5" => ("current", "A"),
        "6" => ("power", "W"),
        "7" => ("frequency", "Hz"),
        "8" => ("temperature", "°C"),
        "9" => ("humidity", "%"),
        "10" => ("speed", "rpm"),
        "11" => ("airflow", "m³/min"),
        "14" => ("power", "dBm"),
        _ => return None,
    })
}

/// Returns the factor for an `EntitySensorDataScale` from yocto (1) to tera (13), and a number of decimal places. A
/// negative precision only counts the accurate digits.
fn factor(scale: &str, precision: &str) -> Option<f64> {
    let scale: i32 = scale.parse().ok().filter(|scale| (1..=13).contains(scale))?;
    let decimals: i32 = precision.parse().ok().filter(|decimals| (-8..=9).contains(decimals))?;
    format!("1e{}", (scale - 9) * 3 - decimals.max(0)).parse().ok()
}

fn entity_sensors(walk: &SnmpWalk, entry: &str) -> Vec<Offer> {
    let oids = ENTITY_COLUMNS.map(|column| format!("{entry}.{column}"));
    let [types, scales, precisions, values, statuses] = oids.each_ref().map(|oid| Column::of(walk, oid));
    let names = RowNames::new(&[Column::of(walk, ENTITY_NAME), Column::of(walk, ENTITY_DESCR)]);
    let offer = |(index, value): (&[u32], f64)| {
        let (quantity, unit) = quantity_and_unit(types.text(index))?;
        let name = sensor_name(names.label(index, "Sensor"), quantity);
        // A failed sensor may repeat its last value, so only its status reveals the failure.
        let status = Offer::new(Category::Sensor, format!("{name} status"), names.locate(statuses, index));
        let status = Offer { value: "working".to_owned(), module_type: BOOLEAN, ..status };
        let reading = Offer::new(Category::Sensor, name, names.locate(values, index));
        Some([reading.measuring(unit, factor(scales.text(index), precisions.text(index))?, value), status])
    };
    // The MIBs reserve plus and minus one billion for values that are out of range.
    let is_working = |(index, value): &(&[u32], f64)| statuses.text(index) == STATUS_OK && value.abs() < 1e9;
    values.numbers().filter(is_working).filter_map(offer).flatten().collect()
}

fn simple_sensors(walk: &SnmpWalk, table: &SimpleTable) -> Vec<Offer> {
    let oids = [2, 3].map(|column| format!("{}.{column}", table.entry));
    let [labels, values] = oids.each_ref().map(|oid| Column::of(walk, oid));
    let names = RowNames::new(&[labels]);
    let offer = |(index, value): (&[u32], f64)| {
        let mut label = names.label(index, "Sensor");
        for state in [", GREEN", ", YELLOW", ", RED"] {
            label = label.replace(state, "");
        }
        let location = if table.has_stable_names { names.locate(values, index) } else { values.at(index) };
        Offer::new(Category::Sensor, sensor_name(label, table.quantity), location).measuring(
            table.unit,
            table.factor,
            value,
        )
    };
    // A sensor without a reading may report the highest number of its type.
    values.numbers().filter(|(_, value)| *value < f64::from(i32::MAX)).map(offer).collect()
}

fn sensor_name(label: String, quantity: &str) -> String {
    if label.to_lowercase().contains(quantity) { label } else { format!("{label} {quantity}") }
}
