name: Linux host (SNMP)
description: Processors, memory, file systems and network interfaces of a Linux host that runs Net-SNMP.
match:
  device_types: [linux]
  snmp: true
variables:
  - name: interface_types
    description: IANA ifType numbers of the interfaces to monitor. The default covers Ethernet and link aggregation
    default: "6, 7, 62, 69, 117, 161"
  - name: ignore_interfaces
    description: Regular expression for the names and descriptions of interfaces that are not monitored
    default: '^(lo|(veth|vnet|tap|docker|virbr|br-|cali|cni|flannel|lxc|fw(br|ln|pr)).*)$'
  - name: ignore_status
    description: Regular expression for the names of interfaces that may go down, such as the ports of desktop computers
    default: ""
  - name: ignore_file_systems
    description: Regular expression for the mount points that are not monitored
    default: '^/dev(/(shm|pts|mqueue|hugepages))?$|^/(proc|run|sys|snap|rom|media|var/(run|lock))(/|$)|^/var/lib/(docker|containers|kubelet|snapd)/'
checks:
  - name: SNMP uptime
    check: snmp {{address}} 1.3.6.1.2.1.1.3.0 # sysUpTime
    description: Time since the SNMP agent started; it returns to 0 after 497 days
    unit: days
    multiply_by: 0.000000115740741
    interval: 5m
tables:
  # Versions of Net-SNMP differ in these objects. As a table, they are monitored only where they exist.
  - name: Processors and memory
    optional: false
    columns:
      idle: 1.3.6.1.4.1.2021.11.11 # ssCpuIdle
      available: 1.3.6.1.4.1.2021.4.27 # memSysAvail
      swap: 1.3.6.1.4.1.2021.4.3 # memTotalSwap
    checks:
      - name: CPU idle
        check: snmp {{address}} 1.3.6.1.4.1.2021.11.11
        where: {idle: present}
        description: Idle time of all processors over the last minute
        unit: "%"
        interval: 5m
        warning: ..10
        critical: ..2
        consecutive_samples: 3
        reason: Short peaks are normal. If the processors stay this busy for three samples, work has to wait.
      - name: Memory available
        check: snmp {{address}} 1.3.6.1.4.1.2021.4.27 percent_of 1.3.6.1.4.1.2021.4.5
        where: {available: present}
        description: Memory that programs can get without swapping, including reclaimable cache
        unit: "%"
        interval: 5m
        warning: ..10
        critical: ..5
        consecutive_samples: 3
        reason: With less than a tenth of the memory left, the system starts to swap, and then requests for memory fail.
      - name: Swap free
        check: snmp {{address}} 1.3.6.1.4.1.2021.4.4 percent_of 1.3.6.1.4.1.2021.4.3
        where: {swap: above 0}
        description: Unused swap space
        unit: "%"
        interval: 5m
        warning: ..20
        critical: ..5
        consecutive_samples: 3
        reason: Some use of swap space is harmless. When it is full, the kernel ends processes.
  - name: Load average
    name_column: 1.3.6.1.4.1.2021.10.1.2 # laNames
    name_pattern: '^Load-(\d+)$'
    where: {row: "5"}
    checks:
      # It has no threshold, because a healthy value depends on the number of processors.
      - name: Load average ({{row}} min)
        check: snmp {{address}} 1.3.6.1.4.1.2021.10.1.3
        description: Average number of processes that run, or wait for a processor or a disk
        interval: 5m
  - name: Storage
    name_column: 1.3.6.1.2.1.25.2.3.1.3 # hrStorageDescr
    columns:
      type: 1.3.6.1.2.1.25.2.3.1.2 # hrStorageType
      size: 1.3.6.1.2.1.25.2.3.1.5 # hrStorageSize
    where:
      type: 1.3.6.1.2.1.25.2.1.2, 1.3.6.1.2.1.25.2.1.4, 1.3.6.1.2.1.25.2.1.9 # RAM, fixed disk, flash
      row: not matches {{ignore_file_systems}}
    add_when: {size: not 0}
    checks:
      # It has no threshold, because Linux fills unused memory with caches.
      - name: "{{row}} used"
        check: snmp {{address}} 1.3.6.1.2.1.25.2.3.1.6 percent_of 1.3.6.1.2.1.25.2.3.1.5
        where: {type: 1.3.6.1.2.1.25.2.1.2}
        description: Used memory, including caches
        unit: "%"
        interval: 5m
      - name: "{{row}} used"
        check: snmp {{address}} 1.3.6.1.2.1.25.2.3.1.6 percent_of 1.3.6.1.2.1.25.2.3.1.5
        description: Used space of the file system
        unit: "%"
        interval: 5m
        warning: 85..
        critical: 94..
        reason: >-
          At 85 % there is time to free space. SNMP counts the 5 % that ext4 reserves for root as free, so writes fail
          just below 95 %.
