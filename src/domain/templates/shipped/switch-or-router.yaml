name: Switch or router
description: Uptime, processor load and ports of a switch, router, firewall or access point, by SNMP.
match:
  device_types: [switch, router, firewall, access_point]
  snmp: true
variables:
  - name: interface_types
    description: IANA ifType numbers of the interfaces to monitor. The default covers Ethernet, link aggregation, Fibre Channel, Wi-Fi and WAN lines
    default: "2, 6, 7, 18, 22, 23, 30, 32, 39, 56, 62, 69, 71, 94, 97, 117, 161, 171, 199, 251"
  - name: ignore_interfaces
    description: Regular expression for the names and descriptions of interfaces that are not monitored
    default: '(?i)^(lo\d*$|veth|vlan|virtual|wlan-[de]|<)'
  - name: ignore_status
    description: Regular expression for the names of interfaces that may go down, such as the ports of desktop computers
    default: ""
checks:
  - name: Uptime
    check: snmp {{address}} 1.3.6.1.2.1.1.3.0 # sysUpTime
    description: Time since the device started; it returns to 0 after 497 days
    unit: days
    multiply_by: 0.000000115740741
    interval: 5m
tables:
  - name: Processors
    columns:
      load: 1.3.6.1.2.1.25.3.3.1.2 # hrProcessorLoad
    checks:
      # It has no threshold, because a processor that polls for packets is always busy.
      - name: CPU {{index}} load
        check: snmp {{address}} 1.3.6.1.2.1.25.3.3.1.2
        description: Average load over the last minute
        unit: "%"
        interval: 5m
  - name: Cisco processors
    columns:
      load: 1.3.6.1.4.1.9.9.109.1.1.1.1.8 # cpmCPUTotal5minRev
    checks:
      - name: CPU {{index}} load (5 min)
        check: snmp {{address}} 1.3.6.1.4.1.9.9.109.1.1.1.1.8
        description: Average load over the last five minutes
        unit: "%"
        interval: 5m
        warning: 85..
        critical: 95..
        consecutive_samples: 3
        reason: A processor that stays this busy delays routing protocols and spanning tree, and neighbors time out.
