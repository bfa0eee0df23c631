name: Ping
description: Reachability and round-trip time of any host.
match: {}
checks:
  - name: Ping
    check: ping {{address}} packets 3
    description: Whether the host responds to any of three echo requests
    interval: 1m
  - name: Latency
    check: latency {{address}}
    description: Round-trip time of an echo request
    interval: 5m
    warning: 500..
    consecutive_samples: 3
    reason: >-
      A round trip between continents takes up to about 350 ms, so a lasting 500 ms means congestion. Raise it for
      satellite links.
