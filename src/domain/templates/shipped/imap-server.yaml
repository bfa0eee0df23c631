name: IMAP server
description: Port and certificate of a mailbox server that uses TLS. The checks do not sign in.
variables:
  - {name: port, description: TCP port of IMAP over TLS, type: number, default: 993}
match:
  ports: [993]
checks:
  - name: IMAP
    check: tcp {{address}}:{{port}}
    description: Whether the server accepts connections
    interval: 2m
  - name: IMAP certificate
    check: certificate {{address}}:{{port}}
    verify_tls: "no"
    description: Days until the certificate expires
    interval: 1h
    warning: ..14
    critical: ..5
    reason: >-
      Email clients refuse an expired certificate. Two weeks are enough to renew it, and five days leave time to act
      after a weekend.
