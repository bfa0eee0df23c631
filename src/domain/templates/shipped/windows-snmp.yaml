name: Windows host (SNMP)
description: Processors, memory, drives and network adapters of a Windows host that runs the SNMP service.
match:
  device_types: [windows]
  snmp: true
variables:
  - name: interface_types
    description: IANA ifType numbers of the interfaces to monitor. The default covers Ethernet and link aggregation
    default: "6, 7, 62, 69, 117, 161"
  - name: ignore_interfaces
    description: Regular expression for the names and descriptions of interfaces that are not monitored
    default: '(?i)WAN Miniport|Kernel Debug|Bluetooth|Virtual Switch Extension|Packet Scheduler|-\d{4}$'
  - name: ignore_status
    description: Regular expression for the names of interfaces that may go down, such as the ports of desktop computers
    default: ""
checks:
  - name: SNMP uptime
    check: snmp {{address}} 1.3.6.1.2.1.1.3.0 # sysUpTime
    description: Time since the SNMP service started; it returns to 0 after 497 days
    unit: days
    multiply_by: 0.000000115740741
    interval: 5m
tables:
  - name: Processors
    optional: false
    columns:
      load: 1.3.6.1.2.1.25.3.3.1.2 # hrProcessorLoad
    checks:
      - name: CPU {{index}} load
        check: snmp {{address}} 1.3.6.1.2.1.25.3.3.1.2
        description: Average load of one processor over the last minute
        unit: "%"
        interval: 5m
        warning: 95..
        consecutive_samples: 3
        reason: >-
          A processor that stays this busy indicates overload or a stuck program. It is never critical, because the
          other processors may be idle.
  - name: Storage
    name_column: 1.3.6.1.2.1.25.2.3.1.3 # hrStorageDescr
    name_pattern: '^(.+?) Label:' # without the volume's label and serial number
    columns:
      type: 1.3.6.1.2.1.25.2.3.1.2 # hrStorageType
      size: 1.3.6.1.2.1.25.2.3.1.5 # hrStorageSize
    where:
      type: 1.3.6.1.2.1.25.2.1.2, 1.3.6.1.2.1.25.2.1.3, 1.3.6.1.2.1.25.2.1.4 # RAM, virtual memory, fixed disk
    add_when: {size: not 0}
    checks:
      - name: "{{row}} used"
        check: snmp {{address}} 1.3.6.1.2.1.25.2.3.1.6 percent_of 1.3.6.1.2.1.25.2.3.1.5
        where: {type: 1.3.6.1.2.1.25.2.1.4}
        description: Used space of the drive
        unit: "%"
        interval: 5m
        warning: 85..
        critical: 95..
        reason: At 85 % there is time to free space. At 95 % updates and writes are about to fail.
      - name: "{{row}} used"
        check: snmp {{address}} 1.3.6.1.2.1.25.2.3.1.6 percent_of 1.3.6.1.2.1.25.2.3.1.5
        description: Used memory, without the cache
        unit: "%"
        interval: 5m
        warning: 90..
        critical: 95..
        consecutive_samples: 3
        reason: With less than a tenth of the memory left, the system starts to swap, and then requests for memory fail.
