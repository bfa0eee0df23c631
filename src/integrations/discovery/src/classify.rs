//! Derives a device's type from its SNMP data, ports and SSH banner. Performs no I/O.

use crate::host::{Host, MibData};
use crate::{DeviceType, SnmpInfo};

/// Prefixes of `sysObjectID` below `enterprises` that belong to one type of device.
const OBJECT_IDS: &[(&str, DeviceType)] = &[
    ("311.1.1.3", DeviceType::Windows),
    ("8072.3.2.13", DeviceType::Windows),
    ("318.1.3.2", DeviceType::Ups),         // APC Smart-UPS
    ("318.1.3.27", DeviceType::Ups),        // APC Smart-UPS, later models
    ("705.1", DeviceType::Ups),             // Eaton
    ("1588.2.1.1", DeviceType::Switch),     // Brocade Fibre Channel
    ("41112.1.4", DeviceType::AccessPoint), // Ubiquiti airMAX
    ("2620", DeviceType::Firewall),         // Check Point
    ("8741", DeviceType::Firewall),         // SonicWall
    ("12356.101", DeviceType::Firewall),    // FortiGate
    ("15227", DeviceType::Firewall),        // Venustech
    ("25461", DeviceType::Firewall),        // Palo Alto Networks
];

/// Words in `sysDescr` that name a type of device. The first match wins.
const KEYWORDS: &[(&[&str], DeviceType)] = &[
    (&["ups"], DeviceType::Ups),
    (&["firewall", "ngfw", "pfsense", "opnsense", "adaptive security appliance"], DeviceType::Firewall),
    (&["access point", "uap"], DeviceType::AccessPoint),
    (&["switch"], DeviceType::Switch),
    (&["router", "routeros", "edgeos", "vyos", "vyatta"], DeviceType::Router),
    (&["printer", "laserjet", "jetdirect"], DeviceType::Printer),
    (&["windows"], DeviceType::Windows),
];

/// Words in an SSH banner that only Linux distributions add.
const LINUX_DISTRIBUTIONS: [&str; 3] = ["debian", "ubuntu", "raspbian"];
/// Bits of `sysServices`.
const LINK_LAYER: u32 = 2;
const NETWORK_LAYER: u32 = 4;
const APPLICATION_LAYER: u32 = 64;

pub(crate) fn classify(host: &Host) -> DeviceType {
    let by_snmp = host.snmp.as_ref().and_then(|info| classify_by_snmp(info, &host.mib));
    by_snmp.unwrap_or_else(|| classify_by_services(host))
}

fn classify_by_snmp(info: &SnmpInfo, mib: &MibData) -> Option<DeviceType> {
    let enterprise = info.sys_object_id.strip_prefix("1.3.6.1.4.1.").unwrap_or_default();
    let is_below = |prefix: &str| format!("{enterprise}.").starts_with(&format!("{prefix}."));
    let words = to_words(&info.sys_descr);
    // The description of a Unix host contains its name, which may be "router" or "ups".
    let is_linux = words.starts_with(" linux ");
    let has_keyword =
        |keywords: &[&str]| !is_linux && keywords.iter().any(|word| words.contains(&format!(" {word} ")));
    let by_id = OBJECT_IDS.iter().find(|(prefix, _)| is_below(prefix)).map(|(_, kind)| *kind);
    let by_keyword = KEYWORDS.iter().find(|(keywords, _)| has_keyword(keywords)).map(|(_, kind)| *kind);
    let works_on = |layer: u32| mib.services & layer != 0;
    Some(match by_id.or(by_keyword) {
        // A Windows host implements the MIBs of the printers and the UPS that are attached to it.
        Some(DeviceType::Windows) => DeviceType::Windows,
        _ if mib.has_ups_mib => DeviceType::Ups,
        _ if mib.has_printer_mib => DeviceType::Printer,
        Some(kind) => kind,
        // Forwarding does not make a Linux host a router, because container runtimes enable it.
        None if is_linux || is_below("8072.3.2.10") => {
            if mib.has_bridge_mib && works_on(LINK_LAYER) {
                DeviceType::Switch
            } else {
                DeviceType::Linux
            }
        }
        None if mib.has_bridge_mib => DeviceType::Switch,
        None if works_on(NETWORK_LAYER) && mib.forwards_ip => DeviceType::Router,
        None if works_on(APPLICATION_LAYER) => return None,
        None if works_on(LINK_LAYER) && mib.services < 2 * NETWORK_LAYER => DeviceType::Switch,
        None if mib.services == NETWORK_LAYER => DeviceType::Router,
        None => return None,
    })
}

fn classify_by_services(host: &Host) -> DeviceType {
    let banner = host.ssh_banner.to_lowercase();
    let has_port = |ports: &[u16]| ports.iter().any(|port| host.ports.contains(port));
    if LINUX_DISTRIBUTIONS.iter().any(|name| banner.contains(name)) {
        DeviceType::Linux
    } else if banner.contains("rosssh") {
        DeviceType::Router
    } else if banner.contains("windows") || has_port(&[135, 5985]) || (has_port(&[3389]) && !has_port(&[22]))
    {
        DeviceType::Windows
    } else if has_port(&[515, 9100]) && !has_port(&[22]) {
        // On a server, port 9100 is usually Prometheus's node exporter.
        DeviceType::Printer
    } else {
        DeviceType::Host
    }
}

/// Returns the words of a text in lower case, each between spaces.
fn to_words(text: &str) -> String {
    let words = text.split(|c: char| !c.is_alphanumeric()).filter(|word| !word.is_empty());
    words.fold(" ".to_owned(), |joined, word| joined + &word.to_lowercase() + " ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::fixtures::host;
    use DeviceType::{AccessPoint, Firewall, Linux, Printer, Router, Switch, Ups, Windows};

    #[test]
    fn classifies_by_snmp() {
        for (enterprise, description, services, features, expected) in [
            ("8072.3.2.10", "Linux router 6.1.0 #1 SMP x86_64", 76, "forwards", Linux),
            ("8072.3.2.10", "Linux GSE200M 2.6.27", 0, "ups", Ups),
            ("311.1.1.3.1.2", "Hardware: x86 - Software: Windows Version 6.3", 76, "printer", Windows),
            ("9.1.516", "Cisco IOS Software, C3750 Software", 6, "bridge forwards", Switch),
            ("9.1.576", "Cisco IOS Software, 2800 Software", 78, "forwards", Router),
            ("2636.1.1.1.2.21", "Juniper Networks, Inc. mx960 internet router", 6, "bridge forwards", Router),
            ("1588.2.1.1.1", "DS-5100B", 79, "", Switch),
            ("41112.1.4", "Linux 2.6.32.61", 79, "", AccessPoint),
            ("9304", "10/100 Media Converter", 2, "", Switch),
            ("12356.101.1.30000", "", 78, "forwards", Firewall),
            ("1", "Wireless Access-Point 3", 2, "bridge", AccessPoint),
            ("11.2.3.9.1", "HP ETHERNET MULTI-ENVIRONMENT", 72, "printer", Printer),
            ("318.1.3.27", "APC Web/SNMP Management Card", 72, "", Ups),
            ("318.1.3.4.6", "APC Web/SNMP Management Card", 72, "", DeviceType::Host),
            ("26200", "Backups and groups", 79, "", DeviceType::Host),
        ] {
            let (sys_object_id, sys_descr) = (format!("1.3.6.1.4.1.{enterprise}"), description.to_owned());
            let mib = MibData {
                services,
                forwards_ip: features.contains("forwards"),
                has_bridge_mib: features.contains("bridge"),
                has_ups_mib: features.contains("ups"),
                has_printer_mib: features.contains("printer"),
                ..MibData::default()
            };
            let snmp = Some(SnmpInfo { sys_object_id, sys_descr, ..SnmpInfo::default() });
            assert_eq!(classify(&Host { snmp, mib, ..host(1) }), expected, "{enterprise} {description}");
        }
    }

    #[test]
    fn classifies_by_ports_and_banner() {
        for (ports, banner, expected) in [
            (&[22, 445, 3389][..], "SSH-2.0-OpenSSH_9.2p1 Debian-2", Linux),
            (&[22], "SSH-2.0-OpenSSH_for_Windows_9.5", Windows),
            (&[135, 445], "", Windows),
            (&[80, 9100], "", Printer),
            (&[22, 445, 9100], "SSH-2.0-OpenSSH_9.9", DeviceType::Host),
        ] {
            let host = Host { ports: ports.to_vec(), ssh_banner: banner.to_owned(), ..host(1) };
            assert_eq!(classify(&host), expected, "{ports:?}");
        }
    }
}
