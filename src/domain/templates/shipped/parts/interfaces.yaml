  - name: Interfaces
    name_column: [1.3.6.1.2.1.31.1.1.1.1, 1.3.6.1.2.1.2.2.1.2] # ifName, ifDescr
    columns:
      descr: 1.3.6.1.2.1.2.2.1.2 # ifDescr
      type: 1.3.6.1.2.1.2.2.1.3 # ifType
      status: 1.3.6.1.2.1.2.2.1.8 # ifOperStatus
      octets_in: 1.3.6.1.2.1.2.2.1.10 # ifInOctets
      errors_in: 1.3.6.1.2.1.2.2.1.14 # ifInErrors
      octets_out: 1.3.6.1.2.1.2.2.1.16 # ifOutOctets
      errors_out: 1.3.6.1.2.1.2.2.1.20 # ifOutErrors
      hc_in: 1.3.6.1.2.1.31.1.1.1.6 # ifHCInOctets
      hc_out: 1.3.6.1.2.1.31.1.1.1.10 # ifHCOutOctets
      alias: 1.3.6.1.2.1.31.1.1.1.18 # ifAlias
      admin_status: 1.3.6.1.2.1.2.2.1.7 # ifAdminStatus
    where:
      type: "{{interface_types}}"
      row: not matches {{ignore_interfaces}}
      descr: not matches {{ignore_interfaces}}
      admin_status: not 2 # shut down by an administrator
    # An interface is added once it is up, and stays when it goes down.
    add_when: {status: "1"}
    checks:
      - name: "{{row}} status"
        check: snmp-bool {{address}} 1.3.6.1.2.1.2.2.1.8
        where: {row: "not matches {{ignore_status}}"}
        description: "{{alias}}"
        interval: 1m
      # The 64-bit counter is used unless it is missing, or stays at 0 while the 32-bit one counts. The 32-bit counter is read
      # more often, because it must not count more than 2^32 between two readings.
      - name: "{{row}} traffic in"
        check: snmp-rate {{address}} 1.3.6.1.2.1.31.1.1.1.6
        where: {hc_in: above 0}
        description: "{{alias}}"
        unit: bit/s
        multiply_by: 8
        interval: 5m
      - name: "{{row}} traffic in"
        check: snmp-rate {{address}} 1.3.6.1.2.1.31.1.1.1.6
        where: {hc_in: present, octets_in: not above 0}
        description: "{{alias}}"
        unit: bit/s
        multiply_by: 8
        interval: 5m
      - name: "{{row}} traffic in"
        check: snmp-rate {{address}} 1.3.6.1.2.1.2.2.1.10
        where: {octets_in: present}
        description: "32-bit counter, too low above 570 Mbit/s. {{alias}}"
        unit: bit/s
        multiply_by: 8
        interval: 1m
      - name: "{{row}} traffic out"
        check: snmp-rate {{address}} 1.3.6.1.2.1.31.1.1.1.10
        where: {hc_out: above 0}
        description: "{{alias}}"
        unit: bit/s
        multiply_by: 8
        interval: 5m
      - name: "{{row}} traffic out"
        check: snmp-rate {{address}} 1.3.6.1.2.1.31.1.1.1.10
        where: {hc_out: present, octets_out: not above 0}
        description: "{{alias}}"
        unit: bit/s
        multiply_by: 8
        interval: 5m
      - name: "{{row}} traffic out"
        check: snmp-rate {{address}} 1.3.6.1.2.1.2.2.1.16
        where: {octets_out: present}
        description: "32-bit counter, too low above 570 Mbit/s. {{alias}}"
        unit: bit/s
        multiply_by: 8
        interval: 1m
      - name: "{{row}} errors in"
        check: snmp-rate {{address}} 1.3.6.1.2.1.2.2.1.14
        where: {errors_in: present}
        description: "{{alias}}"
        unit: errors/s
        interval: 5m
        warning: 1..
        consecutive_samples: 2
        reason: A healthy link has almost no errors. One per second for ten minutes indicates a faulty cable or transceiver.
      - name: "{{row}} errors out"
        check: snmp-rate {{address}} 1.3.6.1.2.1.2.2.1.20
        where: {errors_out: present}
        description: "{{alias}}"
        unit: errors/s
        interval: 5m
        warning: 1..
        consecutive_samples: 2
        reason: A healthy link has almost no errors. One per second for ten minutes indicates a duplex mismatch or a faulty port.
