name: DNS server
description: Whether a name server responds, and how quickly. Set the variable query to test that it resolves a name.
variables:
  - name: query
    description: >-
      Name that must have an IPv4 address. With localhost, which many servers do not know, any response counts
    default: localhost
  - {name: port, description: UDP and TCP port of the server, type: number, default: 53}
match:
  ports: [53]
checks:
  - name: DNS
    check: dns {{query}} server {{address}}:{{port}}
    description: Whether the server answers a query for {{query}}
    interval: 1m
  - name: DNS response time
    check: dns-time {{query}} server {{address}}:{{port}}
    description: Time to look up {{query}}
    interval: 5m
    warning: 1000..
    consecutive_samples: 2
    reason: Many clients repeat a query or try another server after one second.
  - name: DNS over TCP
    check: tcp {{address}}:{{port}}
    description: Whether the server accepts TCP connections, which large responses and zone transfers need
    interval: 5m
