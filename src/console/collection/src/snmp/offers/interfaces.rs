//! PURE: Offers the status, traffic and errors of network interfaces (`IF-MIB`).

use super::table::{Column, RowNames};
use super::{BOOLEAN, Category, Interface, Offer, RATE};
use elpis_monitor::check::snmp::{IF_DESCR, IF_NAME};
use elpis_probe::SnmpWalk;

const TYPE: &str = "1.3.6.1.2.1.2.2.1.3";
const OPER_STATUS: &str = "1.3.6.1.2.1.2.2.1.8";
const IN_OCTETS: &str = "1.3.6.1.2.1.2.2.1.10";
const IN_ERRORS: &str = "1.3.6.1.2.1.2.2.1.14";
const OUT_OCTETS: &str = "1.3.6.1.2.1.2.2.1.16";
const OUT_ERRORS: &str = "1.3.6.1.2.1.2.2.1.20";
const HC_IN_OCTETS: &str = "1.3.6.1.2.1.31.1.1.1.6";
const HC_OUT_OCTETS: &str = "1.3.6.1.2.1.31.1.1.1.10";
const ALIAS: &str = "1.3.6.1.2.1.31.1.1.1.18";

pub(super) const ROOTS: &[&str] = &[
    IF_NAME,
    IF_DESCR,
    OPER_STATUS,
    HC_IN_OCTETS,
    HC_OUT_OCTETS,
    IN_OCTETS,
    OUT_OCTETS,
    TYPE,
    ALIAS,
    IN_ERRORS,
    OUT_ERRORS,
];

/// The `ifType` of a loopback interface.
const SOFTWARE_LOOPBACK: &str = "24";

pub(super) fn offers(walk: &SnmpWalk) -> Vec<Offer> {
    let column = |oid: &'static str| Column::of(walk, oid);
    let (names, mut offers) = (RowNames::new(&[column(IF_NAME), column(IF_DESCR)]), Vec::new());
    for (position, (index, status)) in column(OPER_STATUS).numbers().enumerate() {
        let (label, is_up) = (names.label(index, "Interface"), status == 1.0);
        let is_in_use = is_up && column(TYPE).text(index) != SOFTWARE_LOOPBACK;
        let offer = |subject: &'static str, values: Column<'_>, module_type: &'static str| Offer {
            description: column(ALIAS).label(index),
            is_recommended: is_in_use,
            interface: Some(Interface {
                position,
                label: label.clone(),
                measure: subject.split(' ').next().unwrap_or(subject),
            }),
            module_type,
            ..Offer::new(Category::Interface, format!("{label} {subject}"), names.locate(values, index))
        };
        let value = if is_up { "up" } else { "down" }.to_owned();
        offers.push(Offer { value, ..offer("status", column(OPER_STATUS), BOOLEAN) });
        for (subject, wide, narrow) in
            [("traffic in", HC_IN_OCTETS, IN_OCTETS), ("traffic out", HC_OUT_OCTETS, OUT_OCTETS)]
        {
            let mut traffic = match (column(wide).number(index), column(narrow).number(index)) {
                (None, None) => continue,
                // Some devices have a 64-bit counter that never counts.
                (Some(octets), narrow) if octets > 0.0 || narrow.is_none_or(|octets| octets == 0.0) => {
                    offer(subject, column(wide), RATE)
                }
                _ => offer(subject, column(narrow), RATE),
            };
            if traffic.setting("oid").starts_with(narrow) {
                traffic.description =
                    format!("{} (32-bit counter)", traffic.description).trim_start().to_owned();
            }
            offers.push(traffic.with("unit", "bit/s").with("multiply_by", 8));
        }
        for (subject, errors) in [("errors in", column(IN_ERRORS)), ("errors out", column(OUT_ERRORS))] {
            if errors.number(index).is_some() {
                offers.push(
                    Offer { is_recommended: false, ..offer(subject, errors, RATE) }
                        .with("unit", "errors/s")
                        .with("warning", "1..")
                        .with("values_in_a_row", 2),
                );
            }
        }
    }
    offers
}
