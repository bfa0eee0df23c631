name: UPS
description: Power source, battery and load of an uninterruptible power supply that supports UPS-MIB (RFC 1628).
match:
  device_types: [ups]
  snmp: true
checks:
  - name: SNMP uptime
    check: snmp {{address}} 1.3.6.1.2.1.1.3.0 # sysUpTime
    description: Time since the network card started; it returns to 0 after 497 days
    unit: days
    multiply_by: 0.000000115740741
    interval: 5m
  - name: Power source
    check: snmp-text {{address}} 1.3.6.1.2.1.33.1.4.1.0 # upsOutputSource
    description: 1 = other, 2 = none, 3 = normal, 4 = bypass, 5 = battery, 6 = voltage raised, 7 = voltage lowered
    interval: 30s
    warning: ^[14]$
    critical: ^[25]$
    reason: >-
      On battery (5), the load has minutes left; with no source (2), it is off. On bypass (4) or another source (1), it
      may be unprotected. Remove the warning for a UPS that uses its bypass to save energy.
  - name: Battery status
    check: snmp {{address}} 1.3.6.1.2.1.33.1.2.1.0 # upsBatteryStatus
    description: 1 = unknown, 2 = normal, 3 = low, 4 = depleted
    interval: 30s
    warning: ..2
    critical: 3..
    reason: >-
      The UPS reports low (3) when the runtime falls to its own configured minimum. An unknown status (1) may mean that
      the battery is disconnected.
  - name: UPS alarms
    check: snmp {{address}} 1.3.6.1.2.1.33.1.6.1.0 # upsAlarmsPresent
    description: Number of active alarms; the UPS lists them in its own interface
    interval: 1m
    warning: 1..
    consecutive_samples: 2
    reason: A worn battery, a failed fan or a failed self-test appears only as an alarm.
tables:
  # Many models report 0 or -1 for what they do not measure. As a table, such objects are left out.
  - name: Battery
    columns:
      charge: 1.3.6.1.2.1.33.1.2.4 # upsEstimatedChargeRemaining
      runtime: 1.3.6.1.2.1.33.1.2.3 # upsEstimatedMinutesRemaining
    checks:
      - name: Battery charge
        check: snmp {{address}} 1.3.6.1.2.1.33.1.2.4
        where: {charge: above -1}
        description: Estimated remaining charge
        unit: "%"
        interval: 1m
        warning: ..50
        critical: ..20
        reason: Below half its charge, the battery may not last through another outage. Below 20 %, shut the load down.
      # It has no threshold, because many models report 0 unless they are on battery.
      - name: Battery runtime
        check: snmp {{address}} 1.3.6.1.2.1.33.1.2.3
        where: {runtime: above -1}
        description: Estimated runtime at the present load; some models report 0 unless they are on battery
        unit: min
        interval: 1m
  - name: Battery temperature
    columns:
      temperature: 1.3.6.1.2.1.33.1.2.7 # upsBatteryTemperature
    add_when: {temperature: above 0}
    checks:
      # Contrary to the MIB, some models report tenths.
      - name: Battery temperature
        check: snmp {{address}} 1.3.6.1.2.1.33.1.2.7
        where: {temperature: above 150}
        multiply_by: 0.1
        description: Temperature at or near the battery
        unit: °C
        interval: 5m
        warning: 45..
        critical: 55..
        consecutive_samples: 2
        reason: >-
          The sensor is often inside the case, where up to 40 °C is usual. Above that, lead-acid batteries age quickly
          and can overheat.
      - name: Battery temperature
        check: snmp {{address}} 1.3.6.1.2.1.33.1.2.7
        description: Temperature at or near the battery
        unit: °C
        interval: 5m
        warning: 45..
        critical: 55..
        consecutive_samples: 2
        reason: >-
          The sensor is often inside the case, where up to 40 °C is usual. Above that, lead-acid batteries age quickly
          and can overheat.
  - name: Input lines
    columns:
      voltage: 1.3.6.1.2.1.33.1.3.3.1.3 # upsInputVoltage
    add_when: {voltage: above 0}
    checks:
      # It has no threshold, because the nominal voltage differs between countries.
      # Contrary to the MIB, some models report tenths.
      - name: Input {{index}} voltage
        check: snmp {{address}} 1.3.6.1.2.1.33.1.3.3.1.3
        where: {voltage: above 900}
        multiply_by: 0.1
        description: Voltage of the mains
        unit: V
        interval: 1m
      - name: Input {{index}} voltage
        check: snmp {{address}} 1.3.6.1.2.1.33.1.3.3.1.3
        description: Voltage of the mains
        unit: V
        interval: 1m
  - name: Output lines
    columns:
      voltage: 1.3.6.1.2.1.33.1.4.4.1.2 # upsOutputVoltage
      load: 1.3.6.1.2.1.33.1.4.4.1.5 # upsOutputPercentLoad
    add_when: {voltage: not 0, load: above -1}
    checks:
      - name: Output {{index}} load
        check: snmp {{address}} 1.3.6.1.2.1.33.1.4.4.1.5
        description: Share of the line's capacity that is in use
        unit: "%"
        interval: 1m
        warning: 80..
        critical: 95..
        consecutive_samples: 3
        reason: Above 80 %, there is little reserve for peaks. An overloaded UPS switches to bypass or turns off.
