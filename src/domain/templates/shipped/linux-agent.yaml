name: Linux host (agent)
description: >-
  Thresholds for the default modules of a software agent on Linux, from Elpis or Pandora FMS. It replaces the thresholds
  that the agent reports, and adds no checks.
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
  - name: Swap usage
    warning: 80..
    critical: 95..
    consecutive_samples: 3
    reason: Some use of swap space is harmless. When it is full, the kernel ends processes.
  - name: Disk usage *
    warning: 85..
    critical: 95..
    reason: At 85 % there is time to free space. At 95 % writes are about to fail, or already do if space is reserved.
  - name: Inode usage *
    warning: 85..
    critical: 95..
    reason: A file system without free inodes cannot create files, even if it has free space.
  - name: Failed services
    warning: 1..
    reason: A failed service stays stopped until someone restarts it, but not every service is essential.
  # The modules of the Pandora FMS agent.
  - name: CPU Load
    warning: 70..
    critical: 91..
    consecutive_samples: 3
    reason: The agent counts only user time, so saturated processors show less than 100 %. These are its own thresholds.
  - name: Memory_Used
    warning: 90..
    critical: 95..
    consecutive_samples: 3
    reason: With less than a tenth of the memory left, the system starts to swap, and then requests for memory fail.
  - name: Swap_Used
    warning: 80..
    critical: 95..
    consecutive_samples: 3
    reason: Some use of swap space is harmless. When it is full, the kernel ends processes.
  - name: DiskUsed_*
    warning: 85..
    critical: 95..
    reason: At 85 % there is time to free space. At 95 % writes are about to fail, or already do if space is reserved.
