name: Windows host (agent)
description: >-
  Thresholds for the default modules of a software agent on Windows, from Elpis or Pandora FMS. It replaces the
  thresholds that the agent reports, and adds no checks.
modules:
  - name: CPU usage
    warning: 90..
    critical: 98..
    consecutive_samples: 3
    reason: Short peaks are normal. If the processors stay this busy for three samples, work has to wait.
  - name: Memory usage
    warning: 90..
    critical: 95..
    consecutive_samples: 3
    reason: With less than a tenth of the memory left, the system starts to swap, and then requests for memory fail.
  - name: Disk usage *
    warning: 85..
    critical: 95..
    reason: At 85 % there is time to free space. At 95 % updates and writes are about to fail.
  - name: Stopped services
    warning: 1..
    consecutive_samples: 2
    reason: An automatic service should be running, but updates stop some for a few minutes.
  # The modules of the Pandora FMS agent.
  - name: CPU Load
    warning: 90..
    critical: 98..
    consecutive_samples: 3
    reason: Short peaks are normal. If the processors stay this busy for three samples, work has to wait.
  - name: Memory_Used
    warning: 90..
    critical: 95..
    consecutive_samples: 3
    reason: With less than a tenth of the memory left, the system starts to swap, and then requests for memory fail.
  - name: DiskUsed_*
    warning: 85..
    critical: 95..
    reason: At 85 % there is time to free space. At 95 % updates and writes are about to fail.
