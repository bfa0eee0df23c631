name: Mail server
description: Greeting and STARTTLS certificate of an SMTP server. The checks send no email.
variables:
  - {name: port, description: TCP port of the server, type: number, default: 25}
match:
  ports: [25]
checks:
  - name: SMTP
    check: tcp {{address}}:{{port}}
    expect: ^220
    # Servers delay their greeting by several seconds to detect spam.
    timeout: 20s
    description: Whether the server greets with 220, which means that it is ready for email
    interval: 2m
  - name: SMTP certificate
    check: certificate {{address}}:{{port}} starttls smtp
    verify_tls: "no"
    timeout: 20s
    description: Days until the STARTTLS certificate expires
    interval: 1h
    warning: ..14
    critical: none
    reason: >-
      Two weeks are enough to renew a certificate. It is never critical, because most senders deliver email without
      verifying it.
