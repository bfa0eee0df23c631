//! PURE: Offers uptime, processor load, batteries, memory and file systems (`HOST-RESOURCES-MIB`, `CISCO-PROCESS-MIB`,
//! `UPS-MIB`).

use super::table::{Column, RowNames};
use super::{Category, Offer, SYSTEM};
use elpis_monitor::check::snmp::STORAGE_DESCR;
use elpis_monitor::format::format_size;
use elpis_probe::SnmpWalk;

const HOST_UPTIME: &str = "1.3.6.1.2.1.25.1.1";
const STORAGE_TYPE: &str = "1.3.6.1.2.1.25.2.3.1.2";
const STORAGE_UNIT_BYTES: &str = "1.3.6.1.2.1.25.2.3.1.4";
const STORAGE_SIZE: &str = "1.3.6.1.2.1.25.2.3.1.5";
const STORAGE_USED: &str = "1.3.6.1.2.1.25.2.3.1.6";
const PROCESSOR_LOAD: &str = "1.3.6.1.2.1.25.3.3.1.2";
/// `cpmCPUTotal1minRev`.
const CISCO_PROCESSOR_LOAD: &str = "1.3.6.1.4.1.9.9.109.1.1.1.1.7";
const BATTERY_MINUTES: &str = "1.3.6.1.2.1.33.1.2.3";
const BATTERY_CHARGE: &str = "1.3.6.1.2.1.33.1.2.4";

pub(super) const ROOTS: &[&str] = &[
    HOST_UPTIME,
    PROCESSOR_LOAD,
    CISCO_PROCESSOR_LOAD,
    BATTERY_MINUTES,
    BATTERY_CHARGE,
    STORAGE_DESCR,
    STORAGE_TYPE,
    STORAGE_UNIT_BYTES,
    STORAGE_SIZE,
    STORAGE_USED,
];

const TYPE_OTHER: &str = "1.3.6.1.2.1.25.2.1.1";
const TYPE_RAM: &str = "1.3.6.1.2.1.25.2.1.2";
const TYPE_FIXED_DISK: &str = "1.3.6.1.2.1.25.2.1.4";
const TYPE_FLASH: &str = "1.3.6.1.2.1.25.2.1.9";
/// Mount points below which systems mount memory, devices and read-only images, and report them as disks.
const VIRTUAL_MOUNTS: [&str; 7] =
    ["/dev", "/proc", "/run", "/sys", "/snap", "/packages/mnt", "/.mount/packages"];
const TICKS_PER_DAY: f64 = 8_640_000.0;
/// Maximum number of processors whose loads are recommended.
const MAX_RECOMMENDED_PROCESSORS: usize = 4;
/// Smaller file systems are mounted files or placeholders, whose use means nothing.
const MIN_DISK_BYTES: f64 = 1024.0 * 1024.0;

pub(super) fn offers(walk: &SnmpWalk) -> Vec<Offer> {
    let scalar = |name: &str, oid: &'static str, index: &[u32], unit: &str, factor: f64| {
        let column = Column::of(walk, oid);
        let offer =
            Offer { is_recommended: true, ..Offer::new(Category::System, name.to_owned(), column.at(index)) };
        Some(offer.measuring(unit, factor, column.number(index).filter(|number| *number >= 0.0)?))
    };
    // On a server, `sysUpTime` is only the uptime of the SNMP agent.
    let uptime = scalar("Uptime", HOST_UPTIME, &[0], "days", 1.0 / TICKS_PER_DAY)
        .or_else(|| scalar("Uptime", SYSTEM, &[3, 0], "days", 1.0 / TICKS_PER_DAY));
    let charge = scalar("Battery charge", BATTERY_CHARGE, &[0], "%", 1.0)
        .map(|offer| offer.with("warning", "..50").with("critical", "..25"));
    let runtime = scalar("Battery runtime", BATTERY_MINUTES, &[0], "min", 1.0);
    [uptime, charge, runtime].into_iter().flatten().chain(processors(walk)).chain(storage(walk)).collect()
}

fn processors(walk: &SnmpWalk) -> Vec<Offer> {
    let standard = Column::of(walk, PROCESSOR_LOAD);
    let loads =
        if standard.numbers().next().is_some() { standard } else { Column::of(walk, CISCO_PROCESSOR_LOAD) };
    let count = loads.numbers().count();
    let offer = |(number, (index, load)): (u32, (&[u32], f64))| {
        let name = if count == 1 { "CPU load".to_owned() } else { format!("CPU {number} load") };
        let offer = Offer::new(Category::System, name, loads.at(index)).measuring("%", 1.0, load);
        // A short peak is normal.
        let offer = offer.with("warning", "85..").with("critical", "95..").with("values_in_a_row", 3);
        Offer { is_recommended: count <= MAX_RECOMMENDED_PROCESSORS, ..offer }
    };
    (1..).zip(loads.numbers()).map(offer).collect()
}

fn storage(walk: &SnmpWalk) -> Vec<Offer> {
    let column = |oid: &'static str| Column::of(walk, oid);
    let (names, mut offers) = (RowNames::new(&[column(STORAGE_DESCR)]), Vec::new());
    // Some agents let the size of a large disk overflow into a negative 32-bit number.
    let unsigned = |number: f64| if number < 0.0 { number + 2_f64.powi(32) } else { number };
    for (index, used) in column(STORAGE_USED).numbers() {
        let kind = column(STORAGE_TYPE).text(index);
        // Net-SNMP lists buffers and caches as other storage, with a size that equals their use.
        let size = column(STORAGE_SIZE).number(index).filter(|size| *size != 0.0 && kind != TYPE_OTHER);
        // A size that is less than the use has overflowed, so the percentage would be wrong.
        let Some(size) = size.map(unsigned).filter(|size| *size >= unsigned(used)) else { continue };
        // Windows appends the volume's label and serial number.
        let label = names.label(index, "Storage");
        let label = label.split(" Label:").next().unwrap_or_default();
        let location = names.locate(column(STORAGE_USED), index);
        let total = names.locate(column(STORAGE_SIZE), index).remove("oid").unwrap_or_default();
        let mut offer = Offer::new(Category::Storage, format!("{label} used"), location)
            .with("percent_of", total)
            .measuring("%", 1.0, 100.0 * unsigned(used) / size);
        let bytes =
            column(STORAGE_UNIT_BYTES).number(index).filter(|unit| *unit > 0.0).map(|unit| size * unit);
        if let Some(bytes) = bytes {
            offer.description = format!("Size: {}", format_size(bytes));
        }
        let is_disk = [TYPE_FIXED_DISK, TYPE_FLASH].contains(&kind)
            && bytes.is_none_or(|bytes| bytes >= MIN_DISK_BYTES)
            && !is_virtual(column(STORAGE_DESCR).text(index));
        offer.is_recommended = is_disk || kind == TYPE_RAM;
        // Used memory includes caches on many systems, so only disks have thresholds.
        offers.push(if is_disk { offer.with("warning", "85..").with("critical", "95..") } else { offer });
    }
    offers
}

fn is_virtual(description: &str) -> bool {
    // Junos writes "DEVICE, mounted on: PATH". Its compressed images end in ".uzip".
    let path = description.rsplit("mounted on: ").next().unwrap_or_default();
    let is_below =
        |mount: &&str| path.strip_prefix(mount).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'));
    VIRTUAL_MOUNTS.iter().any(is_below) || description.contains(".uzip,")
}
