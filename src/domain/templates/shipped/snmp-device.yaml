name: SNMP device
description: Uptime and network interfaces of any device that responds to SNMP.
match:
  device_types: [host, printer]
  snmp: true
variables:
  - name: interface_types
    description: IANA ifType numbers of the interfaces to monitor. The default covers Ethernet and link aggregation
    default: "6, 7, 62, 69, 117, 161"
  - name: ignore_interfaces
    description: Regular expression for the names and descriptions of interfaces that are not monitored
    default: '^(lo\d*|veth.*|vnet\d+|tap.*|docker.*|virbr.*|br-.*)$'
  - name: ignore_status
    description: Regular expression for the names of interfaces that may go down, such as the ports of desktop computers
    default: ""
checks:
  - name: SNMP uptime
    check: snmp {{address}} 1.3.6.1.2.1.1.3.0 # sysUpTime
    description: Time since the SNMP agent started; it returns to 0 after 497 days
    unit: days
    multiply_by: 0.000000115740741
    interval: 5m
tables:
